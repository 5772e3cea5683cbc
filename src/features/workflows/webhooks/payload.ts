/** Turns a verified request into the key and the inputs of a run. */
import { isUtf8 } from 'node:buffer'
import { CostBudget, costMax, ValueError, type Host } from '../../../expressions/budget.ts'
import { withinBudget } from '../../../expressions/value.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RawRequest } from '../../../operations/raw-request.ts'
import { isObject } from '../../../std/is-object.ts'
import { refuseFarTooManyValues } from '../../../std/json/json-budget.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import { ValueReader } from '../core/value-reader.ts'
import { evaluateKey, keyExpectation, keyText } from '../definition/key.ts'
import type { Template } from '../definition/template.ts'
import type { CompiledWebhook } from '../definition/webhook.ts'
import { urlEncodedFields, type Fields } from './form-text.ts'
import type { Scheme } from './schemes.ts'
import { isCredentialHeader } from '../../../model/secrets.ts'

const formFieldsMax = 10_000

export type Payload = { readonly scheme: Scheme; readonly request: RawRequest; readonly parts: Fields | undefined }

/** A delivery that `when` wants. Its inputs are evaluated only if it is no repeat. */
export type WantedEvent = { readonly key: string | undefined; readonly inputs: () => unknown }

export async function payloadOf(scheme: Scheme, request: RawRequest): Promise<Payload> {
  const { body, headers } = request
  const type = headers['content-type'] ?? ''
  const isMultipart = /^multipart\/form-data\b/i.test(type) && !/^\s*(?:[{[]|$)/.test(body.toString('utf8', 0, 256))
  if (!isMultipart) return { scheme, request, parts: undefined }
  const { multipartFields } = await import('./multipart.ts')
  const parts = await multipartFields(type, body, formFieldsMax).catch((error: unknown) => refuse('the body', error))
  return { scheme, request, parts }
}

/** Undefined if `when` is false. */
export function eventOf(webhook: CompiledWebhook, payload: Payload, host: Host): WantedEvent | undefined {
  const { scheme, request } = payload
  const shown = Object.entries(request.headers).filter(
    ([name, value]) => !isCredentialHeader(name) && scheme.isSecretHeader?.(name, value) !== true,
  )
  const undecodable = new Set<string>()
  const body = reading('the body', () => bodyOf(payload, undecodable))
  if (scheme.secretField !== undefined && isObject(body)) Reflect.deleteProperty(body, scheme.secretField)
  const headers = Object.fromEntries(shown)
  const evaluate = (field: string, template: Template, given = body): unknown =>
    reading(`webhook.${field}`, () => template.render({ headers, body: given }, new CostBudget(costMax, host)))
  const isWanted = evaluate('when', webhook.when)
  if (typeof isWanted !== 'boolean') throw new OperatingError('bad-request', 'webhook.when must be true or false')
  if (!isWanted) return undefined
  const key = webhook.key === null ? undefined : evaluateKey(webhook.key, (template) => evaluate('key', template))
  if (key?.isValid === false) throw new OperatingError('bad-request', `webhook.key must be ${keyExpectation}`)
  const unused = [...undecodable].filter((name) => webhook.usedFields?.has(name) === false)
  return { key: key && keyText(key.value), inputs: () => evaluate('inputs', webhook.inputs, without(body, unused)) }
}

/** Reads none of the fields, because those that cannot be decoded would throw. */
function without(body: unknown, names: readonly string[]): unknown {
  if (names.length === 0 || !isObject(body)) return body
  const rest = Object.defineProperties({}, Object.getOwnPropertyDescriptors(body))
  for (const name of names) Reflect.deleteProperty(rest, name)
  return rest
}

/**
 * JSON counts under any content type: no scheme signs that header, and `curl -d` calls everything a form. `undecodable`
 * receives the names of the body's fields that cannot be decoded.
 */
function bodyOf({ scheme, request: { body, headers }, parts }: Payload, undecodable: Set<string>): unknown {
  if (parts !== undefined) return formOf(parts, undecodable)
  const text = body.toString().replace(/^\uFEFF/, '')
  if (text.trim() === '') return {}
  const type = headers['content-type'] ?? ''
  const isForm = /^application\/x-www-form-urlencoded\b/i.test(type)
  const startsAsJson = /^\s*[{[]/.test(text)
  if (startsAsJson) withinBudget(() => refuseFarTooManyValues(text))
  const isJsonText = isJson(text)
  if ((isJsonText || !isForm) && !isUtf8(body)) throw new ValueError('it is not valid UTF-8')
  if (isJsonText) return new ValueReader().parse(text)
  if (/json/i.test(type) || startsAsJson) throw new ValueError('it is not valid JSON')
  if (!isForm)
    throw new OperatingError(
      'unsupported-media-type',
      'send JSON, or a form as application/x-www-form-urlencoded or multipart/form-data',
    )
  const form = formOf(urlEncodedFields(type, body, formFieldsMax), undecodable)
  const payload = scheme.hasPayloadField ? form['payload'] : undefined
  if (typeof payload !== 'string' || !isJson(payload)) return form
  undecodable.clear()
  return new ValueReader().parse(payload)
}

/** A field that is repeated becomes a list. One that cannot be decoded fails only the expression that reads it. */
function formOf(given: Fields, undecodable: Set<string>): Record<string, unknown> {
  const fields = new Map<string, unknown[]>()
  for (const [name, value] of given) {
    if (!fields.has(name)) fields.set(name, [])
    fields.get(name)?.push(value)
  }
  const form = Object.fromEntries(Array.from(fields, ([name, all]) => [name, all.length === 1 ? all[0] : all]))
  for (const [name, value] of given) {
    if (!(value instanceof ValueError)) continue
    const get = (): never => {
      throw value
    }
    Object.defineProperty(form, name, { get })
    undecodable.add(name)
  }
  return form
}

function reading(what: string, work: () => unknown): unknown {
  try {
    return work()
  } catch (error) {
    return refuse(what, error)
  }
}

function refuse(what: string, error: unknown): never {
  throw error instanceof ValueError ? new OperatingError('bad-request', `${what}: ${error.message}`) : error
}
