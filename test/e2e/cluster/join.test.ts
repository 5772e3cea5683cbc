/** Nodes that join with "start --token-file". The tests of test/features/cluster/membership have every refusal. */
import { randomUUID } from 'node:crypto'
import { readFile, stat, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { ClusterSecret } from '../../../src/net/identity/secret.ts'
import { makeJoinToken } from '../../../src/net/identity/join-token.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'
import { getJson, request } from '../http-json.ts'
import { fixture } from '../mcp-client.ts'
import { startProcess } from '../one-process.ts'

const echo = { command: process.execPath, args: [fixture('echo')] }
let cluster: LocalCluster
let n1: LocalNode

beforeAll(async () => {
  // No joiner votes, so the cluster does not depend on those that a test has ended.
  cluster = await startLocalCluster({ nodes: 1, servers: { echo }, config: { consensus: { maxVoters: 1 } } })
  n1 = cluster.node('n1')
})
afterAll(() => cluster.stop())

const at = (...names: string[]) => path.join(cluster.dir, ...names)
const quorate = (...args: string[]) => tryCli([...args, '--url', n1.url])

async function start(sections) {
  const node = await startProcess(cluster.dir, sections)
  onTestFinished(() => node.end('SIGKILL'))
  return node
}

/** Returns the token, its id, and the section `cluster` with which the command says to use it. */
async function createToken(name: string, ...flags: string[]) {
  const tokenFile = at(`${name}.token`)
  const { code, stdout, stderr } = await quorate('token', 'create', '--out', tokenFile, ...flags)
  expect([code, stdout], stderr).toEqual([0, ''])
  const [, join, named] = /start --join (\S+) --token-file (\S+)/.exec(stderr)
  expect([named, (await stat(tokenFile)).mode & 0o777]).toEqual([tokenFile, 0o600])
  const token = (await readFile(tokenFile, 'utf8')).trim()
  return { token, id: token.split('.')[2], section: { join: join.split(','), tokenFile } }
}

const startJoiner = (id: string, section: object, more = {}) =>
  start({ cluster: section, node: { id, dataDir: at(id) }, ...more })

async function echoes({ url }, server: string): Promise<boolean> {
  const body = JSON.stringify({ arguments: { text: 'hello' } })
  const answer = await request(`${url}/v1/tools/${server}__echo/call`, { method: 'POST', body })
  return answer.status === 200 && JSON.stringify(answer.body).includes('hello')
}

it('joins with only a token, serves as soon as it is ready, and starts again from its data directory alone', async () => {
  await waitFor('the server of n1', () => echoes(n1, 'echo'))
  const joined = await startJoiner('joined', (await createToken('joined')).section, { mcpServers: { own: echo } })
  await joined.waitReady()
  expect(await echoes(joined, 'echo')).toBe(true)
  for (const node of [joined, n1]) await waitFor('its own server', () => echoes(node, 'own'))
  const { members } = await getJson(`${n1.url}/v1/members`)
  expect(members.find(({ id }) => id === 'joined').addresses.http).toBe(new URL(joined.url).host)
  expect((await request(`${joined.url}/v1/kv/written`, { method: 'PUT', body: '4' })).status).toBe(200)
  expect((await stat(at('joined/cluster.json'))).mode & 0o777).toBe(0o600)
  expect(joined.said()).not.toContain((await readFile(at('secret'), 'utf8')).trim())
  await joined.end()

  const node = { dataDir: at('joined') }
  const renamed = await start({ cluster: { name: 'elsewhere' }, node })
  expect(await renamed.waitExit()).toBe(1)
  expect(renamed.said()).toContain('belongs to cluster "local", but the configuration says "elsewhere"')
  const again = await start({ node })
  await again.waitReady()
  expect((await getJson(`${again.url}/v1/kv/written`))['value']).toBe(4)
  expect(await getJson(`${again.url}/v1/status`)).toMatchObject({ node: 'joined' })
})

it('lists a token with its uses, and refuses it after a revocation, with advice on both sides', async () => {
  const { token, id, section } = await createToken('shared', '--uses', '2', '--note', 'rack 7')
  await (await startJoiner('early', section)).waitReady()
  const row = async () => (await quorate('token', 'list')).stdout.split('\n').find((line) => line.startsWith(id))
  expect(await row()).toMatch(new RegExp(`^${id}\tusable\t1/2\t\\S+\t\\S+\tearly\track 7$`))
  expect((await quorate('token', 'revoke', id)).code).toBe(0)
  expect(await row()).toMatch(/\trevoked\t1\/2\t/)
  expect((await quorate('token', 'revoke', '0'.repeat(16))).code).toBe(3)

  const late = await startJoiner('late', section)
  expect(await late.waitExit(), late.said()).toBe(6)
  expect(late.said()).toContain('was revoked: create one with: quorate token create')
  expect(late.said()).not.toContain(token)
  await expect.poll(() => readFile(n1.logFile, 'utf8')).toMatch(/join-refused(?=.*"late").*was revoked/)
})

it('refuses the token of another cluster', async () => {
  const { section } = await createToken('foreign')
  const secret = ClusterSecret.from('another secret, of another cluster')
  await writeFile(section.tokenFile, makeJoinToken(secret, randomUUID()).text)
  const foreign = await startJoiner('foreign', section)
  expect(await foreign.waitExit(), foreign.said()).toBe(1)
  expect(foreign.said()).toContain('use an address of the token')
})

it('ends at once when it is stopped while waiting for a response', async () => {
  const [port] = await freePorts(1)
  const join = [`127.0.0.1:${port}`]
  const joiner = await startJoiner('waiting', { ...(await createToken('waiting')).section, join })
  await waitFor('it to say what it waits for', () => joiner.said().includes('join-waits'))
  const unready = await request(`${joiner.url}/readyz`)
  expect([unready.status, JSON.stringify(unready.body)]).toEqual([503, expect.stringContaining(join[0])])
  await joiner.end()
  expect(joiner.exitCode()).toBe(0)
})
