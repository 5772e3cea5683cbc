/** MCP Events between the official client and server. Clients use n1, which runs no server. */
import { randomUUID } from 'node:crypto'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { EventsClientExtension } from '@modelcontextprotocol/client/ext/events'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { fixturePath, startFixture } from '../../fixtures/fixture-process.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'

// At the personal server, cy has no account. The others connect theirs, each in one test only.
const roleOf = {
  admin: 'admin',
  ann: 'client',
  bob: 'client',
  cy: 'client',
  dee: 'client',
  watcher: 'watcher',
  narrow: 'narrow',
}
const keys = Object.fromEntries(Object.keys(roleOf).map((name) => [name, `key-of-${name}-0123456789`]))
const headersOf = (who) => ({ authorization: `Bearer ${keys[who]}` })
let cluster, fixture, n1

async function api(route, body?, who = 'admin') {
  const [method, path] = route.split(' ')
  const headers = { ...headersOf(who), 'content-type': 'application/json' }
  const answer = await (await fetch(`${n1.url}/v1${path}`, { method, headers, body: JSON.stringify(body) })).json()
  expect(answer.error).toBeUndefined()
  return answer
}

const request = (who, method, params = {}, url = n1.mcpUrl) =>
  modernRequest(url, method, params, { headers: headersOf(who) })

async function emit(server, topic, n, who = 'admin') {
  const { result } = await request(who, 'tools/call', { name: `${server}__emit`, arguments: { topic, n } })
  return result?.structuredContent
}

const emitDirectly = (topic, n) =>
  modernRequest(`http://127.0.0.1:${fixture.port}/`, 'tools/call', { name: 'emit', arguments: { topic, n } })

async function subscribe(
  name,
  { who = 'ann', url = n1.mcpUrl, delivery = 'push', topic = randomUUID(), transport = null } = {},
) {
  const events = new EventsClientExtension({ pollIntervalFloorMs: 50 })
  const versionNegotiation = { mode: { pin: '2026-07-28' } }
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation, extensions: [events] })
  onTestFinished(() => client.close())
  await client.connect(
    transport ?? new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers: headersOf(who) } }),
  )
  const subscription = await events.subscribe({ name, delivery, arguments: { topic } })
  const heard = []
  const read = async () => {
    for await (const event of subscription) heard.push(event)
  }
  const ended = read().catch((error) => error)
  const numbersUpTo = async (last) => {
    await waitFor(`event ${last}`, () => heard.some(({ data }) => data.n === last))
    return heard.map(({ data }) => data.n)
  }
  return { topic, heard, ended, numbersUpTo, cancel: () => subscription.cancel() }
}

/** The node that holds the stream, by the audit record of its opening. */
async function holderOf({ topic }) {
  const isOpening = (record) => record.code === 'opened' && record.arguments.includes(topic)
  const record = await waitFor('the audit record', async () =>
    (await api('GET /audit?limit=50')).records.find(isOpening),
  )
  expect(record).toMatchObject({ principal: 'key:ann', action: 'events/stream', target: 'web__kept' })
  return cluster.node(record.replica)
}

beforeAll(async () => {
  fixture = await startFixture('events', 'http')
  const common = { protocol: 'modern', placement: { where: { runs: 'servers' } } }
  const stdio = { ...common, command: process.execPath, args: [fixturePath('events'), 'stdio'] }
  const single = { ...stdio, placement: { ...common.placement, replicas: 1 } }
  cluster = await startLocalCluster({
    nodes: 3,
    labels: { n2: { runs: 'servers' }, n3: { runs: 'servers' } },
    servers: {
      web: { ...common, url: `http://127.0.0.1:${fixture.port}/`, groups: ['plain'] },
      pipe: { ...single, isolation: 'shared', concurrencyMax: 1 },
      own: { ...single, env: { ACCOUNT: '${personal:account}' } },
    },
    config: {
      node: { drainTimeoutMs: 600_000 },
      audit: { arguments: true },
      groups: { curated: { tools: { emit: { tool: 'web__emit' } } } },
      policies: [{ name: 'scan', tools: ['web__*'], when: 'false', check: { tool: 'pipe__emit', on: 'result' } }],
      auth: {
        apiKeys: Object.entries(roleOf).map(([name, role]) => ({ name, key: keys[name], roles: [role] })),
        roles: {
          watcher: { tools: ['web__*'], prompts: ['web__*'], resources: ['*'] },
          narrow: { tools: ['web__emit'] },
        },
      },
    },
  })
  n1 = cluster.node('n1')
}, 120_000)

// An earlier test may have restarted a node.
beforeEach(async () => {
  const isReady = ({ name, replicas, updating }) =>
    !updating && replicas.filter(({ status }) => status === 'ready').length === (name === 'web' ? 2 : 1)
  await waitFor('the replicas', async () => (await api('GET /servers')).servers.every(isReady))
  await waitFor('the servers', async () => (await emit('web')) && emit('pipe'))
})

afterAll(async () => {
  await cluster?.stop()
  await fixture?.stop()
})

it.each([
  ['push', 'web', '', 'web__kept'],
  ['push', 'pipe', '', 'pipe__kept'],
  ['push', 'pipe', '/pipe', 'kept'],
  ['push', 'web', '/group/plain', 'kept'],
  ['poll', 'web', '', 'web__kept'],
  ['poll', 'pipe', '/pipe', 'fleeting'],
])('delivers by %s from %s on /mcp%s as %s, each event to its own subscriber', async (delivery, server, path, name) => {
  const options = { delivery, url: n1.mcpUrl + path }
  const ann = await subscribe(name, options)
  const bob = await subscribe(name, { ...options, who: 'bob' })
  for (const n of [1, 2, 3, 4]) await emit(server, (n % 2 === 1 ? ann : bob).topic, n)
  expect(await ann.numbersUpTo(3)).toEqual([1, 3])
  expect(await bob.numbersUpTo(4)).toEqual([2, 4])
  expect(ann.heard[0].name).toBe(name)
})

it('delivers through the bridge, and passes a cancellation on', async () => {
  const args = [builtCli, 'stdio', '--url', n1.url]
  const env = { QUORATE_API_KEY: keys.ann }
  const transport = new StdioClientTransport({ command: process.execPath, args, env, stderr: 'ignore' })
  const ann = await subscribe('web__kept', { transport })
  await emit('web', ann.topic, 1)
  expect(await ann.numbersUpTo(1)).toEqual([1])
  await ann.cancel()
  await waitFor('the end at the server', async () => (await emit('web', ann.topic, 2)).subscribers === 0)
})

it('lists and serves only what the caller may use on that endpoint', async () => {
  const names = async (who) => (await request(who, 'events/list')).result.events.map(({ name }) => name)
  expect(await names('cy')).toEqual(['pipe__kept', 'pipe__fleeting', 'web__kept', 'web__fleeting'])
  expect(await names('watcher')).toEqual(['kept', 'fleeting', 'web__kept', 'web__fleeting'])
  expect((await request('narrow', 'events/list')).error).toMatchObject({ code: -31_002, data: { code: 'denied' } })
  for (const method of ['events/poll', 'events/stream']) {
    const errorOf = async (who, name, path = '') => (await request(who, method, { name }, n1.mcpUrl + path)).error
    const code = method === 'events/stream' ? -32_024 : -31_002
    expect(await errorOf('narrow', 'web__kept')).toMatchObject({ code, data: { code: 'denied' } })
    expect((await errorOf('watcher', 'pipe__kept')).code).toBe(-32_023)
    expect((await errorOf('cy', 'pipe__kept', '/group/plain')).code).toBe(-32_023)
    expect((await errorOf('cy', 'web__kept', '/group/curated')).code).toBe(-32_601)
    expect((await errorOf('cy', 'kept')).message).toContain('use pipe__kept or web__kept')
  }
})

it.each(['web', 'pipe'])('lets two users poll %s alike only if the event type has replay', async (server) => {
  const first = { delivery: 'poll', topic: randomUUID() }
  const ann = await subscribe(`${server}__fleeting`, first)
  for (const { mcpUrl: url } of cluster.nodes)
    await expect(subscribe(`${server}__fleeting`, { ...first, who: 'bob', url })).rejects.toThrow('another caller')
  const both = await Promise.all(['ann', 'bob'].map((who) => subscribe(`${server}__kept`, { ...first, who })))
  for (const n of [1, 2]) await emit(server, first.topic, n)
  for (const each of [ann, ...both]) expect(await each.numbersUpTo(2)).toEqual([1, 2])
})

it('warns that a policy does not check events', async () => {
  const warnings = JSON.stringify(await api('GET /status')).match(/server \w+, whose events reach clients unchecked/g)
  expect(warnings).toEqual(['server web, whose events reach clients unchecked'])
})

it('ends a stream when its rights end', async () => {
  keys.temp = (await api('POST /keys', { name: 'temp', roles: ['watcher'] })).key
  const temp = await subscribe('web__kept', { who: 'temp' })
  await api('PATCH /keys/temp', { roles: ['narrow'] })
  await emit('web', temp.topic, 1)
  expect((await temp.ended).kind).toBe('forbidden')
  expect(temp.heard).toEqual([])
})

it("uses each caller's account at a personal server", async () => {
  const topic = randomUUID()
  const subscribers = []
  for (const who of ['ann', 'bob']) {
    await api('PUT /credentials/account?personal=true', { value: `account-of-${who}` }, who)
    subscribers.push({ who, ...(await subscribe('kept', { who, topic, url: `${n1.mcpUrl}/own` })) })
    subscribers.push({ who, ...(await subscribe('own__fleeting', { who, topic, delivery: 'poll' })) })
  }
  for (const n of [1, 2]) for (const who of ['ann', 'bob']) await emit('own', topic, n, who)
  for (const { who, numbersUpTo, heard } of subscribers) {
    expect(await numbersUpTo(2)).toEqual([1, 2])
    expect(heard[0].data.account).toBe(`account-of-${who}`)
  }
})

it.each(['pipe', 'own'])('follows %s to its next process', async (server) => {
  if (server === 'own') await api('PUT /credentials/account?personal=true', { value: 'account-of-dee' }, 'dee')
  const dee = await subscribe(`${server}__kept`, { who: 'dee' })
  const { pid } = await emit(server, dee.topic, 1, 'dee')
  await dee.numbersUpTo(1)
  await api(`POST /servers/${server}/restart`, {})
  await waitFor('the next process', async () => ((await emit(server, '', 0, 'dee'))?.pid ?? pid) !== pid)
  await emit(server, dee.topic, 2, 'dee')
  expect(await dee.numbersUpTo(2)).toEqual([1, 2])
})

it('delivers every event while the node that holds the stream is killed', async () => {
  const ann = await subscribe('web__kept')
  const holder = await holderOf(ann)
  const numbers = Array.from({ length: 60 }, (_, n) => n)
  let killed
  for (const n of numbers) {
    await emitDirectly(ann.topic, n)
    if (n === 20) killed = holder.kill('SIGKILL')
  }
  await killed
  expect(await ann.numbersUpTo(59)).toEqual(numbers)
  await holder.restart()
})

it("keeps a user's polled events from another while the node that served the polls is down", async () => {
  const topic = randomUUID()
  const headers = (who) => ({ ...headersOf(who), 'mcp-param-topic': topic })
  const poll = (who) =>
    modernRequest(n1.mcpUrl, 'events/poll', { name: 'web__fleeting', arguments: { topic } }, { headers: headers(who) })
  await waitFor('the first poll', async () => (await poll('ann')).result)
  const { replica } = await waitFor('the audit record', async () =>
    (await api('GET /audit?limit=50')).records.find((record) => record.arguments?.includes(topic)),
  )
  const holder = cluster.node(replica)
  onTestFinished(() => holder.restart())
  await holder.kill('SIGKILL')
  await emitDirectly(topic, 1)
  const answer = await waitFor('a final answer', async () => {
    const { result, error } = await poll('bob')
    return result?.events ?? (error.code === -32_025 && error.message)
  })
  expect(answer).toContain('another caller has')
  expect((await poll('ann')).result.events).toMatchObject([{ data: { n: 1 } }])
}, 120_000)

it('holds up the stop of neither the executing nor the receiving node', async () => {
  const ann = await subscribe('web__kept')
  const holder = await holderOf(ann)
  await holder.kill('SIGTERM')
  await emitDirectly(ann.topic, 1)
  await holder.restart()
  await ann.numbersUpTo(1)
  await n1.kill('SIGTERM')
  await emitDirectly(ann.topic, 2)
  await n1.restart()
  expect(await ann.numbersUpTo(2)).toEqual([1, 2])
}, 120_000)
