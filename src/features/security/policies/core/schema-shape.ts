import { isObject } from '../../../../std/is-object.ts'

/** What a tool's input schema says about one place in the arguments. Each part is worked out once, on first use. */
export class SchemaShape {
  /** The JSON types that the place may have, with `number` for `integer`. Null if any value is accepted. */
  readonly types: ReadonlySet<unknown> | null
  /** The declared members. */
  readonly names: ReadonlySet<string>
  /** The number of subschemas that were read. */
  readonly size: number
  readonly #branches: readonly Record<string, unknown>[]
  readonly #root: unknown
  readonly #members = new Map<string, SchemaShape>()
  #items: SchemaShape | null | undefined

  constructor(root: unknown, schemas: readonly unknown[] = [root]) {
    const branches = [...new Set([...new Set(schemas)].flatMap((schema) => branchesOf(schema, root, 0)))]
    const types = branches.flatMap(({ type }) => type ?? []).map((type) => (type === 'integer' ? 'number' : type))
    this.#branches = branches
    this.#root = root
    this.types = types.length > 0 && branches.every((each) => isTyped(each)) ? new Set(types) : null
    this.names = new Set(this.#properties().flatMap((each) => Object.keys(each)))
    this.size = branches.length + this.names.size
  }

  /** Whether the schema lists members and does not invite others. */
  get listsAllMembers(): boolean {
    const invites = (branch: Record<string, unknown>): boolean =>
      Boolean(branch['additionalProperties'] ?? branch['patternProperties']) || Object.keys(branch).length === 0
    return this.#properties().length > 0 && !this.#branches.some((each) => invites(each))
  }

  /** The only values that the place may have, or null. */
  get values(): readonly unknown[] | null {
    const leaves = this.#branches.filter((each) => !isComposite(each) && each['type'] !== 'null')
    const lists = leaves.map((each): unknown => ('const' in each ? [each['const']] : each['enum']))
    return lists.length > 0 && lists.every((each) => Array.isArray(each)) ? lists.flat() : null
  }

  /** Null if the schema says nothing about them. */
  get items(): SchemaShape | null {
    if (this.#items !== undefined) return this.#items
    const items = this.#branches.flatMap((branch) => branch['items'] ?? [])
    return (this.#items = items.length === 0 ? null : new SchemaShape(this.#root, items))
  }

  member(name: string): SchemaShape {
    let shape = this.#members.get(name)
    if (shape === undefined) {
      const schemas = this.#properties().flatMap((each) => (Object.hasOwn(each, name) ? [each[name]] : []))
      this.#members.set(name, (shape = new SchemaShape(this.#root, schemas)))
    }
    return shape
  }

  #properties(): Record<string, unknown>[] {
    return this.#branches.map((branch) => branch['properties']).filter((each) => isObject(each))
  }
}

const combinators = ['anyOf', 'oneOf', 'allOf']
const referenceDepthMax = 3
const branchesMax = 16

/** A schema with its alternatives and the definitions that it refers to. */
function branchesOf(schema: unknown, root: unknown, depth: number): Record<string, unknown>[] {
  if (!isObject(schema) || depth > referenceDepthMax) return [{}]
  const { $ref } = schema
  const nested = combinators.flatMap((key) => schema[key] ?? [])
  if (typeof $ref === 'string')
    nested.push(
      $ref
        .split('/')
        .slice(1)
        .reduce<unknown>((at, key) => (isObject(at) ? at[key] : undefined), root) ?? {},
    )
  const below = nested.slice(0, branchesMax).flatMap((each) => branchesOf(each, root, depth + 1))
  return below.length > branchesMax || nested.length > branchesMax ? [schema, {}] : [schema, ...below]
}

/** An alternative without a type accepts every value. */
function isTyped(schema: Record<string, unknown>): boolean {
  return 'type' in schema || isComposite(schema)
}

function isComposite(schema: Record<string, unknown>): boolean {
  return ['$ref', ...combinators].some((key) => key in schema)
}
