/**
 * Compares one echo tool over HTTP on fastmcp and on our `FastMCP` class, standalone and mounted on a node. The systems
 * take turns in each round. It first measures what a stdio server costs to start. fastmcp is installed into a temporary
 * folder, so the run needs access to an npm registry, unless `--installed` names a folder that has it.
 *
 * `npm run bench -- library [--seconds 2] [--rounds 3] [--sessions 1,32] [--installed FOLDER]`
 */
import { execFileSync, type ChildProcess } from 'node:child_process'
import { on, once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { forkScript, forkServer } from '../lib/child-script.ts'
import { freePorts } from '../lib/free-ports.ts'
import type { LoadMessage, LoadPlan, LoadResult } from '../lib/load.ts'
import { median, printTable } from '../lib/table.ts'

const fastmcp = 'fastmcp@4.20.16'
const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '2' },
    rounds: { type: 'string', default: '3' },
    installed: { type: 'string' },
    sessions: { type: 'string', default: '1,32' },
  },
})
const measureMs = Number(values.seconds) * 1000
const ports = await freePorts(3)
const systems = [
  { kind: 'fastmcp', label: fastmcp, tool: 'echo', port: ports[0] },
  { kind: 'standalone', label: 'quorate FastMCP, standalone', tool: 'echo', port: ports[1] },
  { kind: 'node', label: 'quorate FastMCP, on a node', tool: 'bench__echo', port: ports[2] },
]

async function measure({ label, tool, port }: (typeof systems)[number], sessions: number): Promise<LoadResult> {
  const load = forkScript('load')
  const target = `http://127.0.0.1:${port}/mcp`
  load.send({
    target,
    tool,
    sessions,
    bytes: 100,
    warmupMs: measureMs / 2,
    measureMs,
    callsMax: 1e9,
  } satisfies LoadPlan)
  for await (const [message] of on(load, 'message', { close: ['disconnect'] }) as AsyncIterable<[LoadMessage]>) {
    if (message.kind === 'measuring') continue
    if (message.kind === 'measured' && message.result.failed === 0) return message.result
    throw new Error(`${label}: ${message.kind === 'failed' ? message.reason : message.result.failure}`)
  }
  throw new Error('the load generator ended without a result')
}

async function compare(sessions: number): Promise<string[][]> {
  const runs = systems.map((system) => ({ system, results: [] as LoadResult[] }))
  for (let round = 0; round < Number(values.rounds); round += 1)
    for (const { system, results } of runs) results.push(await measure(system, sessions))
  const rateOf = (results: LoadResult[] = []): number => median(results.map(({ calls, seconds }) => calls / seconds))
  return runs.map(({ system, results }) => [
    system.label,
    String(sessions),
    rateOf(results).toFixed(0),
    median(results.map(({ p50Ms }) => p50Ms)).toFixed(2),
    median(results.map(({ p99Ms }) => p99Ms)).toFixed(2),
    `${(rateOf(results) / rateOf(runs[0]?.results)).toFixed(2)}x`,
  ])
}

/** The CPU time and memory of a process that has loaded a package and zod, and has started a server on stdio. */
function startCost(cwd: string, library?: string): { cpuMs: number; rssMiB: number } {
  const server = `const { FastMCP } = await import('${library}'); const { z } = await import('zod')
    const server = new FastMCP({ name: 'bench', version: '1.0.0' })
    server.addTool({ name: 'echo', parameters: z.object({ text: z.string() }), execute: async ({ text }) => text })
    void server.start({ transportType: 'stdio' }); await new Promise((resolve) => setImmediate(resolve))`
  const report = `const { user, system } = process.cpuUsage()
    console.log(JSON.stringify({ cpuMs: (user + system) / 1000, rssMiB: process.memoryUsage.rss() / 2 ** 20 })); process.exit()`
  const args = ['--input-type=module', '-e', `${library ? server : ''}\n${report}`]
  return JSON.parse(execFileSync(process.execPath, args, { cwd, encoding: 'utf8' }))
}

function compareStarts(installed: string): string[][] {
  const root = path.resolve(import.meta.dirname, '../..')
  const [bare, theirs, ours] = [[root], [installed, 'fastmcp'], [root, 'quorate/fastmcp']].map(([cwd, library]) => {
    const runs = Array.from({ length: Number(values.rounds) }, () => startCost(cwd, library))
    return {
      label: library ?? 'node',
      cpuMs: median(runs.map((run) => run.cpuMs)),
      rssMiB: median(runs.map((run) => run.rssMiB)),
    }
  })
  return [bare, theirs, ours].map((each) => [
    each.label,
    ...(['cpuMs', 'rssMiB'] as const).flatMap((key) => [
      each[key].toFixed(0),
      ((each[key] - bare[key]) / (theirs[key] - bare[key])).toFixed(2),
    ]),
  ])
}

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-bench-'))
const servers: ChildProcess[] = []
try {
  const { installed = dir } = values
  if (installed === dir)
    execFileSync('npm', [
      'install',
      '--prefix',
      dir,
      '--ignore-scripts',
      '--no-audit',
      '--prefer-offline',
      '--loglevel=error',
      fastmcp,
    ])
  printTable(['start', 'CPU ms', 'of fastmcp', 'RSS MiB', 'of fastmcp'], compareStarts(installed))
  for (const { kind, port } of systems)
    servers.push(await forkServer('bench/library-server', kind, String(port), kind === 'fastmcp' ? installed : dir))
  const rows: string[][] = []
  for (const sessions of values.sessions.split(',')) rows.push(...(await compare(Number(sessions))))
  printTable(['system', 'sessions', 'calls/s', 'p50 ms', 'p99 ms', 'vs fastmcp'], rows)
  console.log(`load average: ${loadavg()[0].toFixed(1)}`)
} finally {
  await Promise.all(servers.filter((server) => server.kill()).map((server) => once(server, 'exit')))
  rmSync(dir, { recursive: true, force: true })
}
