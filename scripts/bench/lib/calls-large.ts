/**
 * What a large result costs: the CPU of everything between one client and the server, against the bare relay to the
 * HTTP server, and the longest that a node on the path leaves its health check waiting. The paths take turns in each
 * round.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { request } from 'undici'
import { cpuUsOf } from '../release/threads.ts'
import { pathNamed, startBed, type CallPath, type CallsBed } from './calls-bed.ts'
import { createAgent, openSession, post, type RawSession } from '../../lib/raw-mcp.ts'
import { median, printTable } from '../../lib/table.ts'

type Options = { nodes: number; rounds: number; json: boolean; releasedCli: string | undefined }
type Way = { readonly name: string; readonly path: CallPath; readonly bed: CallsBed; readonly session: RawSession }
type Result = { readonly shape: string; readonly bytes: number }

const results = ['image', 'source', 'rows'].flatMap((shape) => [1e6, 1e7].map((bytes) => ({ shape, bytes })))
const throughNodes = ['one node', 'one node to raw stdio', 'two nodes']
const roundBytes = 30_000_000

export async function measureLarge({ nodes, rounds, json, releasedCli }: Options): Promise<void> {
  const agent = createAgent(1)
  const beds: CallsBed[] = []
  const ways: Way[] = []
  const addBed = async (names: readonly string[], suffix: string, build: { cli?: string }): Promise<void> => {
    const bed = await startBed({ nodes, ...build })
    beds.push(bed)
    for (const name of names) {
      const path = pathNamed(bed, name)
      ways.push({ name: name + suffix, path, bed, session: await openSession(path.target as string, agent) })
    }
  }
  try {
    await addBed(['bare relay', ...throughNodes], '', {})
    if (releasedCli !== undefined) await addBed(throughNodes, ' (released)', { cli: releasedCli })
    const summaries = []
    for (const result of results) {
      console.error(`${result.shape}, ${result.bytes / 1e6} MB`)
      summaries.push(...(await compare(ways, result, rounds)))
    }
    if (json) return console.log(JSON.stringify({ rounds, nodes, summaries }, null, 2))
    printTable(
      ['result', 'path', 'CPU ms/MB', 'x relay', 'longest stall ms'],
      summaries.map(({ shape, bytes, path, cpuMsPerMb, timesRelay, stallMs }) => [
        `${shape}, ${bytes / 1e6} MB`,
        path,
        cpuMsPerMb.toFixed(1),
        timesRelay.toFixed(1),
        stallMs === null ? '-' : stallMs.toFixed(0),
      ]),
    )
    console.log(`medians of ${rounds} rounds of ${roundBytes / 1e6} MB, one call at a time, ${nodes} nodes`)
  } finally {
    await agent.destroy()
    await Promise.all(beds.map((bed) => bed.stop()))
  }
}

type Summary = Result & { path: string; cpuMsPerMb: number; timesRelay: number; stallMs: number | null }

async function compare(ways: readonly Way[], result: Result, rounds: number): Promise<Summary[]> {
  const measured = ways.map((way) => ({ way, cpu: [] as number[], stalls: [] as number[] }))
  for (const way of ways) await cpuMsPerMb(way, result)
  for (let round = 0; round < rounds; round += 1)
    for (const { way, cpu, stalls } of measured) {
      cpu.push(await cpuMsPerMb(way, result))
      if (throughNodes.includes(way.path.name)) stalls.push(await longestStallMs(way, result))
    }
  const relay = median(measured[0]?.cpu ?? [])
  return measured.map(({ way, cpu, stalls }) => ({
    ...result,
    path: way.name,
    cpuMsPerMb: median(cpu),
    timesRelay: median(cpu) / relay,
    stallMs: stalls.length === 0 ? null : median(stalls),
  }))
}

async function cpuMsPerMb(way: Way, result: Result): Promise<number> {
  const usedUs = (): number => cpuUsOf(way.path.between.map((each) => each.pid()))
  const before = usedUs()
  let bytes = 0
  while (bytes < roundBytes) bytes += await fetchResult(way, result)
  return ((usedUs() - before) * 1000) / bytes
}

/** In a call of its own, because the health checks cost CPU. */
async function longestStallMs(way: Way, result: Result): Promise<number> {
  const call = { isDone: false }
  let longest = 0
  const watch = async ({ name }: CallPath['between'][number]): Promise<void> => {
    while (!call.isDone) {
      const startedAt = performance.now()
      await (await request(`${way.bed.cluster.node(name).url}/healthz`)).body.dump()
      longest = Math.max(longest, performance.now() - startedAt)
      await sleep(2)
    }
  }
  await Promise.all([...way.path.between.map(watch), fetchResult(way, result).finally(() => (call.isDone = true))])
  return longest
}

/** Returns the size of the response, which it does not decode. */
async function fetchResult({ name, path, session }: Way, result: Result): Promise<number> {
  const params = { name: path.tool, arguments: { text: '', ...result } }
  const { body } = await post(session, { jsonrpc: '2.0', id: 1, method: 'tools/call', params })
  let bytes = 0
  for await (const chunk of body as AsyncIterable<Buffer>) bytes += chunk.length
  if (bytes < result.bytes / 2) throw new Error(`${name}: a call for ${result.bytes} bytes got only ${bytes}`)
  return bytes
}
