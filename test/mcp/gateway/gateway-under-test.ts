import { createParser } from 'eventsource-parser'
import { onTestFinished } from 'vitest'
import type {
  Call,
  Caller,
  CallRef,
  ControlMessage,
  Handoffs,
  NotificationSource,
  Outcome,
} from '../../../src/mcp/calls/call.ts'
import { makeCallIds } from '../../../src/mcp/calls/call-ids.ts'
import { makeGateway } from '../../../src/mcp/gateway/gateway.ts'
import type { Gateway } from '../../../src/mcp/gateway/gateway.ts'
import type { GatewayOptions, Accepts } from '../../../src/mcp/gateway/shared/gateway-options.ts'
import type { GatewayLimits } from '../../../src/mcp/gateway/shared/limits.ts'
import { groupServices } from '../../../src/features/clients/groups/services.ts'
import type { GroupDefinition } from '../../../src/model/server/group.ts'
import type { LogFields } from '../../../src/std/log/log.ts'
import { HttpListener } from '../../../src/api/http/http-listener.ts'
import { buildCatalog } from '../../../src/mcp/routing/catalog.ts'
import type { Replica } from '../../../src/model/server/replica.ts'
import { asJsonText, toJsonText } from '../../../src/std/json/json-text.ts'
import type { JsonText } from '../../../src/std/json/json-text.ts'
import type { NodeId, SessionId } from '../../../src/model/ids.ts'
import { RecordedFlow } from '../calls/recorded-flow.ts'
import { countingClock } from '../../counting-clock.ts'
import { offer, replica } from '../routing/replicas.ts'
import { HandoffsInMemory, NotificationsInMemory, SessionsInMemory } from './ports-in-memory.ts'
import { realClock } from '../../../src/std/clock.ts'
import { createServer } from 'node:http'

/** A gateway behind an HTTP listener on loopback. The test controls the outcome of its calls. */
export type UnderTest = {
  readonly gateway: Gateway
  /** `http://127.0.0.1:PORT` */
  readonly origin: string
  readonly url: string
  /** Every call that the gateway made, in order. */
  readonly calls: PerformedCall[]
  /** Every call that a client resumed, in order. */
  readonly resumed: ResumedCall[]
  readonly control: { readonly session: SessionId; readonly message: ControlMessage }[]
  readonly sessions: SessionsInMemory
  readonly inbox: NotificationsInMemory
  readonly logged: { readonly level: string; readonly event: string; readonly fields: LogFields | undefined }[]
  readonly timers: ReadonlySet<object>
  readonly catalogListeners: ReadonlySet<() => void>
  readonly show: (replicas: readonly Replica[], groups?: ReadonlyMap<string, GroupDefinition>) => void
  /** Sets what the node accepts from now on. */
  readonly setAccepts: (what: Accepts) => void
}

export type PerformedCall = {
  readonly call: Call
  readonly caller: Caller
  readonly flow: RecordedFlow
  /** The call's cancellation signal. */
  readonly signal: AbortSignal
  /** Emits the call's next event. */
  readonly onEvent: (message: string) => void
  readonly notify: (inbox: { readonly method: string; readonly params: JsonText }) => void
  readonly end: (outcome: Outcome) => void
}

export type ResumedCall = Omit<PerformedCall, 'call'> & { readonly node: NodeId; readonly ref: CallRef }

export const filesReplica = replica({
  server: 'files',
  node: 'n1',
  offer: offer({
    initialize: '{"capabilities":{"tools":{},"resources":{}},"instructions":"Only the sandbox."}',
    tools:
      '[{"name":"read","inputSchema":{"type":"object"},"_meta":{"n":12345678901234567890}},{"name":"wait","inputSchema":{"type":"object"}}]',
    resources: '[{"uri":"file:///a","name":"a"}]',
    resourceTemplates: '[{"uriTemplate":"file:///deep/{name}","name":"deep"}]',
  }),
})
export const sqlReplica = replica({
  server: 'sql',
  node: 'n2',
  offer: offer({
    initialize: '{"capabilities":{"tools":{},"prompts":{}}}',
    tools: '[{"name":"query","inputSchema":{"type":"object"}}]',
    prompts: '[{"name":"explain"}]',
  }),
})

type Performer = (performed: PerformedCall) => void

/** Ends a call immediately with its params as structured content. */
export const echo: Performer = ({ call, end }) =>
  end({ kind: 'result', result: asJsonText(`{"content":[],"structuredContent":${call.params}}`) })

export type GatewayUnderTestOptions = {
  readonly limits?: Partial<GatewayLimits>
  readonly perform?: Performer
  readonly resume?: (resumed: ResumedCall) => void
  /** Calls do not end when they are cancelled. */
  readonly ignoresCancellation?: true
  readonly replicas?: readonly Replica[]
  /** Pass another gateway's sessions to act as a second node of its cluster. */
  readonly sessions?: SessionsInMemory
  readonly inbox?: NotificationsInMemory
  readonly notifications?: NotificationSource
  readonly handoffs?: Handoffs
  readonly during?: GatewayOptions['during']
  readonly node?: string
}

const allowedOrigins = ['https://console.example']

/** The node that executes all calls, unless a test says otherwise. */
export const executingNode = 'n2' as NodeId

export async function startGateway(options: GatewayUnderTestOptions = {}): Promise<UnderTest> {
  const calls: PerformedCall[] = []
  const logged: { level: string; event: string; fields: LogFields | undefined }[] = []
  const write = (level: string) => (event: string, fields?: LogFields) => void logged.push({ level, event, fields })
  const log = {
    debug: write('debug'),
    info: write('info'),
    warn: write('warn'),
    error: write('error'),
    child: () => log,
  }
  const taken: { now: Accepts } = { now: 'everything' }
  const timers = new Set<object>()
  const catalogListeners = new Set<() => void>()
  let catalog = buildCatalog(options.replicas ?? [filesReplica, sqlReplica])

  const sessions = options.sessions ?? new SessionsInMemory()
  const inbox = options.inbox ?? new NotificationsInMemory()
  const resumed: ResumedCall[] = []
  const control: { session: SessionId; message: ControlMessage }[] = []

  const begin = (caller: Caller, seq: number): { outcome: Promise<Outcome>; made: Omit<PerformedCall, 'call'> } => {
    const ended = Promise.withResolvers<Outcome>()
    let last = seq
    const flow = new RecordedFlow()
    const onEvent = (message: string): void => caller.onEvent({ seq: (last += 1), message: asJsonText(message) }, flow)
    const made = {
      caller,
      flow,
      signal: caller.cancelled,
      onEvent,
      notify: ({ method, params }: { readonly method: string; readonly params: JsonText }) =>
        onEvent(`{"jsonrpc":"2.0","method":"${method}","params":${params}}`),
      end: (outcome: Outcome) => ended.resolve(outcome),
    }
    const endAs = (kind: 'cancelled' | 'left') => () => ended.resolve({ kind })
    if (!options.ignoresCancellation) caller.cancelled.addEventListener('abort', endAs('cancelled'), { once: true })
    if (caller.left?.aborted === true) endAs('left')()
    else caller.left?.addEventListener('abort', endAs('left'), { once: true })
    return { outcome: ended.promise, made }
  }
  const call = (given: Call, caller: Caller): Promise<Outcome> => {
    caller.routed?.(executingNode)
    const { outcome, made } = begin(caller, 0)
    const performed = { call: given, ...made }
    calls.push(performed)
    options.perform?.(performed)
    return outcome
  }
  const resume = (node: NodeId, ref: CallRef, caller: Caller): Promise<Outcome> => {
    const { outcome, made } = begin(caller, ref.after)
    const again = { node, ref, ...made }
    resumed.push(again)
    options.resume?.(again)
    return outcome
  }
  const gateway = makeGateway(
    {
      node: (options.node ?? 'n1') as NodeId,
      sessions,
      notifications: options.notifications ?? inbox,
      during: options.during ?? ((work) => work()),
      handoffs: options.handoffs ?? new HandoffsInMemory('n1' as NodeId, new Map()),
      control: { sendControl: (session, message) => void control.push({ session, message }) },
      resume,
      catalog: () => catalog,
      onCatalogChanged(listener) {
        catalogListeners.add(listener)
        return () => catalogListeners.delete(listener)
      },
      groups: groupServices(),
      revision: () => sessions.revision,
      calls: { call },
      nextCallId: makeCallIds((options.node ?? 'n1') as NodeId, 1),
      accepts: () => taken.now,
      version: '0.0.1',
      allowedOrigins,
      clock: countingClock(timers),
      log,
    },
    options.limits,
  )
  const health = { path: '/healthz', status: 200, message: 'ok' }
  const listener = new HttpListener({
    allowedHosts: ['mcp.example'],
    allowedOrigins,
    health,
    createServer,
    clock: realClock,
    log,
  })
  listener.serve((req, res) => gateway.handle(req, res, options.contextOf?.(req)))
  const origin = `http://${await listener.open({ host: '127.0.0.1', port: 0 }, null)}`
  onTestFinished(async () => {
    await gateway.stop()
    await listener.close(0)
  })
  return {
    gateway,
    origin,
    url: `${origin}/mcp`,
    calls,
    resumed,
    control,
    sessions,
    inbox,
    logged,
    timers,
    catalogListeners,
    setAccepts(what) {
      taken.now = what
    },
    show(replicas, groups) {
      catalog = buildCatalog(replicas, 'always', groups)
      sessions.revision += 1
      for (const listener of catalogListeners) listener()
    },
  }
}

/** A session without an SDK, so that the test controls every byte. */
export type RawSession = {
  readonly id: string
  /** POSTs the text unchanged. */
  post(body: string, options?: { headers?: Record<string, string>; signal?: AbortSignal }): Promise<Response>
  listen(options?: { signal?: AbortSignal; from?: string }): Promise<Response>
}

export const mcpHeaders = { 'Content-Type': 'application/json', Accept: 'application/json, text/event-stream' }

export function initializeText(protocolVersion = '2025-11-25'): string {
  return toJsonText({
    jsonrpc: '2.0',
    id: 0,
    method: 'initialize',
    params: { protocolVersion, capabilities: {}, clientInfo: { name: 'test', version: '1' } },
  })
}

export async function openSession(url: string, protocolVersion = '2025-11-25'): Promise<RawSession> {
  const opened = await fetch(url, { method: 'POST', headers: mcpHeaders, body: initializeText(protocolVersion) })
  await opened.text()
  return sessionAt(url, opened.headers.get('mcp-session-id') ?? '')
}

/** Uses an existing session, possibly through another node. */
export function sessionAt(url: string, id: string): RawSession {
  return {
    id,
    post: (body, { headers = {}, signal } = {}) =>
      fetch(url, {
        method: 'POST',
        headers: { ...mcpHeaders, 'Mcp-Session-Id': id, ...headers },
        body,
        ...(signal === undefined ? {} : { signal }),
      }),
    listen: ({ signal, from } = {}) =>
      fetch(url, {
        headers: {
          Accept: 'text/event-stream',
          'Mcp-Session-Id': id,
          ...(from === undefined ? {} : { 'Last-Event-ID': from }),
        },
        ...(signal === undefined ? {} : { signal }),
      }),
  }
}

/** The text of a `tools/call`. `id` and `args` are JSON text, so that tests choose their bytes. */
export function toolCall(options: { id: string; tool: string; args?: string; meta?: string }): string {
  const meta = options.meta === undefined ? '' : `,"_meta":${options.meta}`
  return `{"jsonrpc":"2.0","id":${options.id},"method":"tools/call","params":{"name":"${options.tool}","arguments":${options.args ?? '{}'}${meta}}}`
}

export function request(id: string, method: string, params = '{}'): string {
  return `{"jsonrpc":"2.0","id":${id},"method":"${method}","params":${params}}`
}

/** The messages in the text of an event stream. */
export function eventsOf(text: string): unknown[] {
  return idEventsOf(text).flatMap(({ message }) => (message === undefined ? [] : [message]))
}

/** The events with their ids. `message` is undefined for an event without one. */
export function idEventsOf(text: string): { id: string | undefined; message: unknown }[] {
  const events: { id: string | undefined; message: unknown }[] = []
  const parser = createParser({
    onEvent({ event, id, data }) {
      const isMessage = data !== '' && (event ?? 'message') === 'message'
      events.push({ id, message: isMessage ? JSON.parse(data) : undefined })
    },
  })
  parser.feed(text)
  return events
}

/** An event stream that is read incrementally. */
export class OpenStream {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>
  text = ''

  constructor(response: Response) {
    if (response.body === null) throw new Error('the response has no body')
    this.#reader = response.body.getReader()
  }

  /** Reads until the condition holds or the stream ends. */
  async until(condition: (text: string) => boolean): Promise<string> {
    const decoder = new TextDecoder()
    while (!condition(this.text)) {
      const { done, value } = await this.#reader.read()
      if (done) break
      this.text += decoder.decode(value, { stream: true })
    }
    return this.text
  }

  get events(): { id: string | undefined; message: unknown }[] {
    return idEventsOf(this.text)
  }

  cancel(): Promise<void> {
    return this.#reader.cancel()
  }
}
