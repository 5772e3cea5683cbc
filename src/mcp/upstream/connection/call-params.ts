import { jsonMember, replaceJson, sliceJson, type JsonText } from '../../../std/json-text.ts'

/**
 * The one thing that changes in a client's params on their way down: `_meta.progressToken`. Clients choose equal
 * tokens, so each request carries its own id as token instead; every other byte stays.
 */
export function withProgressToken(params: JsonText, id: number): OwnParams {
  const meta = jsonMember(params, '_meta')
  const range = meta === undefined ? undefined : jsonMember(params, 'progressToken', meta.start)
  const wantsTask = jsonMember(params, 'task') !== undefined
  if (range === undefined) return { params, token: null, wantsTask }
  return { params: replaceJson(params, range, String(id)), token: sliceJson(params, range), wantsTask }
}

export type OwnParams = {
  readonly params: JsonText
  /** The client's own; null: it has none. */
  readonly token: JsonText | null
  /** Whether the params ask for a task; they are read once. */
  readonly wantsTask: boolean
}

const namedBy = ['name', 'uri']
const nameLengthMax = 128

/** `tools/call add`: the method and what it is about, for messages. */
export function describeRequest(method: string, params: JsonText): string {
  for (const member of namedBy) {
    const range = jsonMember(params, member)
    if (range === undefined || params[range.start] !== '"') continue
    const name = JSON.parse(sliceJson(params, range)) as string
    return `${method} ${name.slice(0, nameLengthMax)}`
  }
  return method
}
