import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Call, Flow, Outcome } from '../../../../src/mcp/calls/call.ts'
import type { Log, LogFields } from '../../../../src/std/log/log.ts'
import { asJsonText, toJsonText, type JsonText } from '../../../../src/std/json/json-text.ts'
import { Random } from '../../../../src/std/random.ts'
import type { UpstreamLimits } from '../../../../src/mcp/upstream/limits.ts'
import type { ClientSession } from '../../../../src/mcp/upstream/server/upstream.ts'
import { defaultRoutingPolicy } from '../../../../src/model/server/routing-policy.ts'
import type { ConfiguredServer } from '../../../../src/model/server/configured-server.ts'
import { realPrograms } from '../../../../src/mcp/upstream/real-programs.ts'
import { Upstreams } from '../../../../src/mcp/upstream/upstreams.ts'
import { LocalReplicas } from '../../../../src/replica/local-replicas.ts'
import type { Gate, ReplicaStatus } from '../../../../src/replica/model.ts'
import { standalone, type ReplicaSpec } from '../../../../src/replica/spec.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../../src/model/ids.ts'
import { countingClock } from '../../../counting-clock.ts'
import { waitFor } from '../../../wait.ts'

/** Real upstreams in a temporary directory, with their notifications and statuses recorded. */
export type UnderTest = {
  readonly upstreams: LocalReplicas
  readonly connections: Upstreams
  /** What the features of a node would give to the servers that start from now on. */
  readonly providers: object
  readonly dataDir: string
  readonly log: RecordedLog
  /** Stands in for the replicated session records. */
  readonly sessions: Map<SessionId, ClientSession>
  /** Messages that servers sent to sessions outside a call. */
  readonly notified: readonly { session: SessionId; server: ServerName; message: JsonText }[]
  readonly statuses: readonly (ReplicaStatus & { server: string })[]
  /** Number of pending timers. */
  liveTimers(): number
  /** Makes the server's replica run this definition. */
  run(server: ConfiguredServer, options?: Partial<ReplicaSpec> & { gate?: Gate; idleMs?: number | null }): void
  ready(server: string): Promise<ReplicaStatus>
  call(server: string, tool: string, input?: object, options?: CallOptions): Promise<Outcome>
  stop(): Promise<void>
}

export type CallOptions = {
  readonly method?: string
  readonly params?: string
  readonly timeoutMs?: number
  readonly meta?: object
  /** Collects the messages that arrive before the outcome. */
  readonly received?: Received[]
  /** Called with the flow control handle of each message. */
  readonly flows?: (flow: Flow) => void
  readonly session?: SessionId
  /** The name of the caller's key. */
  readonly user?: string
  /** Runs the call with no caller attached. */
  readonly isLeft?: boolean
  readonly signal?: AbortSignal | undefined
}

/** A parsed server-to-client message. */
export type Received = { id?: string; method: string; params?: Record<string, unknown>; text: string }

export type RecordedLog = Log & { readonly lines: { event: string; fields: LogFields }[] }

const fixtures = path.resolve(import.meta.dirname, '../../../fixtures')

export function stdioServer(name: string, env: Record<string, string> = {}, fixture = name): ConfiguredServer {
  const args = [path.join(fixtures, `${fixture}.mjs`)]
  return {
    ...serverDefaults(name),
    link: { kind: 'stdio', command: process.execPath, args, env, cwd: null },
  }
}

export function httpServer(name: string, url: string, headers: Record<string, string> = {}): ConfiguredServer {
  return { ...serverDefaults(name), link: { kind: 'http', url, headers, transport: 'inferred' } }
}

function serverDefaults(name: string): Omit<ConfiguredServer, 'link'> {
  return {
    ...defaultRoutingPolicy,
    tools: {},
    endpoints: [],
    healthCheck: { enabled: false },
    name: name as ServerName,
    priority: 0,
    timeoutMs: 10_000,
    timeoutMaxMs: 60_000,
    startTimeoutMs: 60_000,
    messageBytesMax: 16 * 1024 * 1024,
    isolation: 'auto',
    isolatedMax: 64,
    placement: { replicas: null, exclusive: false, resources: {} },
    allow: { tools: [], resources: [], prompts: [] },
    deny: { tools: [], resources: [], prompts: [] },
    groups: [],
    whenUnavailable: 'keep',
  }
}

export async function startUpstreams(
  servers: readonly ConfiguredServer[],
  limits: Partial<UpstreamLimits> = {},
  dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-upstream-')),
): Promise<UnderTest> {
  const log = recordedLog()
  const timers = new Set<object>()
  const sessions: UnderTest['sessions'] = new Map()
  const notified: { session: SessionId; server: ServerName; message: JsonText }[] = []
  const statuses: (ReplicaStatus & { server: string })[] = []
  const ports = { node: testNode, log, clock: countingClock(timers), random: new Random(1) }
  const connections = new Upstreams({
    ...ports,
    generation: 1,
    sessions: {
      find: (id) => sessions.get(id),
      seek: (id) => Promise.resolve(sessions.get(id)),
      all: () => [...sessions].map(([id, session]) => ({ id, ...session })),
    },
    programs: realPrograms(dataDir),
    version: '1.2.3',
    limits: { restartDelayMinMs: 10, restartDelayMaxMs: 100, ...limits },
  })
  const providers = {}
  const upstreams = new LocalReplicas({
    providers: () => providers,
    ...ports,
    upstreams: connections,
    notifySession: (session, notification) => notified.push({ session, ...notification }),
    onStatus: (server, status) => statuses.push({ server, ...status }),
  })
  const run: UnderTest['run'] = (server, { gate = null, idleMs = null, ...spec } = {}) =>
    upstreams.of(server.name).command({ kind: 'run', spec: { ...standalone(server), ...spec }, gate, idleMs })
  await upstreams.start()
  for (const server of servers) run(server)
  let calls = 0
  return {
    upstreams,
    connections,
    providers,
    run,
    dataDir,
    log,
    sessions,
    notified,
    statuses,
    liveTimers: () => timers.size,
    ready: (server) =>
      waitFor(`server ${server} to be ready`, () => {
        const status = upstreams.statuses().get(server as ServerName)
        return status?.status === 'ready' ? status : undefined
      }),
    call(server, tool, input = {}, options = {}) {
      calls += 1
      const meta = options.meta === undefined ? {} : { _meta: options.meta }
      const call: Call = {
        id: `test.1.${calls}` as CallId,
        server: server as ServerName,
        method: options.method ?? 'tools/call',
        params: (options.params ?? toJsonText({ name: tool, arguments: input, ...meta })) as Call['params'],
        timeoutMs: options.timeoutMs ?? null,
        ...(options.user && { context: { principal: { id: `key:${options.user}`, roles: ['client'] } } }),
        origin:
          options.session === undefined
            ? null
            : {
                session: options.session,
                requestId: toJsonText(calls),
                isKept: false,
                isContinued: sessions.get(options.session)?.pins.has(server as ServerName) === true,
              },
      }
      return upstreams.call(
        call,
        {
          onEvent(message, flow) {
            options.received?.push(parseMessage(message))
            options.flows?.(flow)
          },
          hasCaller: options.isLeft !== true,
        },
        options.signal ?? new AbortController().signal,
      )
    },
    async stop() {
      await upstreams.stop()
      if (timers.size > 0) throw new Error(`${timers.size} timers are left after stop`)
      rmSync(dataDir, { recursive: true, force: true })
    },
  }
}

export const testNode = 'test' as NodeId

export function parseMessage(message: JsonText): Received {
  return { ...(JSON.parse(message) as Omit<Received, 'text'>), text: message }
}

/** Registers a session with the upstreams. */
export function addSession(
  { sessions }: UnderTest,
  id: string,
  session: Partial<Omit<ClientSession, 'capabilities'>> & { capabilities?: object } = {},
): SessionId {
  sessions.set(id as SessionId, {
    path: '/mcp',
    protocolVersion: '2025-06-18',
    clientInfo: asJsonText(`{"name":"client ${id}","version":"1.0"}`),
    idleMs: 60_000,
    level: null,
    subscriptions: [],
    pins: new Map(),
    ...session,
    capabilities: toJsonText(session.capabilities ?? {}),
  })
  return id as SessionId
}

/** Parses the result. Throws for any other outcome. */
export function resultOf(outcome: Outcome): {
  content: { text: string }[]
  structuredContent: Record<string, unknown>
} {
  if (outcome.kind !== 'result') throw new Error(`no result but ${outcome.kind}: ${messageOf(outcome)}`)
  return JSON.parse(outcome.result) as ReturnType<typeof resultOf>
}

export function messageOf(outcome: Outcome): string {
  if (!('error' in outcome)) return ''
  return typeof outcome.error === 'string' ? outcome.error : outcome.error.message
}

export function recordedLog(): RecordedLog {
  const lines: { event: string; fields: LogFields }[] = []
  const at = (bound: LogFields): RecordedLog => {
    const write = (event: string, fields: LogFields = {}): void => {
      lines.push({ event, fields: { ...bound, ...fields } })
    }
    return {
      lines,
      debug: write,
      info: write,
      warn: write,
      error: write,
      child: (fields) => at({ ...bound, ...fields }),
    }
  }
  return at({})
}

export { isAlive } from '../../../../scripts/lib/processes.ts'
