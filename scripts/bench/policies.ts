/**
 * Measures how long three policies on a large body block a node's main thread, on Linux. `policies.ts [--http] [NAME...]`
 * chooses among the bodies below. Each goes to a server without policies and to one with them, three times: over MCP, or
 * with `--http` over the HTTP API. A block is the CPU time of the main thread between two answers to `/healthz`.
 * `BENCH_CLI` names another build.
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connectClient } from '../../test/e2e/mcp-client.ts'
import { waitFor } from '../../test/wait.ts'
import { startLocalCluster, type LocalNode } from '../lib/local-cluster.ts'
import { api, waitForRun } from '../lib/workflow-api.ts'

const { values: flags, positionals: chosen } = parseArgs({
  options: { http: { type: 'boolean' } },
  allowPositionals: true,
})

/** As many parts as make up this many megabytes. */
function repeated(megabytes: number, partAt: (index: number) => string): string {
  let text = ''
  for (let index = 0; text.length < megabytes * 1e6; index += 1) text += partAt(index)
  return text
}

const typed = (type: string, text: string): object => ({ headers: { 'content-type': type }, text })
/** Every payment has an account of its own, so no two rows share a verdict. */
const payment = (id: number) => ({ id, account: `DE${1e9 + id}`, amount: (id % 9973) / 100, currency: 'EUR' })
const table = (megabytes: number): object =>
  typed(
    'text/csv',
    `id,account,amount,currency\n${repeated(megabytes, (id) => `${Object.values(payment(id)).join()}\n`)}`,
  )
const element = (id: number): string =>
  `<payment>${Object.entries(payment(id)).reduce((text, [name, value]) => `${text}<${name}>${value}</${name}>`, '')}</payment>`

const bodies: Record<string, () => object> = {
  'csv-6': () => table(6),
  'csv-3.5': () => table(3.5),
  'text-4': () => ({ text: repeated(4, (id) => `The amount of invoice ${id} is due, says the account team. `) }),
  'xml-4': () => typed('application/xml', `<payments>${repeated(4, element)}</payments>`),
  'form-4': () =>
    typed('application/x-www-form-urlencoded', `${repeated(4, (id) => `note${id}=${'text+'.repeat(10)}&`)}amount=5`),
  'json-4': () => ({ body: { amount: 5, items: Array.from({ length: 55_000 }, (_, id) => payment(id)) } }),
  'json-lines-3': () =>
    typed(
      'application/x-ndjson',
      repeated(3, (id) => `${JSON.stringify(payment(id))}\n`),
    ),
}
const policies = [
  'arguments.?body.amount.orValue(0) > 100',
  'arguments.?body.account.orValue("").startsWith("XX")',
  'arguments.?body.currency.orValue("EUR") != "EUR"',
].map((when, index) => ({ name: `p${index}`, tools: ['guarded__post'], when, deny: 'No' }))

/** A request to a node has at most 4 MiB, so a larger body comes from a run. */
function sender(node: LocalNode, server: string, body: object): () => Promise<string> {
  const given = { path: '/', ...body }
  const isLarge = JSON.stringify(given).length > 4.15e6
  async function overMcp(): Promise<void> {
    const client = await connectClient(node.mcpUrl)
    const result = await client.callTool({ name: `${server}__post`, arguments: given })
    await client.close()
    if (result['isError'] === true) throw new Error(JSON.stringify(result['content']))
  }
  const overHttp = (): Promise<unknown> => api(node, `POST /v1/tools/${server}__post/call`, { arguments: given })
  async function run(): Promise<void> {
    const { id } = await api(node, `POST /v1/workflows/${server}/runs`, { inputs: given })
    const { error } = await waitForRun(node, id, ({ finishedAt }) => finishedAt)
    if (error) throw new Error(error.message)
  }
  return () =>
    (isLarge ? run() : flags.http === true ? overHttp() : overMcp()).then(
      () => 'sent',
      (error: Error) => `refused: ${error.message.replace(/.*"message":"/, '').slice(0, 150)}`,
    )
}

async function measure({ pid, url }: LocalNode, send: () => Promise<string>): Promise<string> {
  const threadMs = (): number => Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'utf8')) / 1e6
  const [blocks, times, outcomes] = [[] as number[], [] as number[], new Set<string>()]
  for (let round = 0; round < 3; round += 1) {
    const ended = new AbortController()
    const startedAt = performance.now()
    let blockMs = 0
    async function watch(): Promise<void> {
      while (!ended.signal.aborted) {
        const before = threadMs()
        await sleep(2)
        await (await fetch(`${url}/healthz`)).text()
        blockMs = Math.max(blockMs, threadMs() - before)
      }
    }
    const [, outcome] = await Promise.all([watch(), send().finally(() => ended.abort())])
    outcomes.add(outcome)
    blocks.push(Math.round(blockMs))
    times.push(Math.round(performance.now() - startedAt))
  }
  return `longest block ${blocks.join(', ')} ms; took ${times.join(', ')} ms; ${[...outcomes].join('; ')}`
}

const upstream = createServer((request, response) => request.resume().on('end', () => response.end()))
await once(upstream.listen(0, '127.0.0.1'), 'listening')
const url = `http://127.0.0.1:${(upstream.address() as AddressInfo).port}`
const cli = process.env['BENCH_CLI']
const servers = ['open', 'guarded']
const config = { consensus: { electionTimeoutMs: 4000 }, policies }
const cluster = await startLocalCluster({ nodes: 1, config, ...(cli && { cli }) })
try {
  const node = cluster.node('n1')
  for (const name of servers) {
    await api(node, 'POST /v1/servers', { name, url, api: true })
    await waitFor(name, async () => (await api<{ status: string }>(node, `GET /v1/servers/${name}`)).status === 'ready')
    await api(node, `PUT /v1/workflows/${name}`, { steps: { send: { tool: `${name}__post`, arguments: 'inputs' } } })
  }
  for (const [name, make] of Object.entries(bodies)) {
    if (chosen.length > 0 && !chosen.includes(name)) continue
    const body = make()
    for (const server of servers) console.log(`${name}, ${server}: ${await measure(node, sender(node, server, body))}`)
  }
} finally {
  await cluster.stop()
  upstream.close().closeAllConnections()
}
