import { z } from 'zod'
import { isObject } from '../../std/is-object.ts'
import { toJsonText, withJsonMember, withoutJsonMember, type JsonText } from '../../std/json/json-text.ts'
import { exceedsDepth, nestingMax } from '../protocol/json-depth.ts'
import { inspectSchema } from '../protocol/output-schema.ts'
import type { ListKind } from './listing.ts'

/**
 * Makes a list entry safe for a URL that several servers share. Clients validate a list as a whole, so one malformed
 * entry would hide every server. Required members get defaults, invalid optional ones are removed, and the rest keeps
 * its bytes.
 */
export type RepairedEntry = {
  /** Null if the entry has to be omitted. */
  readonly text: JsonText | null
  readonly repairs: readonly string[]
  readonly schemaIds: readonly string[]
}

export function repairEntry(list: ListKind, entry: Members, original: JsonText): RepairedEntry {
  if (exceedsDepth(entry))
    return { text: null, repairs: [`omitted: nested more than ${nestingMax} levels deep`], schemaIds: [] }
  let text = original
  const repairs: string[] = []
  const replace = (member: string, value: unknown, why = member in entry ? 'invalid' : 'missing'): void => {
    text = value === undefined ? withoutJsonMember(text, member) : withJsonMember(text, member, toJsonText(value))
    repairs.push(`${value === undefined ? 'removed' : 'repaired'} ${member} (${why})`)
  }
  const repaired = repairMembers(entry, rules[list])
  if (typeof entry['name'] !== 'string') replace('name', entry[list === 'resources' ? 'uri' : 'uriTemplate'])
  for (const member of Object.keys(rules[list]))
    if (repaired[member] !== entry[member]) replace(member, repaired[member])
  const { outputSchema } = repaired
  if (list !== 'tools' || !isObject(outputSchema)) return { text, repairs, schemaIds: [] }
  const { problem, ids } = inspectSchema(outputSchema)
  if (problem !== null) replace('outputSchema', undefined, problem)
  return { text, repairs, schemaIds: problem === null ? ids : [] }
}

type Members = Readonly<Record<string, unknown>>
/** Returns the value itself if it is valid, otherwise a replacement, or undefined to remove it. */
type Rule = (value: unknown) => unknown
type Rules = Readonly<Record<string, Rule>>

function repairMembers(value: Members, memberRules: Rules): Members {
  const changes = Object.entries(memberRules)
    .map(([name, rule]) => [name, rule(value[name])] as const)
    .filter(([name, repaired]) => repaired !== value[name])
  return changes.length === 0 ? value : { ...value, ...Object.fromEntries(changes) }
}

function keepIf(isValid: (value: unknown) => boolean): Rule {
  return (value) => (value !== undefined && isValid(value) ? value : undefined)
}

function object(memberRules: Rules, requiredString?: string): Rule {
  return (value) =>
    isObject(value) && (requiredString === undefined || typeof value[requiredString] === 'string')
      ? repairMembers(value, memberRules)
      : undefined
}

function array(rule: Rule): Rule {
  return (value) => {
    if (!Array.isArray(value)) return undefined
    const repaired = value.map((element) => rule(element))
    return repaired.every((element, at) => element === value[at])
      ? value
      : repaired.filter((each) => each !== undefined)
  }
}

const oneOf = (...allowed: unknown[]): Rule => keepIf((value) => allowed.includes(value))
const string = keepIf((value) => typeof value === 'string')
const boolean = oneOf(true, false)
const timestamp = z.iso.datetime({ offset: true })

/** MCP requires each property to be an object, so the schemas `true` and `false` are spelled out. */
function properties(value: unknown): unknown {
  if (!isObject(value)) return undefined
  if (Object.values(value).every(isObject)) return value
  return Object.fromEntries(
    Object.entries(value).map(([name, each]) => [name, isObject(each) ? each : each === false ? { not: {} } : {}]),
  )
}

const objectSchema = object({ type: () => 'object', properties, required: array(string) })

const common: Rules = {
  title: string,
  description: string,
  icons: array(object({ mimeType: string, sizes: array(string), theme: oneOf('light', 'dark') }, 'src')),
  _meta: object({}),
}

const resource: Rules = {
  ...common,
  mimeType: string,
  annotations: object({
    audience: array(oneOf('user', 'assistant')),
    priority: keepIf((value) => typeof value === 'number' && value >= 0 && value <= 1),
    lastModified: keepIf((value) => timestamp.safeParse(value).success),
  }),
}

const rules: Readonly<Record<ListKind, Rules>> = {
  tools: {
    ...common,
    inputSchema: (value) => objectSchema(value) ?? { type: 'object' },
    outputSchema: (value) => (isObject(value) && value['type'] === 'object' ? objectSchema(value) : undefined),
    annotations: object({
      title: string,
      readOnlyHint: boolean,
      destructiveHint: boolean,
      idempotentHint: boolean,
      openWorldHint: boolean,
    }),
    execution: object({ taskSupport: oneOf('required', 'optional', 'forbidden') }),
  },
  resources: { ...resource, size: keepIf(Number.isFinite) },
  resourceTemplates: resource,
  prompts: { ...common, arguments: array(object({ title: string, description: string, required: boolean }, 'name')) },
}
