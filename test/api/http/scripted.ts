import { request } from 'node:http'
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http'
import { makeAdmin } from '../../../src/api/http/admin.ts'
import type { AdminOptions } from '../../../src/api/http/admin.ts'
import { OperationRegistry } from '../../../src/operations/registry.ts'
import { Metrics } from '../../../src/std/metrics.ts'
import { handleBackup } from '../../../src/features/cluster/backup/handlers.ts'
import { handleKv } from '../../../src/features/kv/handlers.ts'
import { DrainRequests } from '../../../src/features/cluster/drain/requests.ts'
import { handleMembership } from '../../../src/features/cluster/membership/handlers.ts'
import { handleMonitoring } from '../../../src/features/observability/status/handlers.ts'
import { handleServers } from '../../../src/features/servers/management/handlers.ts'
import { handleSessions } from '../../../src/features/clients/sessions/handlers.ts'
import { handleTools } from '../../../src/features/clients/tools/handlers.ts'
import type { KvStore } from '../../../src/features/kv/store.ts'
import type { Log, LogFields } from '../../../src/std/log/log.ts'
import { HttpListener } from '../../../src/api/http/http-listener.ts'
import { realClock } from '../../../src/std/clock.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { createServer } from 'node:http'

/**
 * The HTTP API and the real handlers on loopback, over parts that a test scripts. Using an unscripted part is a 500.
 */
export type Scripted = Record<string, unknown>

export type Running = {
  readonly port: number
  readonly operations: OperationRegistry
  readonly lines: readonly Line[]
  readonly broken: readonly Error[]
  readonly metrics: Metrics
  readonly send: (ask: Ask) => Promise<Answer>
  readonly stop: () => Promise<void>
}

export type Line = { readonly level: string; readonly event: string; readonly fields: LogFields | undefined }
export type Ask = { path: string; method?: string; headers?: OutgoingHttpHeaders; body?: string | Uint8Array }
export type Answer = { status: number; headers: IncomingHttpHeaders; text: string; json: unknown }

export async function startAdmin(
  scripted: Scripted = {},
  { health = usualHealth, clock = realClock, contextOf }: Partial<AdminOptions> = {},
): Promise<Running> {
  const lines: Line[] = []
  const broken: Error[] = []
  const metrics = new Metrics()
  const log = logInto(lines)
  const operations = operationsOver(scripted, metrics)
  const admin = makeAdmin({
    operations,
    contextOf,
    clock,
    log,
    health,
    onBroken: (error) => broken.push(error),
  })
  const origins = { allowedHosts: ['node1.example:6270'], allowedOrigins: ['https://console.example'] }
  const http = new HttpListener({ ...origins, health, createServer, clock: realClock, log })
  http.serve(admin)
  const port = Number(new URL(`http://${await http.open({ host: '127.0.0.1', port: 0 }, null)}`).port)
  return {
    port,
    operations,
    lines,
    broken,
    metrics,
    send: (ask) => send(port, ask),
    async stop() {
      await http.close(0)
    },
  }
}

const usualHealth: AdminOptions['health'] = { path: '/healthz', status: 200, message: 'ok' }

function operationsOver(scripted: Scripted, metrics: Metrics): OperationRegistry {
  const { kv, nodes, membership, tokens } = scripted
  const operations = new OperationRegistry()
  const listing = (name) => ({ entries: scripted[name]?.() ?? [] })
  const lists = ['tools', 'prompts', 'resources', 'resourceTemplates']
  handleMonitoring(operations, {
    alerts: { current: [] },
    verdict: () => ({
      summary: 'Healthy: n1 is up, and is the only node.',
      state: 'healthy',
      failureTolerance: 0,
      problems: [],
    }),
    callers: () => [],
    views: scripted,
    events: { open: scripted.events },
    scrape: () => metrics.scrape(),
  })
  handleMembership(operations, {
    views: scripted,
    nodeCommands: { ...nodes, ...membership },
    drains: new DrainRequests({
      nodeCommands: { checkDrain: (id) => id, checkLeave: (id) => id, ...nodes },
      requested: () => new Map(),
      forced: { tables: { nodes: new Map() } },
      servers: { plan: async () => ({ moves: [], unavailable: [], losesData: [] }), forgetFailures: async () => {} },
    }),
    leadership: membership,
    peers: { rpc: { handle: () => undefined } },
    directory: membership,
    changeMembers: (...change) => membership.change(...change),
    authority: { stored: undefined },
    tokens,
  })
  handleServers(
    operations,
    {
      list: scripted.servers,
      show: (name) =>
        scripted
          .servers()
          .map((it) => ({ ...it, warnings: [] }))
          .find((it) => it.name === name),
    },
    { isOperator: () => true, seesArguments: () => true },
  )
  handleTools(operations, {
    catalog: () => ({
      all: Object.fromEntries(lists.map((name) => [name, { ...listing(name), find: () => undefined }])),
    }),
    toolCalls: { call: scripted.callTool },
  })
  handleSessions(operations, { all: scripted.sessions, close: scripted.closeSession, principalOf: () => null })
  handleKv(operations, kv)
  handleBackup(operations, {
    cluster: { barrier: async () => scripted.barrier?.() },
    snapshots: { export: scripted.snapshot },
  })
  return operations
}

function logInto(lines: Line[]): Log {
  const at = (level: string) => (event: string, fields?: LogFields) => void lines.push({ level, event, fields })
  const log: Log = { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error'), child: () => log }
  return log
}

function send(port: number, { path, method = 'GET', headers = {}, body }: Ask): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const req = request({ host: '127.0.0.1', port, path, method, headers, agent: false }, (res) => {
      const chunks: Buffer[] = []
      res.on('data', (chunk: Buffer) => chunks.push(chunk))
      res.on('error', reject)
      res.on('end', () => {
        const text = Buffer.concat(chunks).toString()
        resolve({ status: res.statusCode ?? 0, headers: res.headers, text, json: parsed(text) })
      })
    })
    req.on('error', reject)
    req.end(body)
  })
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** A key-value store without a cluster. */
export function kvInMemory(): Omit<KvStore, 'watch'> & { readonly asked: unknown[] } {
  const pairs = new Map<string, { value: string; revision: number }>()
  const asked: unknown[] = []
  let revision = 0
  const check = (key: string, expect: number | null): void => {
    const found = pairs.get(key)?.revision ?? 0
    if (expect === null || expect === found) return
    throw new OperatingError('revision-mismatch', 'the revision is another', { details: { revision: found } })
  }
  return {
    asked,
    get: async (key, { consistency }) => {
      asked.push({ get: key, consistency })
      const found = pairs.get(key)
      return found && { key, value: asJsonText(found.value), revision: found.revision }
    },
    list: async (range, { consistency }) => {
      asked.push({ ...range, consistency })
      const entries = [...pairs]
        .filter(([key]) => key.startsWith(range.prefix))
        .map(([key, pair]) => ({ key, value: asJsonText(pair.value), revision: pair.revision }))
      return { entries, revision, next: null }
    },
    put: async (key, value, { expect, idempotencyKey }) => {
      if (idempotencyKey !== null) asked.push({ put: key, idempotencyKey })
      check(key, expect)
      revision += 1
      pairs.set(key, { value, revision })
      return { revision }
    },
    delete: async (key, { expect, idempotencyKey }) => {
      if (idempotencyKey !== null) asked.push({ delete: key, idempotencyKey })
      check(key, expect)
      if (!pairs.delete(key)) throw new OperatingError('not-found', 'there is no such key')
      revision += 1
      return { revision }
    },
  }
}
