import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { isAlive } from '../../../scripts/lib/processes.ts'
import { probeSandbox } from '../../../src/process/sandbox/support.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { waitFor } from '../../wait.ts'
import { roomyAddresses } from '../roomy-addresses.ts'

// The launcher and its nodes as real processes.
const main = path.resolve(import.meta.dirname, '../../../dist/cli/main.js')

let folder = ''
let config = ''
/** The addresses of `config`, for a test that does not use that file. */
let listen: Record<string, string> = {}
let launched: Launched[] = []

beforeEach(async () => {
  folder = mkdtempSync(path.join(tmpdir(), 'quorate-dev-'))
  config = path.join(folder, 'base.yaml')
  const { http, peer, raft } = await roomyAddresses()
  listen = { QUORATE_LISTEN_HTTP: http, QUORATE_LISTEN_PEER: peer, QUORATE_LISTEN_RAFT: raft }
  writeFileSync(
    config,
    `cluster: { secret: a-secret-of-thirty-two-bytes-or-more }
listen: ${JSON.stringify({ http, peer, raft })}
`,
  )
})

afterEach(async () => {
  for (const it of launched) {
    it.child.kill('SIGKILL')
    for (const pid of it.pids()) if (isAlive(pid)) process.kill(pid, 'SIGKILL')
  }
  await Promise.all(launched.map((it) => it.ended))
  launched = []
  rmSync(folder, { recursive: true, force: true })
})

type Launched = {
  readonly child: ChildProcess
  readonly ended: Promise<number | null>
  stdout(): string
  stderr(): string
  /** The nodes' process ids, as printed. */
  pids(): number[]
}

function launch(options = ['--config', config], env: NodeJS.ProcessEnv = {}): Launched {
  const child = spawn(process.execPath, [main, 'dev', ...options], {
    cwd: folder,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const text = { stdout: '', stderr: '' }
  child.stdout.on('data', (part: Buffer) => (text.stdout += part.toString()))
  child.stderr.on('data', (part: Buffer) => (text.stderr += part.toString()))
  const ended = new Promise<number | null>((resolve) => child.once('close', (code) => resolve(code)))
  const pids = (): number[] => [...text.stdout.matchAll(/process (\d+)/g)].map((match) => Number(match[1]))
  const it: Launched = { child, ended, stdout: () => text.stdout, stderr: () => text.stderr, pids }
  launched.push(it)
  return it
}

async function ready(it: Launched): Promise<void> {
  await waitFor(
    'the call to try',
    () => {
      if (it.child.exitCode !== null) throw new Error(`dev ended: ${it.stderr()}`)
      return it.stdout().includes('\ntry: ')
    },
    60_000,
  )
}

const cli = (args: string[], url: string) => runAgainst(url, args)

function urls(it: Launched): string[] {
  return [...it.stdout().matchAll(/ready at (\S+)/g)].map((match) => match[1] ?? '')
}

describe('quorate dev', () => {
  it("runs a client's file with one replica of each server without a placement, reloads it, and ignores its own entry", async () => {
    const echo = { command: 'node', args: [path.resolve(import.meta.dirname, '../../fixtures/echo.mjs')] }
    const file = path.join(folder, 'mcp.json')
    const mcpServers = { first: echo, everywhere: { ...echo, placement: { replicas: null } } }
    writeFileSync(file, JSON.stringify({ mcpServers }))
    const dev = launch(['--config', 'mcp.json'], listen)
    await waitFor('the server', () => dev.stderr().includes('2 of 2 servers are ready'), 60_000)
    const run = (...args: string[]) =>
      runAgainst(`http://${listen['QUORATE_LISTEN_HTTP']}`, args, { env: { HOME: folder } })
    expect(dev.stderr()).toContain('one replica (first)')
    const { servers } = JSON.parse((await run('server', 'list', '--json')).stdout)
    expect(servers.map(({ name, replicas }) => [name, replicas.length])).toEqual([
      ['everywhere', 3],
      ['first', 1],
    ])

    writeFileSync(file, JSON.stringify({ mcpServers: { ...mcpServers, second: echo } }))
    expect((await run('client', 'install', 'cursor', '--file', file)).stderr).toContain('both have first, everywhere,')
    const { nodes } = JSON.parse((await run('config', 'reload', '--all', '--json')).stdout)
    expect(nodes).toMatchObject(['n1', 'n2', 'n3'].map((node) => ({ node, file: 'mcp.json', added: ['second'] })))

    dev.child.kill('SIGINT')
    await dev.ended
    const again = launch(['--config', 'mcp.json'], listen)
    await waitFor(
      () => again.stderr(),
      () => again.stderr().includes('3 of 3 servers are ready'),
      60_000,
    )
    expect(again.stderr()).toContain('ignoring "quorate"')
  })

  it('runs a copy of the example file in another directory', async () => {
    writeFileSync(config, readFileSync('cluster.example.yaml'))
    const dev = launch(['--config', config, '--nodes', '1'], listen)
    await waitFor(
      () => dev.stderr(),
      () => dev.stderr().includes('servers are ready'),
      60_000,
    )
    expect(dev.stderr()).toContain('3 of 3 servers are ready')
  })

  it('runs a VS Code file without a secret and reports each failed server', async () => {
    const crash = (delayMs) => ({
      command: 'node',
      args: ['-e', `setTimeout(() => { throw new Error('no database after ' + ${delayMs}) }, ${delayMs})`],
    })
    const servers = {
      'org.example/echo': {
        command: 'node',
        args: [path.resolve(import.meta.dirname, '../../fixtures/echo.mjs')],
        envFile: '${workspaceFolder}/.env',
      },
      early: crash(0),
      late: crash(6000),
      typo: { command: './missing-command' },
      nowhere: { command: 'node', placement: { where: { node: 'n9' } } },
    }
    writeFileSync(path.join(folder, '.env'), 'KEY=value-from-dotenv')
    writeFileSync(path.join(folder, 'mcp.json'), `// Project servers\n${JSON.stringify({ servers })}`)
    const dev = launch(['--config', 'mcp.json', '--nodes', '1'], listen)
    await ready(dev)
    await waitFor(
      () => `the summary in ${dev.stderr()}`,
      () => dev.stderr().includes('1 of 5 servers are ready'),
      60_000,
    )
    expect(dev.stderr()).toContain('early | Error: no database after 0')
    expect(dev.stderr()).toContain('late | Error: no database after 6000')
    expect(dev.stderr()).toContain('server "typo" failed on n1: ')
    expect(dev.stderr()).toContain('server "nowhere" has no place to run: no ready node matches')
    expect((await cli(['tool', 'list'], urls(dev)[0])).stdout).toContain('org-example-echo__echo')
    expect(readFileSync(path.join(folder, 'data/n1/node.yaml'), 'utf8')).not.toContain('value-from-dotenv')
    dev.child.kill('SIGINT')
    expect(await dev.ended).toBe(0)
  })

  it('prints usage hints, stops once on a duplicated signal, and finds its data again', async () => {
    const first = launch()
    await ready(first)
    expect(first.stdout()).toMatch(
      /^(node n\d is ready at http:\S+ {2}process \d+ {2}log data\/n\d\/node\.log\n){3}Dashboard: http:\S+\nMCP URL for a client: http:\S+\/mcp\ntry: .* tool list.*\n$/,
    )
    expect(await cli(['kv', 'put', 'greeting', '"hello"'], urls(first)[1] ?? '')).toMatchObject({ code: 0 })
    first.child.kill('SIGINT')
    first.child.kill('SIGINT')
    expect(await first.ended).toBe(0)
    expect(first.pids().filter(isAlive)).toEqual([])
    expect(first.stderr().match(/all nodes have stopped/g)).toHaveLength(1)

    const second = launch()
    await ready(second)
    expect(await cli(['kv', 'get', 'greeting'], urls(second)[2] ?? '')).toMatchObject({ code: 0, stdout: '"hello"\n' })
    second.child.kill('SIGTERM')
    expect(await second.ended).toBe(0)
    expect(readFileSync(path.join(folder, 'data/n1/node.log.1'), 'utf8').match(/has stopped/g)).toHaveLength(1)
  })

  it('keeps its address from a second cluster, outlives a killed node, and ends all when it is killed itself', async () => {
    const dev = launch()
    await ready(dev)
    expect(dev.pids()).toHaveLength(3)
    const again = launch()
    expect(await again.ended).toBe(1)
    expect(again.stderr()).toContain('address already in use: http://127.0.0.1:')

    process.kill(dev.pids()[1] ?? 0, 'SIGKILL')
    await waitFor('the message', () => dev.stderr().includes('node n2 was killed by SIGKILL; start it again with: '))
    expect(dev.child.exitCode).toBeNull()
    await waitFor('a write through another node', async () => {
      return (await cli(['kv', 'put', 'k', '1'], urls(dev)[0] ?? '')).code === 0
    })

    dev.child.kill('SIGKILL')
    await waitFor('the end of the nodes', () => !dev.pids().some(isAlive))
  })

  it('runs the servers of the example wherever it is called', async () => {
    const dev = launch(['--nodes', '1'], listen)
    await ready(dev)
    expect(dev.stdout()).toContain('tool call dice__roll')

    // Without a sandbox the command is refused, and with one its script is.
    writeFileSync(path.join(folder, 'own.js'), '')
    const { stderr } = await runAgainst(urls(dev)[0], ['server', 'add', 'own', '--', 'node', 'own.js'])
    const flags = probeSandbox().problem === null ? '--allow-path ' : '--allow-commands'
    expect(stderr).toContain(`restart the cluster with "quorate dev ${flags}`)
    expect(stderr.includes('is registered')).toBe(probeSandbox().problem === null)
  })

  it('suggests commands under the name by which it was invoked', () => {
    const words = ['quorate', 'kv', 'put', 'greeting', 'hello']
    expect(spawnSync('npx', words, { encoding: 'utf8' }).stderr).toContain(`npx quorate kv put greeting '"hello"'`)
  })

  it('shows the last log lines of a node that cannot start, stops the others and exits with 1', async () => {
    mkdirSync(path.join(folder, 'data'))
    writeFileSync(path.join(folder, 'data/dev-secret'), 'too-short', { mode: 0o600 })
    const broken = launch()
    expect(await broken.ended).toBe(1)
    expect(broken.stderr()).toMatch(/error: node n\d exited with code 2; last lines of data\/n\d\/node\.log:/)
    expect(broken.stderr()).toContain('is shorter than 32 bytes')
  })
})
