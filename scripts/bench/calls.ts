/**
 * Measures the cost of a tool call: directly to a small raw server, through a bare relay, through the server's node,
 * and forwarded through another node. It does the same for two stdio servers, one raw and one on the official SDK.
 *
 * For stdio, "direct" means one process per session, as users run it. Another path shares one pipe among all sessions,
 * which shows what a gateway saves; no HTTP front comes near it. The paths take turns in each round, so that a slow
 * minute affects them all. Results are medians over the rounds, with ratios to direct and to the relay. A `stateless`
 * path makes the same calls with MCP 2026-07-28, and has a ratio to sessions.
 *
 * - `--warmup SECONDS` is the load on each path before the rounds, which would otherwise measure the JIT compiler.
 * - `--released` also runs each path through the last release (lib/released-build.ts) and reports the ratio.
 * - `--gateways` compares the paths to the HTTP server with other projects' gateways (lib/gateways.ts).
 * - `--large` measures results of 1 and 10 MB: CPU against the bare relay, and a node's longest stall. It takes
 *   `--released`.
 */
import { parseArgs } from 'node:util'
import { measure, pathNamed, startBed, type CallPath, type CallsBed } from './lib/calls-bed.ts'
import { comparePaths, type PathSummary } from './lib/calls-comparison.ts'
import { startGateways } from './lib/gateways.ts'
import { releasedBuild } from '../lib/released-build.ts'
import { printTable } from '../lib/table.ts'
import { measureLarge } from './lib/calls-large.ts'

const callsMax = 1_000_000
const warmupMs = 500
/** The limit on per-session processes in the direct stdio path. Each has to compile its own code. */
const processesMax = 64
const processWarmupMs = 5000

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '3' },
    warmup: { type: 'string', default: '15' },
    sessions: { type: 'string', default: '1,16,64,256' },
    paths: { type: 'string', default: '' },
    bytes: { type: 'string', default: '100' },
    nodes: { type: 'string', default: '3' },
    released: { type: 'boolean', default: false },
    gateways: { type: 'boolean', default: false },
    large: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
  },
})
const rounds = atLeastOne('rounds', values.rounds)
const seconds = atLeastOne('seconds', values.seconds)
const bytes = atLeastOne('bytes', values.bytes)
const nodes = atLeastOne('nodes', values.nodes)
const sessionCounts = values.sessions.split(',').map((text) => atLeastOne('sessions', text))

async function main(): Promise<void> {
  const releasedCli = values.released ? (await releasedBuild()).cli : undefined
  if (values.large) return measureLarge({ nodes, rounds, json: values.json, releasedCli })
  const bed = await startBed({ nodes })
  const others: { stop(): unknown }[] = []
  try {
    const names = values.paths || (values.gateways ? 'direct,bare relay,one node,two nodes' : '')
    const wanted = names === '' ? bed.paths : names.split(',').map((name) => pathNamed(bed, name.trim()))
    const released = releasedCli === undefined ? undefined : await startBed({ nodes, cli: releasedCli })
    if (released !== undefined) others.push(released)
    const gateways = values.gateways ? await startGateways(pathNamed(bed, 'direct').target as string) : []
    others.push(...gateways)
    await measureAll([...wanted.flatMap((path) => withReleased(path, released)), ...gateways.map(({ path }) => path)])
  } finally {
    await Promise.all([bed, ...others].map(async (each) => each.stop()))
  }
}

/** Pairs a path through nodes that has sessions with the same path through the released build. */
function withReleased(path: CallPath, released: CallsBed | undefined): CallPath[] {
  const isThroughNodes = path.between.some(({ name }) => name === 'n1')
  if (released === undefined || !isThroughNodes || path.withSessions !== undefined) return [path]
  return [path, { ...pathNamed(released, path.name), name: `${path.name} (released)` }]
}

async function measureAll(paths: readonly CallPath[]): Promise<void> {
  for (const path of paths.filter((each) => !hasProcesses(each))) {
    console.error(`${path.name} warms up`)
    await measure(path, {
      bytes,
      sessions: 64,
      warmupMs,
      measureMs: atLeastOne('warmup', values.warmup) * 1000,
      callsMax,
    })
  }
  const summaries: PathSummary[] = []
  for (const sessions of sessionCounts) {
    const able = paths.filter((path) => !hasProcesses(path) || sessions <= processesMax)
    const load = { bytes, sessions, measureMs: seconds * 1000, callsMax }
    const measured = await comparePaths(able, rounds, (path) => ({
      ...load,
      warmupMs: hasProcesses(path) ? processWarmupMs : warmupMs,
    }))
    summaries.push(...measured)
  }
  if (values.json) console.log(JSON.stringify({ rounds, seconds, bytes, nodes, summaries }, null, 2))
  else print(paths, summaries)
}

function hasProcesses({ target }: CallPath): boolean {
  return typeof target !== 'string' && target.processes === 'each'
}

function print(paths: readonly CallPath[], summaries: readonly PathSummary[]): void {
  const head = [
    'path',
    'sessions',
    'calls/s',
    'x direct',
    'x relay',
    'x one node',
    'x session',
    'x released',
    'p50 ms',
    'p99 ms',
    'CPU us/call',
    'of which',
  ]
  const rows = summaries.map((summary) => {
    const path = paths.find(({ name }) => name === summary.path)
    const times = (base: string | undefined): string => {
      const other = summaries.find(({ path, sessions }) => path === base && sessions === summary.sessions)
      return other === undefined ? '-' : (summary.callsPerSecond / other.callsPerSecond).toFixed(2)
    }
    const cpu = Object.entries(summary.cpuUs)
    return [
      summary.path,
      String(summary.sessions),
      summary.callsPerSecond.toFixed(0),
      times(path?.direct),
      times(path?.relay),
      times(path?.direct.replace('direct', 'one node')),
      times(path?.withSessions),
      times(`${path?.withSessions ?? summary.path} (released)`),
      summary.p50Ms.toFixed(2),
      summary.p99Ms.toFixed(2),
      cpu.length === 0 ? '-' : cpu.reduce((sum, [, us]) => sum + us, 0).toFixed(0),
      cpu.map(([name, us]) => `${name} ${us.toFixed(0)}`).join(', '),
    ]
  })
  printTable(head, rows)
  console.log(
    `medians of ${rounds} rounds of ${seconds} s, ${bytes} bytes a call, one call of a session at a time, ${nodes} nodes; CPU of what stands between client and server, heartbeats included`,
  )
  const failed = summaries.reduce((sum, summary) => sum + summary.failed, 0)
  if (failed > 0) console.log(`${failed} calls failed`)
}

function atLeastOne(name: string, text: string): number {
  const value = Number(text)
  const isValid = Number.isInteger(value) && value >= 1 && value <= 100_000_000
  if (!isValid) {
    console.error(`--${name} takes whole numbers from 1, not "${text}"`)
    process.exit(2)
  }
  return value
}

await main()
