/** The CEL environment: JSON-friendly typing, linear-time `matches()` and a cost limit. */
import { Environment, type ASTNode } from '@marcbachmann/cel-js'
import { RE2JS } from 're2js'
import { isObject } from '../../../std/is-object.ts'
import { replace, search, substring } from './cel-strings.ts'
import { Budget, costPerCharacter, costPerElement, toJson, toText, ValueError } from './value.ts'

/** Scratch space of the evaluation in progress. Evaluation is synchronous, so nodes in one process can share it. */
export const meter: { budget: Budget; parent: ASTNode | null } = { budget: new Budget(), parent: null }

type Checker = Record<'dynType' | 'intType' | 'doubleType', unknown> & {
  check(node: ASTNode, context: unknown): unknown
}

/** JSON has one kind of number, and `condition ? "text" : null` is normal for it. Such types are checked at run time. */
function relaxTypes(checker: Checker): void {
  const check = checker.check.bind(checker)
  const branches = new WeakSet<ASTNode>()
  checker.check = (node, context) => {
    const tested = testedField(node)
    if (node.op === '?:') branches.add(node.args[1]).add(node.args[2])
    const type = check(tested?.[0] ?? node, context)
    const isDynamic = tested !== null || branches.has(node) || type === checker.intType || type === checker.doubleType
    return isDynamic ? checker.dynType : type
  }
}

/** The target and field of `has(target.field)`. The library's own macro accepts no index within the target. */
function testedField(node: ASTNode): readonly [ASTNode, string] | null {
  const [operand] = node.op === 'call' && node.args[0] === 'has' ? node.args[1] : []
  return operand?.op === '.' ? operand.args : null
}

type Evaluator = { run(node: ASTNode, context: unknown): unknown; debugType(value: unknown): unknown }

/** The library limits parsing only, and its built-in functions cannot be replaced, so its evaluator is wrapped. */
function instrument(evaluator: Evaluator): void {
  const run = evaluator.run.bind(evaluator)
  const typeOf = evaluator.debugType.bind(evaluator)
  // The library detects types through `constructor`, which JSON data may use as a key.
  const hidesType = (value: unknown): value is object => isObject(value) && Object.hasOwn(value, 'constructor')
  evaluator.debugType = (value) => typeOf(hidesType(value) ? {} : value)
  function evaluateNode(node: ASTNode, context: unknown): unknown {
    const tested = testedField(node)
    if (tested !== null) {
      const target = evaluator.run(tested[0], context)
      return target instanceof Map ? target.has(tested[1]) : isObject(target) && Object.hasOwn(target, tested[1])
    }
    // The library drops keys such as "prototype" from a map literal.
    if (node.op === 'map')
      return Object.fromEntries(node.args.map((entry) => entry.map((part) => evaluator.run(part, context))))
    if (node.op !== 'rcall') return run(node, context)
    const [name, receiver, operands] = node.args
    const method = replacedMethods.get(name)
    return method
      ? method([receiver, ...operands].map((operand) => evaluator.run(operand, context)))
      : run(node, context)
  }
  evaluator.run = (node, context) => {
    const { parent } = meter
    meter.budget.charge(1)
    meter.parent = node
    try {
      const value = evaluateNode(node, context)
      if (parent !== null) chargeOperand(parent, value)
      return hidesType(value) ? new Map(Object.entries(value)) : value
    } catch (error) {
      // Creating an error is slow, and a quantifier may swallow one per element.
      meter.budget.charge(20)
      throw error
    } finally {
      meter.parent = parent
    }
  }
}

/** Charges for operators whose work grows with the size of an operand. */
function chargeOperand({ op, args }: ASTNode, value: unknown): void {
  const { budget } = meter
  const isCall = op === 'call' || op === 'rcall'
  if (typeof value === 'string' || value instanceof Uint8Array) budget.charge(value.length * costPerCharacter)
  else if (typeof value !== 'object' || value === null) return
  else if (op === '==' || op === '!=' || (op === 'in' && Array.isArray(value))) toJson(value, budget)
  else if (Array.isArray(value)) budget.charge(op === '+' ? value.length * costPerElement : 0)
  else if (op === 'in' || (isCall && args[0] !== 'dyn')) budget.charge(Object.keys(value).length * costPerElement)
}

const replacedMethods = new Map<string, (operands: unknown[]) => unknown>([
  [
    'matches',
    ([text, pattern]) => {
      if (typeof text !== 'string' || typeof pattern !== 'string') throw new ValueError('matches() takes strings')
      meter.budget.charge(50 + pattern.length)
      const program = RE2JS.compile(pattern)
      meter.budget.charge(program.programSize() * (1 + text.length / 16))
      return program.matcher(text).find()
    },
  ],
  ['substring', substring],
  ['indexOf', (operands) => search('indexOf', operands)],
  ['lastIndexOf', (operands) => search('lastIndexOf', operands)],
  [
    'join',
    ([list, separator = '']) => {
      if (!Array.isArray(list) || typeof separator !== 'string')
        throw new ValueError('join() takes a list and a string')
      meter.budget.charge(list.length * separator.length * costPerCharacter)
      return list.map((element) => toText(toJson(element, meter.budget))).join(separator)
    },
  ],
])

/** JSON numbers are CEL doubles, while `1` is an int. These operators let the two mix. */
const arithmetic: Record<string, (left: number, right: number) => number> = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
  '%': (left, right) => left % right,
}

const year10000 = 253_402_300_800

function createEnvironment(): Environment {
  const created = new Environment({
    unlistedVariablesAreDyn: true,
    homogeneousAggregateLiterals: false,
    enableOptionalTypes: true,
  })
  for (const [operator, apply] of Object.entries(arithmetic))
    for (const signature of [`int ${operator} double: double`, `double ${operator} int: double`])
      created.registerOperator(signature, (left, right) => apply(Number(left), Number(right)))
  created.registerOperator('double % double', (left: number, right: number) => left % right)
  created.registerFunction('toJson(dyn): string', (value) => JSON.stringify(toJson(value, meter.budget)))
  created.registerFunction('fromJson(string): dyn', (text: string) => JSON.parse(text))
  created.registerFunction('string.replace(string, string): string', (text: string, part: string, by: string) =>
    replace(text, part, by, meter.budget),
  )
  created.registerFunction('timestamp(double): google.protobuf.Timestamp', (seconds: number) => {
    if (Math.abs(seconds) < year10000) return new Date(Math.round(seconds * 1000))
    throw new ValueError('timestamp() takes seconds; divide milliseconds by 1000')
  })
  created.registerFunction('string(google.protobuf.Timestamp): string', (time: Date) => time.toISOString())
  // A macro is the library's public way to reach its checker and evaluator.
  const adapted = new Set<object>()
  const once = <Part extends object>(part: Part, adapt: (part: Part) => void): void => {
    if (!adapted.has(part)) adapt(part)
    adapted.add(part)
  }
  created.registerFunction('_adapt(ast): dyn', () => ({
    typeCheck(checker: Checker) {
      once(checker, relaxTypes)
      return checker.dynType
    },
    evaluate: (evaluator: Evaluator) => once(evaluator, instrument),
  }))
  created.check('_adapt(0)')
  created.evaluate('_adapt(0)')
  return created
}

export const environment = createEnvironment()
