/** Turns a verified request into the inputs of a run. */
import { isUtf8 } from 'node:buffer'
import { CostBudget, costMax, ValueError } from '../../../expressions/budget.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RawRequest } from '../../../operations/raw-request.ts'
import { isJson } from '../../../std/json-syntax.ts'
import { ValueReader } from '../core/value-reader.ts'
import type { CompiledWebhook } from '../definition/webhook.ts'
import type { WebhookScheme } from '../state/records.ts'

/** It also covers what a proxy in front of the node adds, which the workflow's author has no right to. */
const credentialHeader = /authorization|cookie|signature|token|secret|password|credential|api-?key|jwt|assertion|oidc/
const formFieldsMax = 10_000

/** Undefined if `when` is false. */
export function inputsOf(webhook: CompiledWebhook, scheme: WebhookScheme, request: RawRequest, now: number): unknown {
  const headers = Object.fromEntries(Object.entries(request.headers).filter(([name]) => !credentialHeader.test(name)))
  const variables = { headers, body: reading('the body', () => bodyOf(scheme, request)) }
  const evaluate = (key: keyof CompiledWebhook): unknown =>
    reading(`webhook.${key}`, () => webhook[key].render(variables, new CostBudget(costMax, { now: () => now })))
  const isWanted = evaluate('when')
  if (typeof isWanted !== 'boolean') throw new OperatingError('bad-request', 'webhook.when must be true or false')
  return isWanted ? evaluate('inputs') : undefined
}

/** JSON counts under any content type: no scheme signs that header, and `curl -d` calls everything a form. */
function bodyOf(scheme: WebhookScheme, { body, headers }: RawRequest): unknown {
  if (!isUtf8(body)) throw new ValueError('it is not valid UTF-8')
  const text = body.toString().replace(/^\uFEFF/, '')
  if (text.trim() === '') return {}
  if (isJson(text)) return new ValueReader().parse(text)
  const type = headers['content-type'] ?? ''
  if (/json/i.test(type) || /^\s*[{[]/.test(text)) throw new ValueError('it is not valid JSON')
  if (!/^application\/x-www-form-urlencoded\b/i.test(type))
    throw new OperatingError('unsupported-media-type', 'send JSON, or a form as application/x-www-form-urlencoded')
  const form = formOf(text)
  // GitHub's form is the same JSON in one field.
  const { payload } = form
  return scheme === 'github' && typeof payload === 'string' && isJson(payload) ? new ValueReader().parse(payload) : form
}

/** A field that is repeated becomes a list. */
function formOf(text: string): Record<string, unknown> {
  if (text.split('&', formFieldsMax + 1).length > formFieldsMax)
    throw new ValueError(`the form exceeds the limit of ${formFieldsMax} fields`)
  const fields = new Map<string, string[]>()
  for (const [name, value] of new URLSearchParams(text)) {
    if (!fields.has(name)) fields.set(name, [])
    fields.get(name)?.push(value)
  }
  return Object.fromEntries(Array.from(fields, ([name, values]) => [name, values.length === 1 ? values[0] : values]))
}

function reading(what: string, work: () => unknown): unknown {
  try {
    return work()
  } catch (error) {
    throw error instanceof ValueError ? new OperatingError('bad-request', `${what}: ${error.message}`) : error
  }
}
