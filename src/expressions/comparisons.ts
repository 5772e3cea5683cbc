/** Finds the constants that an expression compares with its variables, so that a mistyped one can be reported. */
import type { ASTNode } from '@marcbachmann/cel-js'
import { isObject } from '../std/is-object.ts'
import { environment } from './environment.ts'

/** `a.b == "x"` and `a.b in ["x"]` are `equals`, `"x" in a.b` is `contains`, and `a.b.startsWith("x")` is `starts`. */
export type Comparison = {
  readonly kind: 'equals' | 'contains' | 'starts'
  /** The variable and its constant keys. */
  readonly path: readonly string[]
  readonly value: unknown
}

/** The source must compile. */
export function comparisonsIn(source: string): Comparison[] {
  const found: Comparison[] = []
  function note(kind: Comparison['kind'], subject: ASTNode, constants: readonly ASTNode[]): void {
    const path = pathOf(subject)
    for (const constant of constants)
      if (path !== null && constant.op === 'value') found.push({ kind, path, value: constant.args })
  }
  function visit(tree: unknown): void {
    if (Array.isArray(tree)) return tree.forEach((child) => visit(child))
    if (!isObject(tree)) return
    const node = tree as unknown as ASTNode
    if (node.op === 'value') return
    if (node.op === '==' || node.op === '!=') {
      note('equals', node.args[0], [node.args[1]])
      note('equals', node.args[1], [node.args[0]])
    } else if (node.op === 'in') {
      const [item, collection] = node.args
      if (collection.op === 'list') note('equals', item, collection.args)
      else note('contains', collection, [item])
    } else if (node.op === 'rcall' && node.args[0] === 'startsWith') note('starts', node.args[1], node.args[2])
    visit(node.args)
  }
  visit(environment.parse(source).ast)
  return found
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
