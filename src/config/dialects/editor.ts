/**
 * Edits a map of the document tree. Moved values keep their lines, and a conflict is an error rather than an overwrite.
 */
import { isDeepStrictEqual } from 'node:util'
import {
  mapNode,
  plainValue,
  scalarNode,
  walk,
  type Diagnostic,
  type MapNode,
  type Path,
  type TreeNode,
} from '../document/tree.ts'

export type Diagnostics = { readonly problems: Diagnostic[]; readonly warnings: Diagnostic[] }

export class MapEditor {
  readonly node: MapNode
  readonly #path: Path
  readonly #diagnostics: Diagnostics

  constructor(node: MapNode, path: Path, diagnostics: Diagnostics) {
    this.node = node
    this.#path = path
    this.#diagnostics = diagnostics
  }

  names(): string[] {
    return [...this.node.entries.keys()]
  }

  has(name: string): boolean {
    return this.node.entries.has(name)
  }

  get(name: string): TreeNode | undefined {
    return this.node.entries.get(name)
  }

  value(name: string): unknown {
    const node = this.get(name)
    return node === undefined ? undefined : plainValue(node)
  }

  /** A list of strings, or undefined if the key is absent or empty. Any other value is an error. */
  strings(name: string): string[] | undefined {
    const value = this.value(name) ?? undefined
    if (Array.isArray(value) && value.every((item) => typeof item === 'string')) return value
    if (value !== undefined) this.reject(name, 'expected a list of strings')
    return undefined
  }

  /** Undefined unless the key holds a map. */
  child(name: string): MapEditor | undefined {
    const node = this.get(name)
    return node?.kind === 'map' ? new MapEditor(node, [...this.#path, name], this.#diagnostics) : undefined
  }

  /** Creates the map if the key is absent or empty. Any other value is left for the schema to reject. */
  section(name: string): MapEditor | undefined {
    if (this.#isEmpty(name)) this.node.entries.set(name, mapNode(this.node.line))
    return this.child(name)
  }

  /** Sets a scalar, or a list of scalars. */
  set(name: string, value: unknown): void {
    const { line } = this.get(name) ?? this.node
    this.node.entries.set(
      name,
      Array.isArray(value)
        ? { kind: 'list', line, items: value.map((item) => scalarNode(item, line)) }
        : scalarNode(value, line),
    )
  }

  setDefault(name: string, value: unknown): void {
    if (this.#isEmpty(name)) this.set(name, value)
  }

  append(name: string, values: readonly string[]): void {
    const existing = this.value(name) ?? []
    if (Array.isArray(existing)) this.set(name, [...new Set<unknown>([...existing, ...values])])
  }

  remove(name: string): void {
    this.node.entries.delete(name)
  }

  rename(name: string, to: string): void {
    if (name !== to) this.move(name, this, to)
  }

  move(name: string, target: MapEditor | undefined, to = name): void {
    const node = this.get(name)
    if (node === undefined || target === undefined) return
    if (target.#isEmpty(to)) target.node.entries.set(to, node)
    else if (!isDeepStrictEqual(target.value(to), plainValue(node)))
      this.reject(name, `conflicts with ${[...target.#path, to].join('.')}; keep one`)
    this.remove(name)
  }

  /**
   * Turns a list of maps into a map by their `name`. An item for which `whySkipped` gives a reason is dropped with a
   * warning.
   */
  keyByName(name: string, whySkipped: (item: MapEditor) => string | null = () => null): MapEditor {
    const list = this.get(name)
    const path = [...this.#path, name]
    const map = new MapEditor(mapNode(list?.line ?? this.node.line), path, this.#diagnostics)
    for (const [index, node] of list?.kind === 'list' ? list.items.entries() : []) {
      const place = { line: node.line, path: [...path, index] }
      const item = node.kind === 'map' ? new MapEditor(node, place.path, this.#diagnostics) : undefined
      const reason = item === undefined ? null : whySkipped(item)
      const key = item?.value('name')
      if (reason !== null) this.#diagnostics.warnings.push({ ...place, text: `ignored: ${reason}` })
      else if (typeof key !== 'string')
        this.#diagnostics.problems.push({ ...place, text: 'expected a map with a name' })
      else if (map.has(key)) item?.reject('name', 'an earlier server has this name; rename one of them')
      else {
        item?.remove('name')
        map.node.entries.set(key, node)
      }
    }
    this.node.entries.set(name, map.node)
    return map
  }

  /** Converts every string in the map, at any depth. */
  mapStrings(convert: (text: string) => string): void {
    walk(this.node, (node) => {
      if (node.kind === 'scalar' && typeof node.value === 'string') node.value = convert(node.value)
    })
  }

  /** Removes those of `names` that are present, with one warning. */
  ignore(names: readonly string[], reason: string): void {
    const present = names.filter((name) => this.has(name))
    if (present.length === 0) return
    const { line } = this.get(present[0] ?? '') ?? this.node
    this.#diagnostics.warnings.push({
      line,
      path: this.#path,
      text: `ignoring ${present.map((name) => JSON.stringify(name)).join(', ')}: ${reason}`,
    })
    for (const name of present) this.remove(name)
  }

  warn(name: string, text: string): void {
    this.#diagnostics.warnings.push(this.#diagnostic(name, text))
  }

  reject(name: string, text: string): void {
    this.#diagnostics.problems.push(this.#diagnostic(name, text))
  }

  #diagnostic(name: string, text: string): Diagnostic {
    return { line: (this.get(name) ?? this.node).line, path: [...this.#path, name], text }
  }

  #isEmpty(name: string): boolean {
    const node = this.get(name)
    return node === undefined || (node.kind === 'scalar' && node.value === null)
  }
}
