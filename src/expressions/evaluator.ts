/**
 * Meters the library's evaluator. The library limits parsing only, and its functions cannot be replaced, so every node passes
 * through here. This file and environment.ts are the only ones that rely on the library's internals.
 */
import { Optional, type ASTNode } from '@marcbachmann/cel-js'
import { isObject } from '../std/is-object.ts'
import { Budget, ValueError } from './budget.ts'
import { findOverload, libraryCosts, Namespace } from './functions/table.ts'
import { applyOperator, keyIn } from './operators.ts'
import { checkKey, checkLength, isMap, keysOf, newMap, valueAt } from './value.ts'

/** The budget of the evaluation in progress. Evaluation is synchronous, so nodes in one process can share it. */
export const meter = { budget: new Budget() }

export type Evaluator = {
  run(node: ASTNode, context: unknown): unknown
  tryEval(node: ASTNode, context: unknown): unknown
  debugType(value: unknown): unknown
  debugTypeDeep(value: unknown): unknown
}

/** What the library's parser and checker leave on a node. */
type Internals = {
  /** Applies the node to its evaluated operands. A macro has none. */
  readonly handle?: (...operands: unknown[]) => unknown
  readonly meta: { readonly alternate?: Internals & { readonly args: { readonly iterable: ASTNode } } }
}

/** The target and field of `has(target.field)`. The library's own macro accepts no index within the target. */
export function testedField(node: ASTNode): readonly [ASTNode, string] | null {
  const [operand] = node.op === 'call' && node.args[0] === 'has' ? node.args[1] : []
  return operand?.op === '.' ? operand.args : null
}

/** Nodes whose value is used as an optional, as in `list.last().orValue(0)`. Elsewhere `first()` and `last()` give the element. */
export const usedAsOptional = new WeakSet<ASTNode>()

const binaryOperators = new Set(['==', '!=', 'in', '+', '-', '*', '/', '%', '<', '<=', '>', '>='])

/** The library detects types through `constructor`, which JSON data may use as a key. */
const hidesType = (value: unknown): value is Record<string, unknown> =>
  isObject(value) && Object.hasOwn(value, 'constructor')

export function instrument(evaluator: Evaluator): void {
  const run = evaluator.run.bind(evaluator)
  const typeOf = evaluator.debugType.bind(evaluator)
  evaluator.debugType = (value) => typeOf(hidesType(value) ? {} : value)
  // The library would list a map's keys to guess its element type, and keep every type that it finds for good.
  evaluator.debugTypeDeep = evaluator.debugType

  function call(node: ASTNode, name: string, operands: unknown[]): unknown {
    const { budget } = meter
    const isMethod = node.op === 'rcall'
    const overload = findOverload(name, isMethod, operands)
    if (overload === undefined) return callLibrary(node, name, operands)
    const given = (isMethod && operands[0] instanceof Namespace ? operands.slice(1) : operands) as never[]
    budget.charge(1 + overload.cost(...given))
    const value = overload.run(budget, ...given)
    if (!(value instanceof Optional) || usedAsOptional.has(node)) return value
    if (value.hasValue()) return value.value()
    throw new ValueError(`${name}() of an empty list has no value; give a default with ${name}().orValue(...)`)
  }

  function callLibrary(node: ASTNode, name: string, operands: unknown[]): unknown {
    const { handle } = node as unknown as Required<Internals>
    const rate = libraryCosts.get(name) ?? 0
    // `startsWith` and `endsWith` read no more than their argument.
    const text = name.endsWith('sWith') ? operands[1] : operands[0]
    if (typeof text === 'string' || text instanceof Uint8Array) meter.budget.charge(text.length * rate)
    const value = node.op === 'rcall' ? handle(operands, evaluator, node) : handle(operands, node, evaluator)
    if (typeof value === 'string' || value instanceof Uint8Array) checkLength(value.length)
    return value
  }

  function evaluateNode(node: ASTNode, context: unknown): unknown {
    if (node.op === 'value' || node.op === 'id' || node.op === '.') return run(node, context)
    const { budget } = meter
    const { handle, meta } = node as unknown as Internals
    const evaluate = (operand: ASTNode): unknown => evaluator.run(operand, context)
    const tested = testedField(node)
    if (tested !== null) {
      const target = evaluate(tested[0])
      return target instanceof Map ? target.has(tested[1]) : isObject(target) && Object.hasOwn(target, tested[1])
    }
    if (node.op === 'map')
      return newMap(
        node.args.map(([key, value]) => [evaluate(key), evaluate(value)]),
        budget,
      )
    if (node.op === 'list') budget.charge(1)
    if (meta.alternate?.handle !== undefined) {
      const loop = meta.alternate
      const range = evaluate(loop.args.iterable)
      if (!Array.isArray(range) && !isMap(range)) throw new ValueError('only a list or a map can be iterated')
      return loop.handle?.(Array.isArray(range) ? range : keysOf(range, budget), loop.args, evaluator, context)
    }
    if (handle === undefined) return run(node, context)
    if (node.op === 'call') return call(node, node.args[0], node.args[1].map(evaluate))
    if (node.op === 'rcall') return call(node, node.args[0], [node.args[1], ...node.args[2]].map(evaluate))
    const isIndex = node.op === '[]' || node.op === '[?]'
    if (!isIndex && !binaryOperators.has(node.op)) return run(node, context)
    const [left, right] = (node.args as ASTNode[]).map(evaluate)
    if (!isIndex) return applyOperator(node.op, left, right, budget) ?? handle(left, right, node, evaluator)
    checkKey(right, budget)
    return handle(left, keyIn(left, right), node, evaluator)
  }

  evaluator.run = (node, context) => {
    const { budget } = meter
    budget.charge(1)
    const value = evaluateNode(node, context)
    if (!hidesType(value)) return value
    return budget.once(value, () =>
      newMap(
        keysOf(value, budget).map((key) => [key, valueAt(value, key)]),
        budget,
      ),
    )
  }

  // `||`, `&&`, `all` and `exists` go on after an error, but not after the budget has run out.
  evaluator.tryEval = (node, context) => {
    try {
      return evaluator.run(node, context)
    } catch (error) {
      if (meter.budget.isExhausted) throw error
      // An error captures a stack trace and quotes the source.
      meter.budget.charge(50 + node.input.length / 16)
      return error
    }
  }
}
