import { isLogLevel, logLevels, type LogLevel } from '../../model/log-level.ts'
import {
  asJsonText,
  jsonAt,
  jsonKind,
  jsonMembers,
  jsonScalarAt,
  sliceJson,
  toJsonText,
  mayContain,
  type JsonText,
} from '../../std/json/json-text.ts'
import { rpcError } from './json-rpc.ts'
import { modernRevision } from './revisions.ts'

/**
 * The vocabulary of MCP's modern era, which has no sessions: every request describes its client in a `_meta` envelope.
 */
export const metaKeys = {
  protocolVersion: 'io.modelcontextprotocol/protocolVersion',
  clientCapabilities: 'io.modelcontextprotocol/clientCapabilities',
  clientInfo: 'io.modelcontextprotocol/clientInfo',
  logLevel: 'io.modelcontextprotocol/logLevel',
  serverInfo: 'io.modelcontextprotocol/serverInfo',
  subscriptionId: 'io.modelcontextprotocol/subscriptionId',
} as const

export const tasksExtension = 'io.modelcontextprotocol/tasks'
export const taskMethods: ReadonlySet<string> = new Set(['tasks/get', 'tasks/update', 'tasks/cancel'])
export const listenMethod = 'subscriptions/listen'
export const acknowledgedMethod = 'notifications/subscriptions/acknowledged'

export const modernCodes = { headerMismatch: -32_020, missingCapability: -32_021, unsupportedVersion: -32_022 } as const

export const emptyObject = asJsonText('{}')

export type ClientEnvelope = {
  readonly capabilities: JsonText
  readonly clientInfo?: JsonText | undefined
  /** Absent: the client wants no log messages. */
  readonly logLevel?: LogLevel | undefined
}

export function hasEnvelope(params: string): boolean {
  return params.includes('protocolVersion') && jsonAt(params, ['_meta', metaKeys.protocolVersion]) !== undefined
}

export function withEnvelope(params: JsonText, { capabilities, clientInfo, logLevel }: ClientEnvelope): JsonText {
  return withMeta(params, {
    [metaKeys.protocolVersion]: toJsonText(modernRevision),
    [metaKeys.clientCapabilities]: capabilities,
    [metaKeys.clientInfo]: clientInfo,
    [metaKeys.logLevel]: logLevel && toJsonText(logLevel),
  })
}

type Changes = Readonly<Record<string, JsonText | undefined>>

/** Sets members of an object and removes those given as undefined. All other values keep their bytes. */
export function patched(object: JsonText, changes: Changes): JsonText {
  const kept = membersOf(object).filter(([name]) => !Object.hasOwn(changes, name))
  return objectText([...kept, ...Object.entries(changes)])
}

/** Like `patched`, inside `_meta`. An empty `_meta` is removed. */
export function withMeta(object: JsonText, changes: Changes): JsonText {
  const meta = patched(objectAt(object, '_meta') ?? emptyObject, changes)
  return patched(object, { _meta: meta === emptyObject ? undefined : meta })
}

export function membersOf(object: JsonText): [string, JsonText][] {
  return Array.from(jsonMembers(object), ([name, range]) => [name, sliceJson(object, range)])
}

export function objectText(members: Iterable<readonly [string, JsonText | undefined]>): JsonText {
  let text = ''
  for (const [name, value] of members)
    if (value !== undefined) text += `${text === '' ? '' : ','}${JSON.stringify(name)}:${value}`
  return asJsonText(`{${text}}`)
}

export function textAt(text: string, ...path: readonly string[]): JsonText | undefined {
  const range = jsonAt(text, path)
  return range && sliceJson(text, range)
}

export function objectAt(text: string, ...path: readonly string[]): JsonText | undefined {
  const value = textAt(text, ...path)
  return value !== undefined && jsonKind(value) === 'object' ? value : undefined
}

/**
 * Whether the client is to send its request again: with input, or after what an extension asks for, such as an upload.
 */
export function awaitsRetry(result: JsonText): boolean {
  const type = resultTypeOf(result)
  if (type === 'complete' || type === 'task') return false
  return type === 'input_required' || textAt(result, 'requestState') !== undefined
}

export function resultTypeOf(result: JsonText): unknown {
  return (mayContain(result, '"resultType"') ? jsonScalarAt(result, 'resultType') : undefined) ?? 'complete'
}

export function supportsTasks(capabilities: JsonText): boolean {
  return capabilities.includes('tasks') && objectAt(capabilities, 'extensions', tasksExtension) !== undefined
}

const inputCapabilities: ReadonlyMap<unknown, string> = new Map([
  ['elicitation/create', 'elicitation'],
  ['sampling/createMessage', 'sampling'],
  ['roots/list', 'roots'],
])

/** The client capability that an input request needs; undefined for any other method. */
export function capabilityFor(method: unknown): string | undefined {
  return inputCapabilities.get(method)
}

export function missingCapabilityError(requiredCapabilities: Readonly<Record<string, unknown>>): JsonText {
  const message = `this request needs the client capabilities ${JSON.stringify(requiredCapabilities)}`
  return rpcError(modernCodes.missingCapability, message, { requiredCapabilities })
}

export function inputRequired(requests: Iterable<readonly [string, JsonText]>): JsonText {
  return asJsonText(`{"resultType":"input_required","inputRequests":${objectText(requests)}}`)
}

export function passesLogLevel(notification: JsonText, wanted: LogLevel | undefined): boolean {
  const level = jsonScalarAt(notification, 'params', 'level')
  return wanted !== undefined && (!isLogLevel(level) || logLevels.indexOf(level) >= logLevels.indexOf(wanted))
}
