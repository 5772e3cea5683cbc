/**
 * A configuration is merged from a file, the environment and flags. An error must still say where a bad value came
 * from. So `Source` holds the merged values together with the origin of each, and collects the problems.
 */
import { unreachable } from '../std/assert.ts'
import { MapEditor, type Diagnostics } from './dialects/editor.ts'
import type { ParsedTree } from './document/parse.ts'
import { keyText, plainValue, type MapNode, type Path, type TreeNode } from './document/tree.ts'
import { noteOf } from './keys.ts'
import { literalWarning } from './literals.ts'
import { fromText } from './override.ts'
import { namesUnder, schemaAt } from './schema.ts'
import { mayReferToVolume } from './sections/volume.ts'
import { valueAt } from './values.ts'
import { expand, type VariableScope } from './variables.ts'
import { isSecretName } from '../model/secrets.ts'

/** Where a value came from, or where a problem is. */
export type Place =
  | { readonly kind: 'default' }
  | { readonly kind: 'object' }
  | { readonly kind: 'file'; readonly file: string; readonly line: number }
  | { readonly kind: 'environment'; readonly name: string }
  | { readonly kind: 'flag'; readonly name: string }

export type Problem = {
  readonly place: Place
  readonly path: Path
  readonly text: string
  /** A variable or file is missing, which a disabled server can tolerate. */
  readonly isUnresolved?: true
}

export const problemsShownMax = 50

export class Source {
  /** Normalized, with variables expanded. */
  values: Record<string, unknown> = {}
  /** Normalized, with `${NAME}` as written. */
  written: Record<string, unknown> = {}
  /** These three are keyed by `keyText(path)`. Only the first problem of a key is kept. */
  readonly places = new Map<string, Place>()
  readonly variables = new Map<string, readonly string[]>()
  readonly problems = new Map<string, Problem>()
  readonly warnings: string[] = []
  readonly #origin: Place
  readonly #scope: VariableScope

  constructor(origin: Place, scope: VariableScope) {
    this.#origin = origin
    this.#scope = scope
  }

  /** Returns false if the document is too malformed for validation to be meaningful. */
  read({ tree, problems, warnings }: ParsedTree, normalize: (root: MapEditor) => void): boolean {
    const found: Diagnostics = { problems: [...problems], warnings: [...warnings] }
    if (tree.kind !== 'map' && plainValue(tree) !== null)
      found.problems.push({
        line: tree.line,
        path: [],
        text: 'expected a map of sections, such as cluster and mcpServers',
      })
    const isWellFormed = found.problems.length === 0
    if (isWellFormed && tree.kind !== 'map') this.warn([], 'the configuration is empty')
    if (isWellFormed && tree.kind === 'map') {
      normalize(new MapEditor(tree, [], found))
      this.written = plainValue(tree) as Record<string, unknown>
      this.values = this.#map(tree, [])
    }
    for (const { line, ...problem } of found.problems) this.#add({ ...problem, place: this.#atLine(line) })
    for (const { line, ...warning } of found.warnings)
      this.warnings.push(problemText({ ...warning, place: this.#atLine(line) }))
    return isWellFormed
  }

  /** Null unless the configuration is from a file. */
  get file(): string | null {
    return this.#origin.kind === 'file' ? this.#origin.file : null
  }

  reject(path: Path, text: string): void {
    this.#add({ place: this.placeOf(path), path, text })
  }

  rejectUnresolved(path: Path, text: string): void {
    this.#add({ place: this.placeOf(path), path, text, isUnresolved: true })
  }

  warn(path: Path, text: string): void {
    this.warnings.push(problemText({ place: this.placeOf(path), path, text }))
  }

  /** An API caller may refer to a variable, but may not read it. */
  isHiddenFromAuthor(path: Path): boolean {
    return this.#scope.allowed !== undefined && this.variables.has(keyText(path))
  }

  /** The values of the variables with secret names that the configuration refers to. */
  get secretValues(): string[] {
    const names = [...this.variables.values()].flat().filter(isSecretName)
    return names.flatMap((name) => this.#scope.env[name] ?? [])
  }

  hasProblemIn(section: Path): boolean {
    return [...this.problems.values()].some(({ path }) => section.every((step, index) => path[index] === step))
  }

  /** The place of the key, or of the nearest section above it. */
  placeOf(path: Path): Place {
    return path.length === 0 ? this.#origin : (this.places.get(keyText(path)) ?? this.placeOf(path.slice(0, -1)))
  }

  #add(problem: Problem): void {
    const key = keyText(problem.path)
    const [section, index = ''] = problem.path
    // A position in a long list is hard to find.
    const name = section === 'policies' ? valueAt(this.written, [section, index, 'name']) : undefined
    const text =
      typeof name === 'string' ? `policy ${JSON.stringify(name.slice(0, 64))}: ${problem.text}` : problem.text
    if (!this.problems.has(key)) this.problems.set(key, { ...problem, text })
  }

  #atLine(line: number): Place {
    return this.#origin.kind === 'file' ? { ...this.#origin, line } : this.#origin
  }

  #value(node: TreeNode, path: Path): unknown {
    this.places.set(keyText(path), this.#atLine(node.line))
    if (node.kind === 'map') return this.#map(node, path)
    if (node.kind === 'list') return node.items.map((item, index) => this.#value(item, [...path, index]))
    return typeof node.value === 'string' ? this.#expand(node.value, path) : node.value
  }

  /** A known key without a value takes its default. Other empty values get a warning or reach the schema. */
  #map(node: MapNode, path: Path): Record<string, unknown> {
    const values: Record<string, unknown> = {}
    for (const [name, child] of node.entries) {
      const value = this.#value(child, [...path, name])
      if (value === null && path[0] === 'policies' && (name === 'when' || name === 'roles'))
        this.warn(
          [...path, name],
          `has no value, so ${name === 'when' ? 'the policy always applies' : 'any operator decides'}`,
        )
      if (value === null && namesUnder(path).includes(name)) continue
      if (value === null && mayHaveEmptyEntries(path)) this.warn([...path, name], 'has no value and is ignored')
      else values[name] = value
    }
    return values
  }

  #expand(template: string, path: Path): unknown {
    const warning = literalWarning(template, path)
    if (warning !== undefined) this.warn(path, warning)
    const { text, names, errors } = expand(
      withExpressionsKept(template, path),
      { ...this.#scope, allowsVolume: mayReferToVolume(path) },
      path,
    )
    for (const error of errors) this.rejectUnresolved(path, error)
    if (names.length === 0) return text
    this.variables.set(keyText(path), names)
    const schema = schemaAt(path)
    const note = schema === undefined ? undefined : noteOf(schema)
    return note === undefined ? text : fromText(text, note.kind)
  }
}

/** In a group, `${{` starts an expression, not a variable. */
function withExpressionsKept(template: string, [section]: Path): string {
  return section === 'groups' ? template.replaceAll('${{', () => '$${{') : template
}

/** Maps in which skipping an entry cannot widen access or placement. */
function mayHaveEmptyEntries(path: Path): boolean {
  return /^(?:node\.labels|mcpServers(?:\.[\w-]+\.(?:env|headers))?)$/.test(keyText(path))
}

export function problemText({ place, path, text }: Problem): string {
  const where = place.kind === 'default' ? 'without a configuration file' : placeText(place)
  return [place.kind === 'object' ? '' : where, keyText(path), text].filter((part) => part !== '').join(': ')
}

export function placeText(place: Place): string {
  switch (place.kind) {
    case 'default':
    case 'object':
      return place.kind
    case 'file':
      return `${place.file}:${place.line}`
    case 'environment':
    case 'flag':
      return `${place.kind} ${place.name}`
    default:
      return unreachable(place)
  }
}
