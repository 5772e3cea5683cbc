/** A format-independent document tree in which every value keeps its line, and the limits that apply to all formats. */
import { describePasted } from './pasted.ts'

export type Path = readonly (string | number)[]
export type Diagnostic = {
  readonly line: number
  readonly path: Path
  readonly text: string
}

/** `text` is the spelling of a number or boolean in the file, such as `1.10`. */
export type ScalarNode = { kind: 'scalar'; line: number; value: unknown; text?: string }
export type ListNode = { kind: 'list'; line: number; items: TreeNode[] }
export type MapNode = { kind: 'map'; line: number; entries: Map<string, TreeNode> }
/** The line of a map entry is that of its key. It is 0 for values that came from no file. */
export type TreeNode = ScalarNode | ListNode | MapNode

/** The limits apply after aliases are expanded. */
export const depthMax = 64
const valuesMax = 200_000
const charactersMax = 16_000_000
/**
 * The parsers build a syntax tree before the first value is counted, so the tokens of the text are counted before that.
 */
const tokensMax = 500_000

class TooManyTokens extends RangeError {}

/** Readers call this before they parse. It stops at the limit. */
export function checkTokens(tokens: Iterable<unknown>): void {
  const iterator = tokens[Symbol.iterator]()
  for (let count = 0; iterator.next().done !== true; count++) if (count === tokensMax) throw new TooManyTokens()
}

/** Collects diagnostics and enforces limits while a reader builds a tree. */
export class TreeBuilder {
  readonly problems: Diagnostic[] = []
  readonly warnings: Diagnostic[] = []
  #values = 0
  #characters = 0
  #line = 1

  /** Runs a reader. Exceeding a limit, or the stack of a recursive parser, becomes a problem. */
  build(read: () => TreeNode): TreeNode {
    try {
      return read()
    } catch (error) {
      if (!(error instanceof RangeError)) throw error
      this.problems.length = 0
      if (error instanceof TooManyTokens)
        return this.reject(1, [], `the document is too large: it exceeds the limit of ${tokensMax} tokens`)
      return this.reject(
        this.#line,
        [],
        `the document is too deep or too large: the limits are ${depthMax} levels, ${valuesMax} values and ${charactersMax} characters, with aliases expanded`,
      )
    }
  }

  /** Readers call this once per value, before descending into it. */
  count(line: number, path: Path): void {
    this.#line = line
    this.#values += 1
    for (const step of path) this.#characters += String(step).length
    if (path.length > depthMax || this.#values > valuesMax || this.#characters > charactersMax)
      throw new RangeError('document limit')
  }

  scalar(line: number, path: Path, value: unknown, text?: string): ScalarNode {
    if (typeof value !== 'string') return { ...scalarNode(value, line), ...(text === undefined ? {} : { text }) }
    this.#characters += value.length
    if (line > 0 && value.includes('\uFFFD')) this.reject(line, path, `the value contains ${describePasted('\uFFFD')}`)
    return scalarNode(value, line)
  }

  add(map: MapNode, path: Path, name: string, child: TreeNode): void {
    const first = map.entries.get(name)
    if (name === '__proto__') this.reject(child.line, path, '__proto__ cannot be used as a key')
    else if (first === undefined) map.entries.set(name, child)
    else this.reject(child.line, [...path, name], `duplicate key, first defined on line ${first.line}`)
  }

  /** Converts a plain value. `undefined` properties count as omitted. */
  fromValue(value: unknown, path: Path = [], lineOf: (path: Path) => number = () => 0): TreeNode {
    const line = lineOf(path)
    this.count(line, path)
    if (Array.isArray(value))
      return {
        kind: 'list',
        line,
        items: Array.from(value, (item, index) => this.fromValue(item, [...path, index], lineOf)),
      }
    if (value instanceof Date || value instanceof URL) return this.scalar(line, path, value.toJSON())
    if (typeof value !== 'object' || value === null) return this.scalar(line, path, value ?? null)
    if (Object.prototype.toString.call(value) !== '[object Object]')
      return this.reject(line, path, 'expected a plain object or an array')
    const map = mapNode(line)
    for (const [name, child] of Object.entries(value))
      if (child !== undefined) this.add(map, path, name, this.fromValue(child, [...path, name], lineOf))
    return map
  }

  /** Records a problem and returns a placeholder for the rejected value. */
  reject(line: number, path: Path, text: string): ScalarNode {
    this.problems.push({ line, path, text })
    return scalarNode(null, line)
  }
}

export function scalarNode(value: unknown, line: number): ScalarNode {
  return { kind: 'scalar', line, value }
}

export function mapNode(line: number): MapNode {
  return { kind: 'map', line, entries: new Map() }
}

export function plainValue(node: TreeNode): unknown {
  if (node.kind === 'scalar') return node.value
  if (node.kind === 'list') return node.items.map(plainValue)
  return Object.fromEntries([...node.entries].map(([name, child]) => [name, plainValue(child)]))
}

/** Visits parents before their children. */
export function walk(node: TreeNode, visit: (node: TreeNode, path: Path) => void, path: Path = []): void {
  visit(node, path)
  if (node.kind === 'scalar') return
  for (const [step, child] of node.kind === 'list' ? node.items.entries() : node.entries)
    walk(child, visit, [...path, step])
}

/** Formats a path as `mcpServers.files.args[0]`, quoting names that are not plain words. */
export function keyText(path: Path): string {
  let text = ''
  for (const step of path) {
    if (typeof step === 'number') text += `[${step}]`
    else text += `${text === '' ? '' : '.'}${/^[\w-]+$/.test(step) ? step : JSON.stringify(step)}`
  }
  return text
}
