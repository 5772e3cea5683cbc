/** Commands that listen on a port, as registered servers with users. */
import { readFileSync } from 'node:fs'
import { afterEach, expect, it } from 'vitest'
import { send, sendUntil } from '../e2e/security/principals.ts'
import { running } from '../e2e/servers/package-bed.ts'
import { admin, killNodeOf, succeeds, useTeamCluster } from '../e2e/servers/user-volume-bed.ts'
import { directoryWith, listen } from './helpers.ts'

// A server with `listen` must get its sandbox even where the nodes require none.
useTeamCluster(true)

const upload = directoryWith({
  'main.mjs': readFileSync(new URL('../fixtures/listening.mjs', import.meta.url), 'utf8'),
})
let name = ''
let count = 0

function add(...options: string[]) {
  name = `desk${(count += 1)}`
  const command = options.includes('--') ? [] : ['--', 'node', 'main.mjs']
  return admin('server', 'add', name, '--upload', upload, ...options, ...command)
}

async function added(...options: string[]): Promise<string> {
  const { code, stderr } = await add(...options)
  expect(code, stderr).toBe(0)
  return stderr
}

const callOnce = async (code: string) =>
  (await send(running(), 'ada', `POST /tools/${name}__run/call`, { arguments: { code } })).body

async function run(code: string, who = 'ada') {
  const route = `POST /tools/${name}__run/call`
  const isAnswer = (body) => body.result !== undefined
  return (await sendUntil(running(), who, route, isAnswer, { arguments: { code } })).result.structuredContent.value
}

const logs = () => succeeds('server', 'logs', name)
const pid = 'return (globalThis.id ??= Math.random())'

afterEach(() => admin('server', 'disable', name))

it("has a port of its own, apart from the machine's", async () => {
  const other = await listen()
  await added('--stateless', '--listen', String(other.port))
  expect(await run('return process.env.PORT')).toBe(String(other.port))
  expect(other.connections).toBe(0)
  expect(await (await fetch(other.url)).text()).toBe('hello')
  other.close()
})

it("logs the command's stdout, and no refused connection", async () => {
  const said = await added('--stateless', '--listen', '8000', '-e', 'OWN_URL=http://localhost:8000/mcp')
  expect(said).not.toContain('cannot reach')
  await run('await new Promise((resolve) => setTimeout(resolve, 1500)); console.log("later")')
  await expect.poll(logs).toMatch(/ready on port 8000\n.*later/s)
  expect(await logs()).not.toContain('quorate:')
})

it("gives the entry's variables to the command alone", async () => {
  const options = '--import=data:text/javascript,console.error(process.argv[1].split(%22/%22).pop())'
  await added('--stateless', '--listen', '8000', '-e', `NODE_OPTIONS=${options}`, '-e', 'a.b=1')
  expect(await run(`return Object.keys(process.env).filter((name) => /^QUORATE_|^a\\./.test(name))`)).toEqual(['a.b'])
  await expect.poll(logs).toContain('main.mjs')
  expect(await logs()).not.toContain('adapter')
})

it.each([
  ['a port that the sandbox would forward', '8443', '--allow-host', '*.example.org:8443'],
  ['only the loopback address of IPv4', '8000', '-e', 'HOST=127.0.0.1'],
])('reaches a server on %s', async (_case, port, ...options) => {
  await added('--stateless', '--listen', port, ...options)
  expect(await run('return 1')).toBe(1)
})

it('fails only the call that gets an HTTP error, and says whether it may have run', async () => {
  await added('--stateless', '--listen', '8000')
  const before = await run(pid)
  expect((await callOnce('response.writeHead(500)')).error).toMatchObject({
    code: 'outcome-unknown',
    message: expect.stringContaining(`server ${name} answered with HTTP status 500`),
  })
  expect((await callOnce('response.writeHead(413)')).error).toMatchObject({
    code: 'server-failed',
    message: expect.stringContaining('refused with HTTP status 413'),
  })
  expect(await run(pid)).toBe(before)
})

it('reports a crash as an unknown outcome, and starts the server again', async () => {
  await added('--stateless', '--listen', '8000')
  const before = await run(pid)
  expect((await callOnce('process.exit(7)')).error).toMatchObject({ code: 'outcome-unknown' })
  expect(await run(pid)).not.toBe(before)
})

it('replaces a server that forgets its session, and lets it clean up first', async () => {
  await added('--stateless', '--listen', '8000')
  const cleanUp = `() => setTimeout(() => (console.log('cleaned up'), process.exit()), 200)`
  const before = await run(`process.on('SIGTERM', ${cleanUp}); sessions.clear(); ${pid}`)
  expect(await run(pid)).not.toBe(before)
  await expect.poll(logs).toMatch(/no longer recognizes the session.*cleaned up/s)
})

it.each([
  ['the flag is missing', [], '--listen names'],
  ['the port is wrong', ['--listen', '8000', '-e', 'PORT=3000'], 'listens on port 3000, not on 8000'],
  ['the path is wrong', ['--listen', '8000/sse'], 'if its endpoint is not /sse, name the right one'],
  ['the command fails', ['--listen', '8000', '--', 'node', '-e', 'process.exit(7)'], 'exited with code 7'],
  ['the command just ends', ['--listen', '8000', '--', 'node', '-e', '1'], 'ended before it listened on port 8000'],
])('says why the server does not start if %s', async (_case, options, message) => {
  await add('--stateless', '--no-wait', '--set', 'startTimeoutMs=8000', ...options)
  await expect.poll(() => succeeds('server', 'show', name), { timeout: 90_000 }).toContain(message)
})

it('gives each user a process on the same port, and keeps their files when a node is killed', async () => {
  await added('--listen', '8000')
  const file = `process.env.HOME + '/note'`
  for (const who of ['ada', 'bob']) await run(`fs.writeFileSync(${file}, '${who}')`, who)
  expect(await run(pid, 'ada')).not.toBe(await run(pid, 'bob'))
  await killNodeOf('ada')
  for (const who of ['ada', 'bob']) expect(await run(`return fs.readFileSync(${file}, 'utf8')`, who)).toBe(who)
})

it('stores what a server saves on SIGTERM, and no half of a file whose call has lost its response', async () => {
  await added('--listen', '8000')
  const read = `return fs.readFileSync('/volume/note', 'utf8')`
  await run(`process.on('SIGTERM', () => (fs.writeFileSync('/volume/note', 'saved'), process.exit()))`)
  await succeeds('server', 'restart', name)
  expect(await run(read)).toBe('saved')
  // Go opens a file for reading too, so only the running call protects it.
  const tear = `fs.writeSync(fs.openSync('/volume/note', 'w+'), 'ha'); response.destroy(); await new Promise(() => {})`
  expect((await callOnce(tear)).error.code).toBe('outcome-unknown')
  await succeeds('server', 'restart', name)
  expect(await run(read)).toBe('saved')
})
