/** Gives aliases to arguments such as `$filter` and `page[size]`. Anthropic refuses a request that has such a name. */
import { sha256Hex } from '../../../../std/hash.ts'
import { isObject } from '../../../../std/is-object.ts'
import { skipSpace } from '../../../../std/json/json-syntax.ts'
import { editJson, jsonScalar, jsonStrings } from '../../../../std/json/json-text.ts'

type Schema = Readonly<Record<string, unknown>>
/** The server's name for each alias. */
export type Aliases = ReadonlyMap<string, string>

/** `portable` is a result of `portableSchema`. */
export function withAliases(portable: Schema): { readonly schema: Schema; readonly aliases: Aliases } {
  const aliases = new Map<string, string>()

  function member([name, child]: [string, unknown]): [string, Schema] {
    const alias = aliasOf(name)
    const schema = visit(child as Schema)
    if (alias === name) return [name, schema]
    aliases.set(alias, name)
    const description = [`Stands for ${JSON.stringify(name)}.`, schema['description']].filter(Boolean).join(' ')
    return [alias, { ...schema, description }]
  }

  function visit(schema: Schema): Schema {
    const { properties, required, items, anyOf } = schema
    return {
      ...schema,
      ...(isObject(properties) && { properties: Object.fromEntries(Object.entries(properties).map(member)) }),
      ...(Array.isArray(required) && { required: required.map(aliasOf) }),
      ...(isObject(items) && { items: visit(items) }),
      ...(Array.isArray(anyOf) && { anyOf: anyOf.map(visit) }),
    }
  }

  return { schema: visit(portable), aliases }
}

export function toServerNames(json: string, aliases: Aliases | undefined): string {
  return aliases?.size ? renameMembers(json, aliases) : json
}

export function toModelNames(json: string, aliases: Aliases | undefined): string {
  return aliases?.size ? renameMembers(json, new Map([...aliases].map(([alias, name]) => [name, alias]))) : json
}

/** The hash keeps an alias apart from every other name, so that it means the same at any depth. */
function aliasOf(name: string): string {
  if (/^[\w.-]{1,64}$/.test(name)) return name
  return `${name.replaceAll(/\W/g, '_').slice(0, 55)}_${sha256Hex(name).slice(0, 8)}`
}

/** Edits the text, so that numbers keep their digits. */
function renameMembers(json: string, names: ReadonlyMap<string, string>): string {
  const edits = [...jsonStrings(json)].flatMap((range) => {
    const name = json[skipSpace(json, range.end)] === ':' ? names.get(String(jsonScalar(json, range))) : undefined
    return name === undefined ? [] : [{ ...range, text: JSON.stringify(name) }]
  })
  return editJson(json, edits)
}
