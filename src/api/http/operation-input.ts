import type { IncomingMessage } from 'node:http'
import { OperatingError } from '../../model/operating-error.ts'
import { jsonKind } from '../../std/json/json-text.ts'
import { jsonFields, measureFields, parseFields, refuseTooManyValues } from '../../operations/json-input.ts'
import { jsonSchemaOf } from '../../operations/json-schema.ts'
import type { JsonSchema } from '../../operations/json-schema.ts'
import type { Operation } from '../../operations/operation.ts'
import { quoted } from '../../operations/validation.ts'
import { hasBody, locationOf } from './field-location.ts'
import { smallBodyBytes, type BodyAllowance } from './large-bodies.ts'
import { checkedJson, readRawRequest, readTextBody, streamBody } from './request-body.ts'
import { badRequest, ifMatchOf, queryOf, searchParamsOf } from './request-input.ts'

/**
 * Collects the input of one operation from the path, query, headers and body of a request. The registry validates it.
 */
export class InputReader {
  readonly #operation: Operation
  #schemas: ReadonlyMap<string, FieldSchema> | undefined

  constructor(operation: Operation) {
    this.#operation = operation
  }

  async read(
    incoming: IncomingMessage,
    params: Readonly<Record<string, string>>,
    allowance: BodyAllowance,
  ): Promise<Record<string, unknown>> {
    const operation = this.#operation
    const fields = operation.ignoresQuery === true ? [] : this.#queryFields(incoming)
    for (const [name, text] of Object.entries(params)) fields.push([name, fromText(text, this.#fields.get(name))])
    for (const [name, header] of Object.entries(operation.headers ?? {})) {
      const text = header === 'If-Match' ? ifMatchOf(incoming) : incoming.headers[header.toLowerCase()]
      if (text !== undefined) fields.push([name, fromText(String(text), this.#fields.get(name))])
    }
    if (!hasBody(operation)) return Object.fromEntries(fields)
    if (operation.body?.format === 'bytes')
      return Object.fromEntries([[operation.body.field, streamBody(incoming)], ...fields])
    const bytesMax = operation.bodyBytesMax ?? bodyBytesDefault
    if (operation.body?.format === 'raw')
      return Object.fromEntries([
        [operation.body.field, await readRawRequest(incoming, bytesMax, allowance)],
        ...fields,
      ])
    const text = await readTextBody(incoming, bytesMax, allowance).catch(explainFixedLimit)
    return Object.fromEntries([...(await this.#bodyFields(text, params, allowance)), ...fields])
  }

  get #fields(): ReadonlyMap<string, FieldSchema> {
    return (this.#schemas ??= new Map(Object.entries(jsonSchemaOf(this.#operation.input).properties ?? {})))
  }

  #queryFields(incoming: IncomingMessage): Field[] {
    const known = [...this.#fields.keys()].filter((name) => locationOf(this.#operation, name) === 'query')
    const lists = known.filter((name) => typesOf(this.#fields.get(name)).includes('array'))
    return Object.entries(queryOf(incoming, known, lists)).map(([name, first = '']): Field => {
      const schema = this.#fields.get(name)
      if (typeof schema !== 'object' || !lists.includes(name)) return [name, fromText(first, schema)]
      const texts = searchParamsOf(incoming).getAll(name)
      return [name, texts.map((text) => fromText(text, [schema.items].flat()[0]))]
    })
  }

  async #bodyFields(
    text: string,
    params: Readonly<Record<string, string>>,
    allowance: BodyAllowance,
  ): Promise<Field[]> {
    const operation = this.#operation
    const { body, bodyRequired = false } = operation
    if (body?.format === 'text') return [[body.field, text]]
    if (body === undefined && text === '' && !bodyRequired) return []
    refuseTooManyValues(operation, 'the request body', text)
    const json = checkedJson(text)
    if (body === undefined && jsonKind(json) !== 'object') throw badRequest('the request body must be a JSON object')
    const isLarge = text.length > smallBodyBytes
    if (isLarge) await allowance.turn()
    const texts = body === undefined ? jsonFields(json) : [[body.field, json] as const]
    const values = measureFields(operation, texts)
    allowance.take(values * bytesPerValue)
    if (isLarge) await allowance.turn()
    const fields = parseFields(operation, texts)
    if (isLarge) await allowance.turn()
    if (body !== undefined) return fields
    return fields.map(([name, value]): Field => {
      const location = locationOf(this.#operation, name)
      // A document that was read with GET may repeat its own name.
      if (location === 'body' || (location === 'path' && value === params[name])) return [name, value]
      throw badRequest(`${quoted(name)} belongs in the ${location}, not in the request body`)
    })
  }
}

type Field = [name: string, value: unknown]
type FieldSchema = JsonSchema | boolean | undefined

const bodyBytesDefault = 4 * 1024 * 1024
/** The heap that an empty object in a list takes. */
const bytesPerValue = 64

/** Text that does not look like the expected type stays text, so that validation reports it. */
function fromText(text: string, schema: FieldSchema): unknown {
  const types = typesOf(schema)
  if (types.includes('integer') && /^-?\d+$/.test(text)) return Number(text)
  if (types.includes('number') && /^-?\d+(?:\.\d+)?$/.test(text)) return Number(text)
  if (types.includes('boolean') && (text === 'true' || text === 'false')) return text === 'true'
  return text
}

function typesOf(schema: FieldSchema): unknown[] {
  return typeof schema === 'object' ? [schema.type, ...(schema.anyOf ?? []).map(typesOf)].flat() : []
}

function explainFixedLimit(error: unknown): never {
  if (!(error instanceof OperatingError) || error.code !== 'too-large') throw error
  throw new OperatingError(error.code, `${error.message}; no setting raises this limit, so send less`)
}
