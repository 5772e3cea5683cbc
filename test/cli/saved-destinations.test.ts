/**
 * A saved secret goes only to its saved addresses, under its saved CA. The other hosts here record what they are sent.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest'
import { makeClient } from '../../src/cli/client.ts'
import { authWhoami } from '../../src/features/security/access/operations.ts'
import { SavedLogins, type SavedLogin, type Secrets } from '../../src/cli/saved-logins.ts'
import { caFingerprint } from '../../src/features/security/invitations/certificates.ts'
import { createAuthority, type Authority } from '../../src/features/security/tls/authority.ts'
import { formatLink, type ClusterLink } from '../../src/model/cluster/cluster-link.ts'
import { runAgainst } from './fake-node.ts'

const [ourCa, otherCa] = [await createAuthority('ours', Date.now()), await createAuthority('other', Date.now())]
const [key, session, token] = ['qk1.saved-key', 'saved-session', `qi1.${'a'.repeat(32)}`]
const self = { principal: 'key:ada', roles: ['client'], groups: [], tools: ['*'], resources: [], prompts: [] }

/** `answers` overrides the responses of a node, by path. A number is the status of a refusal. */
async function host(authority: Authority) {
  const heard: string[] = []
  const answers: Record<string, object | number> = {}
  const server = createServer(await authority.issue('node', ['127.0.0.1']), (...exchange) => void respond(...exchange))
  async function respond(request: IncomingMessage, response: ServerResponse) {
    const { url: route = '', headers } = request
    const body = await text(request)
    heard.push(`${route} ${headers.authorization} ${body}`)
    const usual = {
      '/v1/whoami': { ...self, operations: [], groups: [], claims: {}, rateLimit: null },
      '/v1/client-setup': { urls: [url] },
      '/v1/invitation/accept': { principal: 'key:new', key: 'qk1.invited' },
      '/v1/keys/ada/rotate': { name: 'ada', key: 'qk1.rotated' },
      '/v1/login/refresh': { token: 'renewed', session, expiresInMs: 600_000 },
      [`/v1/invitation/ca/${caFingerprint(authority.cert)}`]: { ca: authority.cert },
    }
    const answer = answers[route] ?? answers['*'] ?? usual[route] ?? (route.includes('/ca/') ? 404 : {})
    const code = answer === 504 ? 'outcome-unknown' : answer === 404 ? 'not-found' : 'no-leader'
    response.writeHead(typeof answer === 'number' ? answer : 200, { 'content-type': 'application/json' })
    response.end(JSON.stringify(typeof answer === 'number' ? { error: { code, message: code } } : answer))
  }
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => server.close().closeAllConnections())
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  const changeCa = async (next: Authority) => {
    server.setSecureContext(await next.issue('node', ['127.0.0.1']))
    authority = next
    heard.length = 0
  }
  return { url, answers, changeCa, heard: () => heard.join('\n') }
}

let home = ''
beforeEach(() => void (home = mkdtempSync(path.join(tmpdir(), 'quorate-destinations-'))))
afterEach(() => rmSync(home, { recursive: true }))

const store = () => SavedLogins.require({ HOME: home })
const saved = () => JSON.parse(readFileSync(store().file, 'utf8')).logins
const run = (line: string, env = {}, stdin = '') =>
  runAgainst('', line.split(' '), {
    env: { QUORATE_URL: undefined, HOME: home, ...env },
    stdin: ReadableStream.from([stdin]),
  })
const link = (urls: string[], ca: Authority | null, more: Partial<ClusterLink> = {}) =>
  formatLink({ urls, token: null, pin: ca && caFingerprint(ca.cert), isPublic: false, ...more })

function fileOf({ cert }: Authority): string {
  const file = path.join(home, `${caFingerprint(cert)}.pem`)
  writeFileSync(file, cert)
  return file
}

async function connected(fields: Partial<SavedLogin & Secrets> = {}) {
  const ours = await host(ourCa)
  const times = { renewAt: Number.MAX_SAFE_INTEGER, expiresAt: Number.MAX_SAFE_INTEGER }
  const login = { urls: [ours.url], members: [], principal: 'key:ada', token: key, session: null, ...times }
  await store().update(ours.url, () => ({
    ...login,
    isKey: true,
    isDefault: true,
    ...store().saveCa(ourCa.cert),
    ...fields,
  }))
  return ours
}

it.each(['', ' --force'])('a link with another host and CA gets nothing, and changes nothing%s', async (force) => {
  const [ours, other] = [await connected(), await host(otherCa)]
  const before = saved()
  for (const more of [{}, { token }]) {
    const { code, stderr } = await run(`connect ${link([other.url, ours.url], otherCa, more)}${force}`)
    expect(code).not.toBe(0)
    expect(stderr).toMatch(force === '' ? /another certificate authority.*--force/ : /another CA|cannot connect/)
  }
  expect(other.heard()).not.toMatch(/qk1|qi1/)
  expect(saved()).toEqual(before)
})

it.each([ourCa, null])("a link's other hosts are neither asked nor saved, but the cluster's are", async (pinned) => {
  const [ours, other, added] = [await connected(), await host(ourCa), await host(ourCa)]
  ours.answers['/v1/client-setup'] = { urls: [ours.url, added.url] }
  expect(await run(`connect ${link([other.url, ours.url], pinned)} --no-clients`)).toMatchObject({ code: 0 })
  expect(saved()).toMatchObject([{ urls: [ours.url, added.url], token: key }])
  await run(`connect ${link([other.url, ours.url], pinned, { token })} --no-clients --force`)
  expect(saved()).toMatchObject([{ urls: [ours.url, added.url], token: 'qk1.invited' }])
  expect(other.heard()).not.toMatch(/qk1|qi1/)
})

it('a first link saves only the node that answers, and those that it lists', async () => {
  const ours = await host(ourCa)
  const other = await host(ourCa)
  await run(`connect ${link([ours.url, other.url], ourCa, { token })} --no-clients`)
  expect(saved()).toMatchObject([{ urls: [ours.url] }])
})

it("another cluster cannot take over a login's addresses", async () => {
  const [ours, other] = [await connected(), await host(otherCa)]
  other.answers['/v1/client-setup'] = { urls: [other.url, ours.url] }
  const { stderr } = await run(`connect ${link([other.url], otherCa, { token })} --no-clients`)
  expect(stderr).toContain(`${ours.url} stays with another saved login`)
  expect(saved()).toMatchObject([{ urls: [other.url] }, { urls: [ours.url], token: key }])
  // Each node of a list is checked against the CA of its own login.
  other.answers['*'] = 503
  await ours.changeCa(otherCa)
  await run(`whoami --url ${other.url},${ours.url}`)
  expect(ours.heard()).toBe('')
})

it('the holder of another CA at a saved address gets no saved secret, even with --force or the variable', async () => {
  const ours = await connected()
  await ours.changeCa(otherCa)
  const env = { QUORATE_CA_FILE: fileOf(otherCa) }
  const initialize = `${JSON.stringify({ jsonrpc: '2.0', method: 'notifications/initialized' })}\n`
  expect((await run('whoami', env)).stderr).toContain('lacks the CA of your saved login')
  for (const line of ['key rotate', 'connect --force', 'stdio']) await run(line, env, initialize)
  expect((await run('login --key-file -', env, 'qk1.typed')).stderr).toContain('add --force')
  const forced = `connect ${link([ours.url], otherCa)} --force --no-clients`
  expect((await run(forced)).stderr).toContain('never sent under another CA')
  expect(ours.heard()).not.toContain('qk1')
  expect(await run(`${forced} --key-file -`, {}, 'qk1.typed')).toMatchObject({ code: 0 })
  expect(await run('whoami', { QUORATE_CA_FILE: fileOf(ourCa) })).toMatchObject({ code: 0 })
  expect(ours.heard()).not.toContain(key)
}, 60_000)

it('a CA that the cluster confirms under the saved one keeps the key', async () => {
  const ours = await connected()
  const both = { ...ourCa, cert: ourCa.cert + otherCa.cert }
  ours.answers[`/v1/invitation/ca/${caFingerprint(both.cert)}`] = { ca: both.cert }
  expect((await run(`connect ${link([ours.url], both)} --no-clients`)).stderr).toContain('add --force')
  expect(await run(`connect ${link([ours.url], both)} --no-clients --force`)).toMatchObject({ code: 0 })
  await ours.changeCa(otherCa)
  await run('whoami')
  expect(ours.heard()).toContain(key)
})

it('"key rotate", "login" and "logout" skip the other hosts of a list', async () => {
  const [ours, other] = [await connected(), await host(ourCa)]
  const list = `--url ${other.url},${ours.url}`
  expect(await run(`key rotate ${list}`)).toMatchObject({ code: 0, stderr: expect.stringContaining('skipping') })
  expect(await run(`login --key-file - ${list}`, {}, 'qk1.typed')).toMatchObject({ code: 0 })
  expect(saved()).toMatchObject([{ urls: [ours.url], token: 'qk1.typed' }])
  await store().update(ours.url, (login) => login && { ...login, isKey: false, session })
  await run(`logout ${list}`)
  expect([other.heard(), ours.heard()]).toEqual(['', expect.stringContaining(session)])
})

it('other commands and the bridge skip them too, unless the list has no saved address', async () => {
  const [ours, other] = [await connected(), await host(ourCa)]
  const list = `--url ${other.url},${ours.url}`
  const skipped = expect.stringContaining(`skipping ${other.url}, for which your login is not saved`)
  expect(await run(`whoami ${list}`)).toMatchObject({ code: 0, stderr: skipped })
  const notification = `${JSON.stringify({ jsonrpc: '2.0', method: 'notifications/initialized' })}\n`
  expect(await run(`stdio ${list}`, {}, notification)).toMatchObject({ stderr: skipped })
  expect([other.heard(), ours.heard()]).toEqual(['', expect.stringContaining(key)])
  await run(`whoami --url ${other.url}`, { QUORATE_CA_FILE: fileOf(ourCa) })
  expect(other.heard()).toContain('/v1/whoami undefined')
})

it('a renewal and an address from a foreign answer carry no secret elsewhere', async () => {
  const [ours, other] = [await connected({ isKey: false, session, renewAt: 0 }), await host(ourCa)]
  const ask = async (urls: string) => {
    const client = makeClient({ env: { HOME: home } } as never, urls)
    await client.call(authWhoami, {})
    const named = client.at(new URL(other.url).host)
    await named.call(authWhoami, {}).catch(() => null)
    await Promise.all([client.close(), named.close()])
  }
  const foreign = await connected({ token: 'qk1.foreign', isDefault: undefined })
  foreign.answers['*'] = 503
  await ask(`${foreign.url},${ours.url}`)
  expect(foreign.heard()).toContain('qk1.foreign')
  expect(foreign.heard() + other.heard()).not.toMatch(/saved-|renewed/)
  expect(other.heard()).not.toContain('qk1.foreign')
  await ask(ours.url)
  expect(other.heard()).toContain('Bearer renewed')
})

it('"login" saves its CA, and a login from before that follows the variable', async () => {
  const ours = await connected({ caFile: undefined, isDefault: undefined })
  const env = { QUORATE_URL: ours.url, QUORATE_CA_FILE: fileOf(ourCa) }
  await run('whoami', env)
  expect(ours.heard()).toContain(key)
  await run('login --key-file -', env, 'qk1.typed')
  await ours.changeCa(otherCa)
  await run('whoami', { ...env, QUORATE_CA_FILE: fileOf(otherCa) })
  expect(ours.heard()).toBe('')
})

it('an unconfirmed key is not sent to another link with the same invitation', async () => {
  const [ours, other] = [await host(ourCa), await host(otherCa)]
  ours.answers['/v1/invitation/accept'] = 504
  await run(`connect ${link([ours.url], ourCa, { token })} --no-clients`)
  await run(`connect ${link([other.url], otherCa, { token })} --no-clients`)
  const [first, second] = [ours, other].map(({ heard }) => /"newKey":"(qk1[^"]+)/.exec(heard())?.[1])
  expect(new Set([first, second, undefined]).size).toBe(3)
})
