/** Every route of the HTTP API, from the operations that the source declares. */
import { pathToFileURL } from 'node:url'
import { locationOf } from '../../../src/api/http/field-location.ts'
import { jsonSchemaOf } from '../../../src/operations/json-schema.ts'
import type { Operation } from '../../../src/operations/operation.ts'
import { byteStream, eventStream } from '../../../src/operations/streams.ts'
import { isObject } from '../../../src/std/is-object.ts'
import { blocks, code, described, list, sections, sentence, source, sourceFiles, sourcePath } from './markdown.ts'
import { typeOf } from './schema-types.ts'

/** The page explains these once. A route that gives such a field another type, default or meaning lists it in full. */
const commonFields = [
  '`limit` (query, integer, default `100`): The maximum number of items to return.',
  '`after` (query, string): The `next` value of the previous page.',
  '`consistency` (query, `linearizable` / `stale`, default `"linearizable"`): `stale` reads this node\'s copy and works without a quorum.',
]
const sharedFieldsMin = 8

export async function httpApiReference(): Promise<string> {
  const operations = (await declaredOperations()).toSorted((a, b) => (a.name < b.name ? -1 : 1))
  return blocks(
    '## Common fields',
    'A route names those of these fields that it takes.',
    list(commonFields),
    '## Routes',
    'Routes are grouped by the first word of their operation. A [role](../security/roles.md) grants a permission, or single operations by name.',
    sections(
      operations,
      ({ name }) => `### ${code(`${name.split('.')[0]}.*`)}`,
      (members) => blocks(...members.map((member) => routeOf(member, members))),
    ),
  )
}

/** The operations that files export, alone or in a map or list. One that is declared but not exported is an error. */
export async function declaredOperations(): Promise<Operation[]> {
  const found = new Set<Operation>()
  for (const file of sourceFiles()) {
    const text = source(file)
    if (!text.includes('defineOperation(')) continue
    const exports = Object.values((await import(pathToFileURL(sourcePath(file)).href)) as object) as unknown[]
    const members = exports.flatMap((value) => (typeof value === 'object' ? Object.values(value ?? {}) : []))
    const operations = [...exports, ...members].filter(isOperation)
    for (const [, name] of text.matchAll(/defineOperation\(\{[^{}]*?\bname: '([^']+)'/g))
      if (!operations.some((operation) => operation.name === name))
        throw new Error(`export the operation ${name} from src/${file}, so that the reference can list it`)
    for (const operation of operations) found.add(operation)
  }
  return [...found]
}

export const isOperation = (value: unknown): value is Operation =>
  isObject(value) && ['name', 'method', 'path', 'permission'].every((key) => typeof value[key] === 'string')

export function routeOf(operation: Operation, group: readonly Operation[] = []): string {
  const { name, summary, description, permission } = operation
  const fields = fieldsOf(operation)
  const common = commonFields.filter((field) => fields.includes(field)).map((field) => field.split(' ')[0])
  const notes = [
    `Operation ${code(name)}, permission ${code(permission)}.`,
    responseOf(operation, group),
    common.length === 0 ? '' : `[Common fields](#common-fields): ${common.join(', ')}.`,
    operation.idempotencyKey === true ? 'Takes an `Idempotency-Key`.' : '',
    operation.deadline === true ? 'Takes `X-Request-Timeout-Ms`.' : '',
  ]
  return blocks(
    `#### ${code(titleOf(operation))}`,
    [described(summary, `operation ${name}`, 'a summary'), ...(description ? [sentence(description)] : [])].join(' '),
    notes.filter((note) => note !== '').join(' '),
    list(fields.filter((field) => !commonFields.includes(field))),
  )
}

const titleOf = ({ method, path, selectedBy }: Operation): string =>
  `${method} ${path}${selectedBy === undefined ? '' : `?${selectedBy}`}`

function linkTo(operation: Operation): string {
  const anchor = titleOf(operation)
    .toLowerCase()
    .replace(' ', '-')
    .replaceAll(/[^\w-]/g, '')
  return `[${code(operation.name)}](#${anchor})`
}

function returnedBy({ output, status, contentType }: Operation): string[] {
  if (output === eventStream || output === byteStream || contentType !== undefined || status === 204) return []
  return Object.keys(jsonSchemaOf(output).properties ?? {})
}

function responseOf(operation: Operation, group: readonly Operation[]): string {
  const { output, status = 200, contentType } = operation
  if (output === eventStream) return 'Streams server-sent events.'
  if (output === byteStream) return 'Streams bytes.'
  if (contentType !== undefined) return `Returns ${code(contentType)}.`
  const fields = returnedBy(operation)
  if (fields.length === 0) return status === 200 ? '' : `Returns ${status}.`
  return `Returns ${status === 200 ? '' : `${status} with `}${withoutRepetition(operation, group)}.`
}

/** The returned fields, with a link in place of a long list that another route of the group returns too. */
function withoutRepetition(operation: Operation, group: readonly Operation[]): string {
  const fields = returnedBy(operation)
  const isPart = (part: readonly string[]): boolean =>
    part.length >= sharedFieldsMin && part.every((field) => fields.includes(field))
  // The shortest list is written in full, so no link leads to another link.
  const [base = operation] = group
    .filter((each) => isPart(returnedBy(each)))
    .toSorted((a, b) => returnedBy(a).length - returnedBy(b).length)
  if (base === operation) return code(`{${fields.join(', ')}}`)
  const added = fields.filter((field) => !returnedBy(base).includes(field))
  return `the fields of ${linkTo(base)}${added.length === 0 ? '' : `, and ${code(`{${added.join(', ')}}`)}`}`
}

function fieldsOf(operation: Operation): string[] {
  const { properties = {}, required = [] } = jsonSchemaOf(operation.input)
  return Object.entries(properties).flatMap(([field, schema]) => {
    const location = locationOf(operation, field)
    const { description, default: standard } = typeof schema === 'object' ? schema : {}
    // The path is enough for a field such as the `{id}` of `/v1/runs/{id}`.
    if (location === 'path' && (description === undefined || /^The (id|name) of the \w+\.?$/i.test(description)))
      return []
    const traits = [
      operation.body?.field === field
        ? `the whole body, as ${operation.body.format}`
        : `${location}, ${typeOf(schema)}`,
      ...(required.includes(field) ? ['required'] : []),
      ...(standard === undefined ? [] : [`default ${code(JSON.stringify(standard))}`]),
    ]
    const meaning = description === undefined ? '' : `: ${sentence(description)}`
    return `${code(operation.headers?.[field] ?? field)} (${traits.join(', ')})${meaning}`
  })
}
