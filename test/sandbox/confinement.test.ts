import { existsSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../scripts/lib/local-cluster.ts'
import { isRunning } from '../../scripts/lib/processes.ts'
import { api, call, editConfig, hostsOf, serverWhen } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { directoryWith, inspect, inspector, inspectorFile, listen } from './helpers.ts'

const root = directoryWith({
  'notes/a.txt': 'note',
  'notes/private/b.txt': 'private',
  'shared/c.txt': 'shared',
  'work/locked/d.txt': 'locked',
  'work/server.env': 'KEY=first',
  'home/.gitconfig': '[user]\nname = Ada\n',
  'home/.config/tool/settings': 'settings',
  'home/.config/tool/token': 'token',
  'unnamed.txt': 'unnamed',
  'project/package.json': '{"type": "module"}',
  'project/.env': 'KEY=decoy',
  'project/main.js': "import './dist/inspector.mjs'",
  'project/dist/cli/main.js': "import '../inspector.mjs'",
  'project/dist/inspector.mjs': readFileSync(inspectorFile, 'utf8'),
  'deep/cluster/n1/data/decoy': 'decoy',
})
const at = (name: string) => path.join(root, name)
let cluster: LocalCluster
let node: LocalNode
let allowed: Awaited<ReturnType<typeof listen>>
let other: typeof allowed

const ask = (tool: string, input = {}) => inspect(node, tool, input)
const read = (server: string, file: string) => ask(`${server}__read`, { path: file })
const write = (server: string, file: string) => ask(`${server}__write`, { path: file })
const log = () => readFileSync(node.logFile, 'utf8')
const starts = (server: string) =>
  log().match(new RegExp(`^(?=.*sandbox-started).*"server":"${server}"`, 'gm'))?.length ?? 0

async function restarted(server: string, cause: () => unknown) {
  const before = starts(server)
  await cause()
  await waitFor(`${server} to start again`, () => starts(server) > before)
  await waitFor(`${server} to answer`, async () => (await call(node, `${server}__env`)).status === 200)
}

async function addToFile(name: string, entry: object) {
  editConfig(node, (config) => (config.mcpServers[name] = { ...inspector, ...entry }))
  expect((await api(node, 'POST /config/reload', {})).status).toBe(200)
}

const failureOf = async (name: string) =>
  (await serverWhen(node, name, (server) => server.replicas[0]?.reason?.includes('cannot be started'))).replicas[0]
    .reason

beforeAll(async () => {
  allowed = await listen()
  other = await listen()
  const servers = {
    plain: { ...inspector, sandbox: true, env: { 'odd.name': 'a $b "c"', GREETING: 'two\nlines' } },
    named: {
      ...inspector,
      envFile: at('work/server.env'),
      sandbox: {
        read: [at('notes')],
        write: [at('work'), at('new/scratch')],
        denyRead: [at('notes/private')],
        denyWrite: [at('work/locked')],
        allowHosts: [`127.0.0.1:${allowed.port}`],
      },
    },
    wide: { ...inspector, sandbox: { write: [root], allowHosts: ['127.0.0.1', 'localhost'] } },
  }
  cluster = await startLocalCluster({
    nodes: 1,
    dir: at('deep/cluster'),
    servers,
    env: { NODE_ONLY_TOKEN: 'of-the-node', HOME: at('home') },
    config: { registry: { allowCommands: 'sandboxed', allowPaths: [at('shared'), import.meta.dirname] } },
  })
  node = cluster.node('n1')
  for (const name of Object.keys(servers)) await hostsOf(node, name)
})

afterAll(async () => {
  await cluster.stop()
  allowed.close()
  other.close()
  rmSync(root, { recursive: true })
})

describe('files', () => {
  it('hides everything that the entry does not name', async () => {
    for (const file of [path.join(node.dataDir, 'decoy'), at('deep/cluster/secret'), at('unnamed.txt'), '/etc/shadow'])
      expect(await read('plain', file), file).toBe('ENOENT')
    expect(await ask('plain__list', { path: node.dataDir })).toEqual(['sandboxes', 'steps'])
    expect(await ask('plain__list', { path: path.join(node.dataDir, 'sandboxes') })).toEqual(['plain'])
  })

  it('fails a write that would be lost', async () => {
    for (const file of ['/usr/quorate-test', '/quorate-test', '/dev/quorate-test'])
      expect(await write('plain', file), file).toBe('EROFS')
    expect(await write('wide', path.join(node.dataDir, 'x'))).toBe('EROFS')
  })

  it('applies read, write, denyRead and denyWrite', async () => {
    expect(await read('named', at('notes/a.txt'))).toBe('note')
    expect(await write('named', at('notes/a.txt'))).toBe('EROFS')
    expect(await read('named', at('notes/private/b.txt'))).toBe('ENOENT')
    expect(await write('named', at('work/locked/d.txt'))).toBe('EROFS')
    await write('named', at('new/scratch/out.txt'))
    expect(readFileSync(at('new/scratch/out.txt'), 'utf8')).toBe('written')
  })

  it("hides the node's data, configuration and keys under a named path", async () => {
    expect(await read('wide', at('unnamed.txt'))).toBe('unnamed')
    for (const file of ['n1/data/decoy', 'n1/cluster.yaml', 'secret'])
      expect(await read('wide', at(`deep/cluster/${file}`)), file).toBe('ENOENT')
    expect(await ask('wide__rename', { from: at('deep'), to: at('moved') })).toBe('EBUSY')
  })

  it('restarts a server when a file that is hidden from it is replaced', async () => {
    expect(await read('named', at('work/server.env'))).toBe('EACCES')
    writeFileSync(at('work/next'), 'KEY=first')
    await restarted('named', () => renameSync(at('work/next'), at('work/server.env')))
    expect(await read('named', at('work/server.env'))).toBe('EACCES')
  })

  it('keeps the home and the step directories across a restart', async () => {
    const { HOME } = await ask('plain__env')
    await write('plain', `${HOME}/kept`)
    await write('plain', '/tmp/dropped')
    await write('plain', path.join(node.dataDir, 'steps/plain/out'))
    await restarted('plain', () => api(node, 'POST /servers/plain/restart', {}))
    expect(await read('plain', `${HOME}/kept`)).toBe('written')
    expect(await read('plain', '/tmp/dropped')).toBe('ENOENT')
    expect(existsSync(path.join(node.dataDir, 'steps/plain/out'))).toBe(true)
  })

  it('does not follow a link that the server left in a writable directory', async () => {
    await ask('named__link', { path: at('work/docs'), target: at('notes/private') })
    await addToFile('linked', { sandbox: { write: [at('work')], read: [at('work/docs')] } })
    expect(await failureOf('linked')).toContain('is a link out of a directory that the server can write to')
  })

  it.each([
    ['missing', 'nowhere', 'does not exist on this node'],
    ['data', 'deep/cluster/n1/data', "is part of the node's data"],
  ])('explains a %s path', async (name, file, reason) => {
    await addToFile(name, { sandbox: { read: [at(file)] } })
    expect(await failureOf(name)).toContain(`sandbox.read: "${at(file)}" ${reason}`)
  })

  it('refuses to create a directory for what looks like a file', async () => {
    await addToFile('file', { sandbox: { write: [at('work/memory.jsonl')] } })
    expect(await failureOf('file')).toContain('looks like a file; name its directory instead')
    expect(existsSync(at('work/memory.jsonl'))).toBe(false)
  })

  it('says which named files are hidden, or cannot be replaced', async () => {
    const env = { STORE: at('shared/new.db'), PRIVATE: path.join(node.dataDir, 'decoy'), SEEN: at('unnamed.txt') }
    await addToFile('hinted', {
      args: [inspectorFile, `--root=${at('notes')}`],
      env,
      sandbox: { write: [at('unnamed.txt')] },
    })
    await hostsOf(node, 'hinted')
    const { lines } = (await api(node, 'GET /servers/hinted/logs')).body
    expect(lines.map(({ text }) => text).filter((text) => text.startsWith('quorate: '))).toEqual([
      expect.stringContaining('which args names; add it to sandbox.read'),
      expect.stringContaining('where env.STORE names a file; add it to sandbox.write'),
      expect.stringContaining('can change only in place'),
    ])
    expect((await api(node, 'GET /servers/hinted')).body.warnings).toEqual([expect.stringContaining('only in place')])
  })

  it("shows paths of the node's home in the server's home, for as long as the entry names them", async () => {
    const sandbox = { read: ['~/.gitconfig', at('home/.config/tool')], denyRead: ['~/.config/tool/token'] }
    await addToFile('homely', { sandbox })
    await hostsOf(node, 'homely')
    const { HOME } = await ask('homely__env')
    expect(await ask('homely__run', { command: ['git', 'config', 'user.name'] })).toBe('Ada\n')
    expect(await read('homely', `${HOME}/.config/tool/settings`)).toBe('settings')
    expect(await read('homely', `${HOME}/.config/tool/token`)).toBe('EACCES')
    expect(await write('homely', `${HOME}/.gitconfig`)).toBe('EROFS')
    expect((await api(node, 'GET /servers/homely')).body.warnings).toEqual([])

    await addToFile('homely', { sandbox: true })
    await waitFor('the link to go', async () => (await write('homely', `${HOME}/.gitconfig`).catch(String)) === 'done')
    expect(readFileSync(at('home/.gitconfig'), 'utf8')).toContain('Ada')
  })

  it('shows a directory of the home in place of one that the server has made, and takes new files beside settings', async () => {
    await addToFile('settled', { sandbox: true })
    await hostsOf(node, 'settled')
    const { HOME } = await ask('settled__env')
    await ask('settled__run', { command: ['mkdir', '-p', `${HOME}/.config/tool/logs`] })

    await restarted('settled', () => addToFile('settled', { sandbox: { read: ['~/.config/tool'] } }))
    const settings = `${HOME}/.config/tool/settings`
    await waitFor('the settings', async () => (await read('settled', settings)) === 'settings')
    expect(await write('settled', settings)).toBe('EROFS')
    expect(await write('settled', `${HOME}/.config/tool/logs/today`)).toBe('done')

    await addToFile('settled', { sandbox: { write: ['~/.config/tool'] } })
    const moved = `${HOME}/.config/tool.own/logs/today`
    await waitFor('the move', async () => (await ask('settled__run', { command: ['ls', moved] })) === `${moved}\n`)
    await waitFor('a write to the node', async () => {
      await write('settled', `${HOME}/.config/tool/new`)
      return existsSync(at('home/.config/tool/new'))
    })
  })

  it("has the server's home in the user database, where Java looks for it", async () => {
    const command = [process.execPath, '-p', 'os.userInfo().homedir === process.env.HOME']
    expect(await ask('plain__run', { command })).toBe('true\n')
  })

  it.runIf(existsSync('/etc/chromium.d'))("runs Debian's Chromium", async () => {
    expect(await ask('plain__run', { command: ['chromium', '--version'] })).toMatch(/^Chromium \d+/m)
  })

  it('explains a mistyped command', async () => {
    await addToFile('typo', { command: 'nodee', sandbox: true })
    expect(await failureOf('typo')).toContain('command "nodee" not found in PATH')
  })
})

describe('processes', () => {
  it("gives a server its own variables and none of the node's", async () => {
    const env = await ask('plain__env')
    expect(env).toMatchObject({ 'odd.name': 'a $b "c"', GREETING: 'two\nlines' })
    expect(Object.keys(env).filter((name) => /NODE_ONLY|^QUORATE_|NODE_CHANNEL/.test(name))).toEqual([])
  })

  it('shows no other process and passes on no open file', async () => {
    expect(await ask('wide__commands')).toEqual(['bwrap', expect.any(String)])
    const files: string[] = await ask('wide__openFiles')
    expect(files.filter((file) => file.startsWith('/') && file !== '/dev/null')).toEqual([])
    expect(new Set(files.filter((file) => file.startsWith('socket:'))).size).toBe(3)
  })

  it('lets a server clean up after SIGTERM', async () => {
    await ask('named__lingerUntilTerminated', { path: at('work/farewell') })
    await restarted('named', () => api(node, 'POST /servers/named/restart', {}))
    expect(readFileSync(at('work/farewell'), 'utf8')).toBe('terminated')
  })

  it('does so too if its network has routes', async () => {
    await addToFile('routed', { sandbox: { write: [at('work')], allowHosts: ['10.77.0.1:7000'] } })
    await hostsOf(node, 'routed')
    await ask('routed__lingerUntilTerminated', { path: at('work/routed') })
    await restarted('routed', () => api(node, 'POST /servers/routed/restart', {}))
    expect(readFileSync(at('work/routed'), 'utf8')).toBe('terminated')
  })

  it('restarts a server that exceeds its memory, and says why', async () => {
    await addToFile('greedy', { sandbox: { memory: '128MiB' } })
    await hostsOf(node, 'greedy')
    await ask('greedy__allocate', { mebibytes: 16 })
    await restarted('greedy', () => call(node, 'greedy__allocate', { mebibytes: 200 }))
    expect(log()).toMatch(/upstream-.*exceeded its memory limit of 128 MiB \(sandbox.memory\)/)
    expect(await read('named', at('notes/a.txt'))).toBe('note')
  })
})

describe('network', () => {
  it('has no direct route to the machine', async () => {
    for (const port of [other.port, Number(new URL(node.url).port)])
      expect(await ask('wide__connect', { port })).toBe('ECONNREFUSED')
  })

  it('reaches an allowed host by request and by tunnel', async () => {
    expect(await ask('named__get', { url: allowed.url })).toBe('200 hello')
    expect(await ask('named__tunnel', { target: `127.0.0.1:${allowed.port}` })).toBe('200 hello')
    expect(await ask('wide__get', { url: `http://localhost:${allowed.port}/` })).toBe('200 hello')
  })

  it('refuses another host, and logs the key that would allow it', async () => {
    const hint = `add 127.0.0.1:${other.port} to sandbox.allowHosts`
    expect(await ask('named__get', { url: other.url })).toMatch(new RegExp(`^403 .*${hint}`))
    expect(await ask('plain__tunnel', { target: `127.0.0.1:${other.port}` })).toBe('403')
    expect(other.connections).toBe(0)
    await waitFor('the log line', () => new RegExp(`sandbox-host-refused.*${hint}`).test(log()))
    expect(JSON.stringify((await api(node, 'GET /servers/named/logs')).body)).toContain(hint)
  })

  it("never reaches the node's listeners, although loopback is allowed", async () => {
    const { members } = (await api(node, 'GET /status')).body
    for (const address of Object.values<string>(members[0].addresses))
      for (const target of [address, address.replace('127.0.0.1', 'localhost')]) {
        expect(await ask('wide__get', { url: `http://${target}/` })).toMatch(/^403 .*own listeners/)
        expect(await ask('wide__tunnel', { target })).toBe('403')
      }
  })

  it('answers a malformed target with 400', async () => {
    for (const url of ['/relative', `http://%zz@127.0.0.1:${allowed.port}/`])
      expect(await ask('named__get', { url })).toMatch(/^400 /)
  })

  it("shares the node's network with network: host", async () => {
    await addToFile('hosted', { sandbox: { network: 'host' } })
    await hostsOf(node, 'hosted')
    expect(await ask('hosted__connect', { port: allowed.port })).toBe('connected')
    expect(await read('hosted', path.join(node.dataDir, 'decoy'))).toBe('ENOENT')
  })
})

describe('registered entries', () => {
  const register = (name: string, entry: object) => api(node, 'POST /servers', { name, ...inspector, ...entry })

  it('confines an entry without sandbox, and stores that', async () => {
    await register('implicit', {})
    await hostsOf(node, 'implicit')
    expect((await api(node, 'GET /servers/implicit')).body.definition.sandbox).toBe(true)
    expect(await read('implicit', path.join(node.dataDir, 'decoy'))).toBe('ENOENT')
  })

  it('gives a server its volume, also as cwd, and no other directory under that name', async () => {
    await register('stateful', { volume: true, cwd: '${QUORATE_VOLUME}', env: { QUORATE_VOLUME: node.dataDir } })
    await hostsOf(node, 'stateful')
    expect(await write('stateful', 'state')).toBe('done')
    await restarted('stateful', () => api(node, 'POST /servers/stateful/restart', {}))
    const { QUORATE_VOLUME } = await ask('stateful__env')
    expect(await read('stateful', `${QUORATE_VOLUME}/state`)).toBe('written')
    expect(await read('stateful', path.join(node.dataDir, 'decoy'))).toBe('ENOENT')
    expect(await read('wide', `${QUORATE_VOLUME}/state`)).toBe('ENOENT')
  })

  it('grants a path under registry.allowPaths', async () => {
    await register('bounded', { sandbox: { read: [at('shared')] } })
    await hostsOf(node, 'bounded')
    expect(await read('bounded', at('shared/c.txt'))).toBe('shared')
  })

  it.each([
    ['a volume for each user', { volume: { home: true, per: 'principal' }, isolation: 'principal' }],
    ['no volume', { volume: false }],
  ])("names a file of the node's home that a server with %s misses in its own", async (_, keys) => {
    const name = keys.volume ? 'misses-in-volume' : 'misses-in-home'
    await register(name, { ...keys, command: 'sh', args: ['-c', 'echo "not found: $HOME/.gitconfig" >&2; exit 1'] })
    const { replicas } = await serverWhen(node, name, (server) => server.replicas[0]?.reason?.includes('exited'))
    expect(replicas[0].reason).toContain('the sandbox hides ~/.gitconfig')
    await api(node, `DELETE /servers/${name}`)
  })

  it('keeps links, cwd, scripts and variables within registry.allowPaths', async () => {
    symlinkSync(at('notes'), at('shared/link'))
    await register('by-link', { sandbox: { read: [at('shared/link')] } })
    await register('by-cwd', { cwd: at('notes') })
    await register('by-script', { args: [at('notes/a.txt')] })
    for (const name of ['by-link', 'by-cwd', 'by-script'])
      expect(await failureOf(name)).toContain('registry.allowPaths')
    await register('by-env', { env: { QUORATE_VOLUME: node.dataDir, SSL_CERT_DIR: at('notes'), HOME: at('notes') } })
    await hostsOf(node, 'by-env')
    expect(await read('by-env', path.join(node.dataDir, 'decoy'))).toBe('ENOENT')
    expect(await read('by-env', at('notes/a.txt'))).toBe('ENOENT')
  })

  it("does not reach loopback through a launcher's registry or a wildcard", async () => {
    await register('anywhere', { sandbox: { allowHosts: ['*'] } })
    await hostsOf(node, 'anywhere')
    expect(await ask('anywhere__get', { url: other.url })).toMatch(/^403 .*configuration file/)
    await register('by-registry', { command: 'npx', args: ['-y', `--registry=${other.url}`, 'some-server'] })
    await waitFor('the refusal', () => /^(?=.*by-registry).*sandbox-host-refused/m.test(log()))
    expect(other.connections).toBe(0)
  })
})

describe('a server of several files', () => {
  it("sees its package's code directory, and not the rest of the package", async () => {
    await addToFile('built', { args: [at('project/dist/cli/main.js')], sandbox: true })
    await hostsOf(node, 'built')
    expect(await read('built', at('project/.env'))).toBe('ENOENT')
    expect(await write('built', at('project/dist/new.js'))).toBe('EROFS')
  })

  it('is told how to widen the sandbox when it misses a file', async () => {
    await addToFile('flat', { args: [at('project/main.js')], sandbox: true })
    const server = await serverWhen(node, 'flat', ({ refusals, status }) => refusals.length > 0 && status === 'failed')
    expect(server.refusals).toMatchObject([
      { path: at('project/dist/inspector.mjs'), message: expect.stringContaining('add it to sandbox.read') },
    ])
    expect(server.replicas[0].reason).toMatch(/exited with code 1 in its sandbox: .*\(the sandbox hides /)
  })

  it('is not told so when it exits for a reason of its own', async () => {
    await addToFile('keyless', { args: ['-e', 'throw new Error("no key")'], sandbox: true })
    const server = await serverWhen(node, 'keyless', ({ status }) => status === 'failed')
    expect([server.replicas[0].reason, server.warnings]).toEqual([
      'server keyless exited with code 1: Error: no key',
      [],
    ])
  })
})

describe('a reload', () => {
  const isDown = async (name: string) => (await call(node, `${name}__env`)).status !== 200

  it('stops an unconfined server, even if it cannot start in its new sandbox', async () => {
    await addToFile('late', {})
    await hostsOf(node, 'late')
    expect(await read('late', at('unnamed.txt'))).toBe('unnamed')
    await addToFile('late', { sandbox: { read: [at('nowhere')] } })
    await waitFor('the unconfined server to stop', () => isDown('late'))
  })

  it('stops a registered server whose script is no longer allowed', async () => {
    await api(node, 'POST /servers', { name: 'revoked', ...inspector })
    await hostsOf(node, 'revoked')
    const restore = editConfig(node, (config) => (config.registry.allowPaths = [at('shared')]))
    onTestFinished(() => (restore(), api(node, 'POST /config/reload', {})))
    await api(node, 'POST /config/reload', {})
    await waitFor('the server to stop', () => isDown('revoked'))
  })
})

it('ends a server and its daemons when the node is killed', async () => {
  const own = await startLocalCluster({
    nodes: 1,
    servers: { wide: { ...inspector, sandbox: { write: [at('work')], allowHosts: ['127.0.0.1'] } } },
  })
  onTestFinished(() => own.stop())
  const [node] = own.nodes
  await hostsOf(node, 'wide')
  await inspect(node, 'wide__lingerUntilTerminated', { path: at('work/unused') })
  await inspect(node, 'wide__daemon')
  const children = node.children()
  expect(children.length).toBeGreaterThan(3)
  await node.kill('SIGKILL')
  const describeProcess = ({ pid }) =>
    ['wchan', 'cmdline'].map((file) => readFileSync(`/proc/${pid}/${file}`, 'utf8').slice(0, 200))
  const what = () => `the sandboxes to end: ${JSON.stringify(children.filter(isRunning).map(describeProcess))}`
  await waitFor(what, () => !children.some(isRunning))
})
