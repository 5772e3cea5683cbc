// What a node and a client command load. These tests catch a feature or a library that is loaded without need. What that
// costs users is measured by "npm run bench -- release --only start,memory".
import { execFile } from 'node:child_process'
import { cpSync, globSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { forkServer } from '../../../scripts/lib/child-script.ts'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli, repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { api } from '../../../scripts/lib/workflow-api.ts'

/** `chunks` has the first line of each chunk that was loaded from program.chunks. */
type Loaded = { files: string[]; bytes: number; chunks: number[]; builtins: string[] }

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-loading-'))
const copy = path.join(dir, 'a copy')
const nodeArgs = ['--require', path.resolve(import.meta.dirname, '../../fixtures/report-loaded.cjs')]
const env = { REPORT_LOADED_TO: dir }
const report = (thread: string): Loaded => JSON.parse(readFileSync(path.join(dir, thread), 'utf8'))
const matching = (names: string[], pattern: RegExp): string[] => names.filter((name) => pattern.test(name))
let status: Loaded, bridge: Loaded, node: Loaded, consensus: Loaded
let caches: string[][]

/** The size of the lines that the script's source map attributes to our own source, or to the code that joins its chunks. */
function ownBytesOf(script: string): number {
  const map = new SourceMap(JSON.parse(readFileSync(`${script}.map`, 'utf8')))
  const lines = readFileSync(script, 'utf8').split('\n')
  return lines
    .filter((_, line) => /^(?:\.\.\/\.\.\/src\/|chunk:)/.test(map.findEntry(line, 0).originalSource))
    .join('\n').length
}

/** Runs the commands in a fresh copy of the CLI, and returns the purposes of the code caches that exist after each. */
async function cachesAfter(...commands: string[][]): Promise<string[][]> {
  for (const name of [
    'package.json',
    'dist/cli/package.json',
    'dist/cli/main.js',
    'dist/cli/program.script',
    'dist/cli/program.chunks',
  ])
    cpSync(path.join(repositoryRoot, name), path.join(copy, name))
  const cli = path.join(copy, 'dist/cli')
  const found: string[][] = []
  for (const args of commands) {
    await promisify(execFile)(process.execPath, [path.join(cli, 'main.js'), ...args])
    found.push(readdirSync(cli).flatMap((name) => /\.(\w+)\.\d+\.cache$/.exec(name)?.[1] ?? []))
  }
  return found
}

beforeAll(async () => {
  const cluster = await startLocalCluster({ nodes: 1, nodeArgs, env })
  try {
    await api(cluster.node('n1'), 'PUT /v1/kv/first', 1)
    const args = [...nodeArgs, builtCli, 'status', '--url', cluster.node('n1').url]
    await promisify(execFile)(process.execPath, args, { env: { ...process.env, ...env } })
    status = report('main')
    const bridging = promisify(execFile)(process.execPath, args.with(3, 'stdio'), { env: { ...process.env, ...env } })
    const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 't', version: '1' } }
    bridging.child.stdin?.end(`${JSON.stringify({ jsonrpc: '2.0', id: 0, method: 'initialize', params })}\n`)
    if (!(await bridging).stdout.includes('serverInfo')) throw new Error('the bridge has not answered initialize')
    bridge = report('main')
    caches = await cachesAfter(['--version'], ['start', '--help'], ['status', '--url', cluster.node('n1').url])
  } finally {
    await cluster.stop()
  }
  ;[node, consensus] = [report('main'), report('worker')]
})
afterAll(() => rmSync(dir, { recursive: true }))

it('starts a node, and serves a write and a status, from a few files', () => {
  expect(node.files.length).toBeLessThan(10)
  // Our own source grows with each feature. A large library belongs in a module that loads on first use.
  // The exception is undici's client, of 370 kB: every command needs it, so it must be in the code cache.
  expect(node.bytes - ownBytesOf(path.join(path.dirname(builtCli), 'program.script'))).toBeLessThan(1_600_000)
  expect(node.chunks).toEqual([])
  expect(matching(consensus.files, /\.node$/)).toHaveLength(2)
  expect(consensus.files.length).toBeLessThan(10)
  expect(consensus.bytes).toBeLessThan(700_000)
})

it('leaves the features of a node that nobody uses unloaded', () => {
  expect(matching([...node.builtins, ...consensus.builtins], /undici/)).toEqual([])
  expect(matching(node.files, /vendor/)).toEqual([])
  const { sources } = JSON.parse(readFileSync(path.join(path.dirname(builtCli), 'program.script.map'), 'utf8'))
  expect(sources).toContain('../../src/node/services.ts')
  expect(matching(sources, /(?:workflow|policy)-engine\.ts|sandbox\/sandbox\.ts|api\/oauth\/endpoints/)).toEqual([])
  expect(
    matching(sources, /cli\/commands\//)
      .map((file) => path.basename(file))
      .sort(),
  ).toEqual(['cluster-views.ts', 'lost-address.ts', 'start.ts'])
})

it('runs quorate status from the script alone, without the parts of a node', () => {
  expect(status.chunks).toEqual([])
  expect(status.files.map((file) => path.basename(file))).toEqual(['program.script', 'main.js'])
  expect(matching(status.builtins, /undici/)).toEqual([])
})

it('runs the stdio bridge from a small script of its own', () => {
  expect(bridge.files.map((file) => path.basename(file))).toEqual(['stdio.script', 'main.js'])
  expect(bridge.bytes).toBeLessThan(1_000_000)
  expect(matching(bridge.builtins, /undici|child_process/)).toEqual([])
})

it('stores no compiled code after help, which would keep later runs from storing theirs', () => {
  expect(caches).toEqual([[], [], ['client']])
})

it('quotes its own path in the commands that it suggests', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ['a copy/dist/cli/main.js', 'init', '-h'], {
    cwd: dir,
  })
  expect(stdout).toContain(`node 'a copy/dist/cli/main.js' init`)
})

it('stores the compiled code of both threads once, also on a node that connects to a server as it starts', async () => {
  const root = path.join(dir, 'uncached')
  for (const name of ['package.json', 'dist'])
    cpSync(path.join(repositoryRoot, name), path.join(root, name), {
      recursive: true,
      filter: (file) => !file.endsWith('.cache'),
    })
  symlinkSync(path.join(repositoryRoot, 'node_modules'), path.join(root, 'node_modules'))
  const [port] = await freePorts(1)
  const server = await forkServer('raw-server', 'http', String(port))
  onTestFinished(() => void server.kill())
  const servers = { remote: { url: `http://127.0.0.1:${port}/mcp` } }
  const cluster = await startLocalCluster({ nodes: 1, servers, cli: path.join(root, 'dist/cli/main.js') })
  onTestFinished(async () => {
    await cluster.stop()
  })
  async function stored(): Promise<number[]> {
    await api(cluster.node('n1'), 'PUT /v1/kv/a', 1)
    await api(cluster.node('n1'), 'GET /v1/kv/a')
    await cluster.node('n1').kill('SIGTERM')
    return globSync(`${root}/dist/*/*.cache`).map((file) => statSync(file).mtimeMs)
  }

  const first = await stored()
  expect(first).toHaveLength(2)
  await cluster.node('n1').restart()
  expect(await stored()).toEqual(first)
}, 120_000)
