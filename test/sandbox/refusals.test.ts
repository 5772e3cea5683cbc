import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { inspector } from './helpers.ts'
import { startPrivateNetwork } from './private-network.ts'

// A longer random name would be masked as a token.
const root = realpathSync(mkdtempSync(`${tmpdir()}/q-`))
const notes = `${root}/files/notes.txt`
mkdirSync(`${root}/files`)
writeFileSync(notes, 'a note')
let network: Awaited<ReturnType<typeof startPrivateNetwork>>

beforeAll(async () => {
  const config = {
    registry: { allowCommands: true, allowPaths: [`${root}/files`] },
    node: { capacity: { gpu: ['7'] } },
  }
  network = await startPrivateNetwork(root, { servers: {}, config })
})
afterAll(async () => {
  await network.stop()
  rmSync(root, { recursive: true })
})

const server = (...args: string[]) => network.cli('server', ...args)
const add = (name: string, ...flags: string[]) =>
  server('add', name, '--sandbox', ...flags, '--', inspector.command, ...inspector.args)
const tool = (name: string, tool: string, input: object) =>
  network.cli('tool', 'call', `${name}__strictly`, '--args', JSON.stringify({ tool, input }))

it('reaches the host of a URL in a new entry', async () => {
  expect(await add('db', '--env', 'URL=postgres://user:password@db.test/main')).toContain('may connect to db.test:5432')
  expect(await tool('db', 'exchange', { host: 'db.test', port: 5432 })).toContain('greeting')
  expect(await server('update', 'db', '--env', 'URL=redis://other.test:7000')).toContain(
    'may connect to other.test:7000',
  )
  expect(await tool('db', 'exchange', { host: 'other.test', port: 7000 })).toContain('greeting')
})

it('names a host from the code of a server, and allows it with the command in the error', async () => {
  await add('api')
  expect(await tool('api', 'exchange', { host: 'api.test', port: 80 })).toContain('"quorate server allow api api.test"')
  expect(await server('list')).toContain('the sandbox refused api.test')
  expect(await server('show', 'api')).toMatch(
    /health\s+degraded[^]*refused\s+the sandbox refused api.test.*1 failed call/,
  )
  // This failure is ordinary content, and does not name its host.
  expect(await tool('api', 'run', { command: ['curl', '-sS', 'https://other.test/'] })).toContain(
    'allow api other.test',
  )
  await server('allow', 'api', 'api.test')
  expect(await tool('api', 'fetch', { url: 'http://api.test/' })).toContain('hello api.test')
  expect(await server('update', 'api', '--allow-host', 'other.test')).toContain('removes api.test')
})

it('names a hidden file and its variable', async () => {
  expect(await add('files', '--env', `NOTES=${notes}`)).toContain(`hides ${notes}, which env.NOTES names`)
  expect(await server('show', 'files')).toMatch(/health\s+degraded/)
  expect(await tool('files', 'read', { path: notes })).toContain(`quorate server allow files --read ${notes}`)
  await server('allow', 'files', '--read', `${root}/files`)
  expect(await tool('files', 'read', { path: notes })).toContain('a note')
  expect(await tool('files', 'write', { path: notes })).toContain(`quorate server allow files --write ${root}/files`)
  // The answer must not show whether the node has such a file.
  expect(await tool('files', 'read', { path: '/srv/absent' })).toMatch(/hides \/srv\/absent; once it is under/)
  expect(await tool('files', 'read', { path: '/tmp/absent.txt' })).toContain("nor the caller's files")
})

it("does not advise to allow the node's loopback", async () => {
  await add('local', '--env', 'URL=redis://localhost:7000')
  const failures = [
    await tool('local', 'exchange', { host: '127.0.0.1', port: 7000 }),
    await tool('local', 'get', { url: 'http://localhost:7000/' }),
  ]
  expect(failures[0]).toContain('define the server in a configuration file with localhost:7000')
  expect(failures.join()).not.toContain('server allow')
})

it('warns of a proxy variable in the entry, and of a GPU without a device', async () => {
  const said = await add('own', '--env', 'http_proxy=http://other.test:3128', '--set', 'placement.resources.gpu=1')
  expect(said).toContain("other.test:3128, which env.http_proxy names; remove the variable to use the node's own proxy")
  expect(said).toContain('no NVIDIA device file for GPU 7')
})
