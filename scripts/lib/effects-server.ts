/**
 * A stdio MCP server for workflow tests and benchmarks: `effects-server.ts [FOLDER]`. Its tools `act` and `prepare`
 * return their arguments. With a folder, every call appends a `start` and an `end` line to FOLDER/effects, which
 * replicas share.
 */
import { appendFileSync, existsSync } from 'node:fs'
import path from 'node:path'
import { onLines } from './lines.ts'
import { setTimeout as sleep } from 'node:timers/promises'

export type Effect = { event: 'start' | 'end' | 'cancelled'; key: string }

type Arguments = {
  /** Names a call that has no idempotency key. */
  key?: string
  sleepMs?: number
  /** Waits until a file of this name exists in the folder. */
  gate?: string
  /** Adds `ready` to the output: whether a file of this name exists. */
  probe?: string
  fail?: boolean
  /** Adds this much `data` to the output. */
  bytes?: number
}
type Params = { arguments?: Arguments; requestId?: unknown; _meta?: Record<string, string> }

const [folder] = process.argv.slice(2)
const cancelled = new Set<unknown>()
const exists = (name: string): boolean => existsSync(path.join(folder ?? '', name))

async function act(id: unknown, { arguments: given = {}, _meta: meta }: Params): Promise<object> {
  const record = (event: Effect['event']): void => {
    if (folder !== undefined)
      appendFileSync(
        path.join(folder, 'effects'),
        `${JSON.stringify({ event, key: meta?.['quorate/idempotencyKey'] ?? given.key })}\n`,
      )
  }
  record('start')
  if (given.sleepMs) await sleep(given.sleepMs)
  while (given.gate !== undefined && !exists(given.gate) && !cancelled.has(id)) await sleep(20)
  record(cancelled.delete(id) ? 'cancelled' : 'end')
  if (given.fail === true) return { isError: true, content: [{ type: 'text', text: 'failed on request' }] }
  const output = { data: given.bytes && 'x'.repeat(given.bytes), ready: given.probe && exists(given.probe), ...given }
  return { content: [{ type: 'text', text: JSON.stringify(output) }] }
}

const fixedResults: Record<string, object> = {
  initialize: {
    protocolVersion: '2025-11-25',
    capabilities: { tools: {} },
    serverInfo: { name: 'effects', version: '1.0.0' },
  },
  ping: {},
  'tools/list': { tools: ['act', 'prepare'].map((name) => ({ name, inputSchema: { type: 'object' } })) },
}

process.stdin.on('end', () => process.exit())
onLines(process.stdin, (line) => {
  const { id, method, params = {} } = JSON.parse(line) as { id?: unknown; method: string; params?: Params }
  const respond = (body: object): void =>
    void process.stdout.write(`${JSON.stringify({ jsonrpc: '2.0', id, ...body })}\n`)
  if (method === 'notifications/cancelled') cancelled.add(params.requestId)
  else if (method === 'tools/call') void act(id, params).then((result) => respond({ result }))
  else if (method in fixedResults) respond({ result: fixedResults[method] })
  else if (id !== undefined) respond({ error: { code: -32601, message: 'Method not found' } })
})
