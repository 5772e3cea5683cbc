/**
 * A load process that sends calls at a fixed rate, whether or not they are answered. A call that finds no idle
 * connection opens one. It writes to sockets directly, because it must be several times as fast as a node.
 */
import { connect, type Socket } from 'node:net'
import { quantile } from '../../lib/table.ts'

export type OpenLoadPlan = {
  readonly url: string
  readonly key: string
  readonly tool: string
  readonly bytes: number
  /** Calls per second. Null: `connections` callers each send the next call when they have an answer. */
  readonly rate: number | null
  readonly connections: number
  readonly seconds: number
  /** Every call opens a connection of its own. */
  readonly reconnects?: boolean
}

/** `unsent` calls found all `connections` busy. `unanswered` ones had no answer within 5 s. */
export type OpenLoadResult = Record<
  'served' | 'refused' | 'failed' | 'unanswered' | 'unsent' | 'slowestMs' | 'medianMs' | 'p99Ms',
  number
>

const answerMs = 5000

function requestOf({ url, key, tool, bytes }: OpenLoadPlan): Buffer {
  const prefix = 'io.modelcontextprotocol'
  const _meta = { [`${prefix}/protocolVersion`]: '2026-07-28', [`${prefix}/clientCapabilities`]: {} }
  const params = { name: tool, arguments: { text: 'x'.repeat(bytes) }, _meta }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params })
  const head = [
    'POST /mcp HTTP/1.1',
    `host: ${new URL(url).host}`,
    `authorization: Bearer ${key}`,
    'content-type: application/json',
    'accept: application/json, text/event-stream',
    'mcp-protocol-version: 2026-07-28',
    'mcp-method: tools/call',
    `mcp-name: ${tool}`,
    `content-length: ${body.length}`,
  ]
  return Buffer.from(`${head.join('\r\n')}\r\n\r\n${body}`)
}

function isWhole(response: string): boolean {
  const headEnd = response.indexOf('\r\n\r\n')
  const length = /content-length: (\d+)/i.exec(response.slice(0, headEnd))?.[1]
  return length === undefined ? response.endsWith('\r\n0\r\n\r\n') : response.length >= headEnd + 4 + Number(length)
}

async function play(plan: OpenLoadPlan): Promise<OpenLoadResult> {
  const { hostname, port } = new URL(plan.url)
  const request = requestOf(plan)
  const result = { served: 0, refused: 0, failed: 0, unanswered: 0, unsent: 0, slowestMs: 0 }
  const durations: number[] = []
  const idle: Socket[] = []
  const sentAt = new Map<Socket, number>()
  const startedAt = performance.now()
  const endsAt = startedAt + 1000 * plan.seconds
  const end = (socket: Socket, outcome: 'served' | 'refused' | 'failed'): void => {
    const at = sentAt.get(socket)
    if (at === undefined) return
    sentAt.delete(socket)
    const tookMs = performance.now() - at
    durations.push(tookMs)
    result.slowestMs = Math.max(result.slowestMs, tookMs)
    result[tookMs > answerMs ? 'unanswered' : outcome] += 1
    if (plan.reconnects === true) socket.destroy()
    else if (outcome !== 'failed') idle.push(socket)
    if (plan.rate === null && performance.now() < endsAt) send()
  }
  const open = (): Socket => {
    const socket = connect({ host: hostname, port: Number(port), noDelay: true })
    let response = ''
    socket.on('data', (data: Buffer) => {
      if (!isWhole((response += data.toString('latin1')))) return
      const isRefused = response.startsWith('HTTP/1.1 503') || response.includes('"overloaded"')
      const isServed = response.includes('"result"')
      response = ''
      end(socket, isRefused ? 'refused' : isServed ? 'served' : 'failed')
    })
    return socket.on('error', () => undefined).on('close', () => end(socket, 'failed'))
  }
  const send = (): void => {
    if (sentAt.size >= plan.connections) return void (result.unsent += 1)
    const socket = idle.pop() ?? open()
    sentAt.set(socket, performance.now())
    socket.write(request)
  }
  if (plan.rate === null) for (let count = 0; count < plan.connections; count++) send()
  for (
    let sent = 0, now = startedAt;
    now < endsAt || (sentAt.size > 0 && now < endsAt + answerMs);
    now = performance.now()
  ) {
    for (const due = ((Math.min(now, endsAt) - startedAt) * (plan.rate ?? 0)) / 1000; sent < due; sent++) send()
    await new Promise((resolve) => setTimeout(resolve, 2))
  }
  for (const at of sentAt.values()) durations.push(performance.now() - at)
  return {
    ...result,
    medianMs: quantile(durations, 0.5),
    p99Ms: quantile(durations, 0.99),
    unanswered: result.unanswered + sentAt.size,
  }
}

process.once('message', (plan: OpenLoadPlan) => {
  void play(plan).then((result) => process.send?.(result, () => process.exit(0)))
})
process.once('disconnect', () => process.exit(1))
