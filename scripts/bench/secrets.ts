/**
 * What the search for a team's secrets costs: `npm run bench -- secrets`. One node runs the same command with no secret,
 * one and three, and a client calls them in turn. It prints the node's CPU time per call, and its ratio to that of the
 * server without a secret. `again` is a second such server, which shows the noise. It needs Linux.
 */
import { randomBytes } from 'node:crypto'
import { startLocalCluster } from '../lib/local-cluster.ts'
import { cpuMs } from '../lib/processes.ts'
import { waitFor } from '../../test/wait.ts'

/** Its tool returns as many bytes as it is asked for: this repository's manual, or random data in base64. */
const program = `
const fs = require('fs')
const manual = fs.readFileSync(process.argv[1], 'utf8')
const results = {}
const make = ({ bytes, kind }) => kind === 'text'
  ? { type: 'text', text: manual.repeat(Math.ceil(bytes / manual.length)).slice(0, bytes) }
  : { type: 'image', mimeType: 'image/png', data: require('crypto').randomBytes(bytes * 0.75).toString('base64') }
require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
  const { id, method, params } = JSON.parse(line)
  if (id === undefined) return
  const result = method === 'tools/call'
    ? (results[JSON.stringify(params.arguments)] ??= JSON.stringify({ content: [make(params.arguments)] }))
    : JSON.stringify(method === 'initialize'
      ? { protocolVersion: params.protocolVersion, capabilities: { tools: {} }, serverInfo: { name: 'b', version: '1' } }
      : method === 'tools/list' ? { tools: [{ name: 'get', inputSchema: { type: 'object' } }] } : {})
  process.stdout.write('{"jsonrpc":"2.0","id":' + id + ',"result":' + result + '}\\n')
})`

const secretCounts = { none: 0, again: 0, one: 1, three: 3 }
const cases = [
  { input: { bytes: 100, kind: 'text' }, calls: 100 },
  { input: { bytes: 10_000_000, kind: 'text' }, calls: 3 },
  { input: { bytes: 10_000_000, kind: 'image' }, calls: 3 },
]
const rounds = 12
const warmUpRounds = 2

const serverWith = (secrets: number) => ({
  command: process.execPath,
  args: ['-e', program, `${import.meta.dirname}/../../docs/reference/servers/sandbox.md`],
  env: Object.fromEntries(
    Array.from({ length: secrets }, (_, at) => [`API_TOKEN_${at}`, randomBytes(30).toString('base64url')]),
  ),
  isolation: 'shared' as const,
})
const servers = Object.fromEntries(Object.entries(secretCounts).map(([name, count]) => [name, serverWith(count)]))
const cluster = await startLocalCluster({ nodes: 1, servers })
try {
  const { url, pid } = cluster.node('n1')
  const call = async (server: string, input: object): Promise<boolean> => {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' } }
    const response = await fetch(`${url}/v1/tools/${server}__get/call`, {
      ...request,
      body: JSON.stringify({ arguments: input }),
    })
    await response.arrayBuffer()
    return response.ok
  }
  for (const server of Object.keys(servers))
    await waitFor(server, () => call(server, { bytes: 1, kind: 'text' }), 60_000)
  for (const { input, calls } of cases) {
    const spent = new Map<string, number>()
    for (let round = -warmUpRounds; round < rounds; round += 1)
      for (const server of round % 2 === 0 ? Object.keys(servers) : Object.keys(servers).toReversed()) {
        const before = cpuMs(pid) ?? NaN
        for (let at = 0; at < calls; at += 1)
          if (!(await call(server, input))) throw new Error(`a call of ${server} failed`)
        if (round >= 0) spent.set(server, (spent.get(server) ?? 0) + (cpuMs(pid) ?? NaN) - before)
      }
    const figures = Array.from(
      spent,
      ([server, ms]) =>
        `${server} ${(ms / rounds / calls).toFixed(2)} ms (${(ms / (spent.get('none') ?? NaN)).toFixed(2)})`,
    )
    console.log(`${input.bytes} bytes of ${input.kind}: ${figures.join(', ')}`)
  }
} finally {
  await cluster.stop()
}
