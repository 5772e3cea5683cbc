/**
 * Finds how an expression tests its variables: against which constants, and where only for their presence.
 *
 * In the library's syntax tree, `id` is a variable, `value` a literal, `call` is `f(x)`, and `rcall` is `x.f()`.
 */
import type { ASTNode } from '@marcbachmann/cel-js'
import { isObject } from '../std/is-object.ts'
import { environment } from './environment.ts'

/** `a.b == "x"` and `a.b in ["x"]` are `equals`, `"x" in a.b` is `contains`, and `a.b.startsWith("x")` is `starts`. */
export type Comparison = {
  readonly kind: 'equals' | 'contains' | 'starts'
  /** The variable and the constant keys after it: `a.b` is `['a', 'b']`. */
  readonly path: readonly string[]
  readonly value: unknown
}

/** The source must compile. */
export function comparisonsIn(source: string): Comparison[] {
  return [...nodesOf(environment.parse(source).ast)].flatMap(operandsOf).flatMap(({ kind, subject, others }) => {
    const path = pathOf(subject)
    return others.flatMap((other) => (path !== null && other.op === 'value' ? { kind, path, value: other.args } : []))
  })
}

/** The paths that are used in any other way than in a `Comparison`, as in `a.b.matches("x")`. The source must compile. */
export function uncomparedPathsIn(source: string): string[][] {
  const nodes = [...nodesOf(environment.parse(source).ast)]
  const withConstants = nodes.flatMap(operandsOf).filter(({ others }) => others.every(({ op }) => op === 'value'))
  const compared = new Set(withConstants.map(({ subject }) => subject))
  return nodes.map((node) => (compared.has(node) ? null : pathOf(node))).filter((path) => path !== null)
}

type Operands = { readonly kind: Comparison['kind']; readonly subject: ASTNode; readonly others: readonly ASTNode[] }

function operandsOf(node: ASTNode): Operands[] {
  if (node.op === '==' || node.op === '!=') {
    const [left, right] = node.args
    return [
      { kind: 'equals', subject: left, others: [right] },
      { kind: 'equals', subject: right, others: [left] },
    ]
  }
  if (node.op === 'in') {
    const [item, collection] = node.args
    return collection.op === 'list'
      ? [{ kind: 'equals', subject: item, others: collection.args }]
      : [{ kind: 'contains', subject: collection, others: [item] }]
  }
  if (node.op !== 'rcall' || node.args[0] !== 'startsWith') return []
  return [{ kind: 'starts', subject: node.args[1], others: node.args[2] }]
}

/**
 * `a.b == 1` expects a `scalar`, `a.b == true` also a `boolean`, `a.b > 1` a `number`, and `a.b.all(...)` a `list`.
 * `size(a.b)` also takes a string.
 */
export type TypeUse = {
  readonly kind: 'scalar' | 'boolean' | 'number' | 'list' | 'size'
  readonly path: readonly string[]
}

/** The source must compile. */
export function typeUsesIn(source: string): TypeUse[] {
  const found = comparisonsIn(source)
    .filter(({ kind, value }) => kind !== 'contains' && value !== null)
    .map(({ path }): TypeUse => ({ kind: 'scalar', path }))
  function note(kind: TypeUse['kind'], subject: ASTNode | undefined): void {
    const path = subject === undefined ? null : pathOf(subject)
    if (path !== null) found.push({ kind, path })
  }
  for (const node of nodesOf(environment.parse(source).ast)) {
    if (node.op === '<' || node.op === '<=' || node.op === '>' || node.op === '>=') {
      const [left, right] = node.args
      if (isNumber(right)) note('number', left)
      if (isNumber(left)) note('number', right)
    } else if (node.op === '==' || node.op === '!=') {
      const [left, right] = node.args
      if (right.op === 'list') note('list', left)
      if (left.op === 'list') note('list', right)
      if (isBoolean(right)) note('boolean', left)
      if (isBoolean(left)) note('boolean', right)
    } else if (node.op === 'in') note('list', node.args[1])
    else if (node.op === 'call' && node.args[0] === 'size') note('size', node.args[1][0])
    else if (node.op === 'rcall' && node.args[0] === 'size') note('size', node.args[1])
    else if (node.op === 'rcall' && listMacros.has(node.args[0])) note('list', node.args[1])
  }
  return found
}

const listMacros = new Set(['all', 'exists', 'exists_one', 'filter', 'map'])
const isBoolean = (node: ASTNode): boolean => node.op === 'value' && typeof node.args === 'boolean'
const isNumber = (node: ASTNode): boolean => node.op === 'value' && ['number', 'bigint'].includes(typeof node.args)

/** The path of each reference that is only asked whether it is there or empty. The source must compile. */
export function presenceTestsIn(source: string): string[][] {
  const tested = [...nodesOf(environment.parse(source).ast)].map(testedForPresence)
  return tested.map((node) => (node === undefined ? null : pathOf(node))).filter((path) => path !== null)
}

/** The path of each reference that is asked whether it is empty. The source must compile. */
export function emptinessTestsIn(source: string): string[][] {
  const isNull = (node: ASTNode): boolean => node.op === 'value' && node.args === null
  const asksForNull = (node: ASTNode): boolean => (node.op === '==' || node.op === '!=') && node.args.some(isNull)
  const tested = [...nodesOf(environment.parse(source).ast)].filter((node) => !asksForNull(node)).map(comparedWithEmpty)
  return tested.map((node) => (node === undefined ? null : pathOf(node))).filter((path) => path !== null)
}

/** The paths that continue after a default, such as `a.b.c` in `a.?b.orValue({}).c`. The source must compile. */
export function pathsAfterDefaultsIn(source: string): string[][] {
  const selections = [...nodesOf(environment.parse(source).ast)].filter((node) => selectedFrom(node) !== undefined)
  const continued = new Set(selections.map(selectedFrom))
  const followsDefault = (node: ASTNode | undefined): boolean =>
    node !== undefined && (defaulted(node) !== undefined || followsDefault(selectedFrom(node)))
  return selections
    .filter((node) => !continued.has(node) && followsDefault(node))
    .map(pathOf)
    .filter((path) => path !== null)
}

/** `a` in `a.b`, if the whole has a constant path. */
function selectedFrom(node: ASTNode): ASTNode | undefined {
  const isSelection = node.op === '.' || node.op === '.?' || node.op === '[]' || node.op === '[?]'
  return isSelection && pathOf(node) !== null ? node.args[0] : undefined
}

/** `a` in `a.orValue(b)`. */
function defaulted(node: ASTNode | undefined): ASTNode | undefined {
  return node?.op === 'rcall' && node.args[0] === 'orValue' ? node.args[1] : undefined
}

function testedForPresence(node: ASTNode): ASTNode | undefined {
  // Of `a.orValue({}).b`, only `b` is read.
  const withDefault = defaulted(selectedFrom(node))
  if (withDefault !== undefined) return withDefault
  if (node.op === 'call' && node.args[0] === 'has') return node.args[1][0]
  if (node.op === 'rcall' && node.args[0] === 'hasValue') return node.args[1]
  if (node.op === 'in') return node.args[1].op === 'id' ? node.args[1] : undefined
  return comparedWithEmpty(node)
}

function comparedWithEmpty(node: ASTNode): ASTNode | undefined {
  if (node.op !== '==' && node.op !== '!=' && node.op !== '>') return undefined
  const [left, right] = node.args
  const subject = isEmpty(right) ? left : isEmpty(left) ? right : undefined
  if (subject?.op === 'call' && subject.args[0] === 'size') return subject.args[1][0]
  return subject?.op === 'rcall' && subject.args[0] === 'size' ? subject.args[1] : subject
}

function isEmpty(node: ASTNode): boolean {
  if (node.op === 'map') return node.args.length === 0
  return node.op === 'value' && (node.args === null || node.args === '' || node.args === 0n)
}

function* nodesOf(tree: unknown): Generator<ASTNode> {
  if (Array.isArray(tree)) for (const child of tree) yield* nodesOf(child)
  if (!isObject(tree)) return
  const node = tree as unknown as ASTNode
  if (node.op === 'value') return
  yield node
  yield* nodesOf(node.args)
}

function pathOf(node: ASTNode): string[] | null {
  if (node.op === 'id') return [node.args]
  if (node.op === 'rcall' && node.args[0] === 'orValue') return pathOf(node.args[1])
  if (node.op !== '.' && node.op !== '.?' && node.op !== '[]' && node.op !== '[?]') return null
  const [target, key] = node.args
  const name = typeof key === 'string' ? key : key.op === 'value' ? key.args : null
  const path = pathOf(target)
  return path !== null && typeof name === 'string' ? [...path, name] : null
}
