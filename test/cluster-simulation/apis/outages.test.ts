import { expect, it } from 'vitest'
import { adminKey } from '../world/cluster.ts'
import { withApi } from './with-api.ts'

const onOneNode = { placement: { where: { node: 'n2' } } }

/** What every node says about the server. */
async function reports(cluster) {
  const all = new Set()
  for (const machine of cluster.machines) {
    const { alerts } = await cluster.admin('GET /alerts', undefined, { machine })
    const { health } = await cluster.admin('GET /servers/s', undefined, { machine })
    all.add(
      [
        health,
        ...alerts.filter(({ rule, resolvedAt }) => rule === 'server_down' && !resolvedAt).map(({ message }) => message),
      ].join(': '),
    )
  }
  return [...all]
}

it.each([{}, onOneNode])('fails only the calls and steps that get a 500, with %j', (entry) =>
  withApi({ nodes: 3, entry }, async ({ cluster, api, call, run }) => {
    api.serve = ({ path }) => ({ status: path === '/v1/bad' ? 500 : 200 })
    const bad = { tool: 's__get', arguments: { path: '/bad' }, retry: { maxAttempts: 6, delayMs: 1 } }
    for (let round = 0; round < 3; round++) {
      for (let count = 0; count < 6; count++) expect((await call('get', bad.arguments)).error.message).toContain('500')
      await run({ steps: { [`bad${round}`]: bad } })
      for (const machine of cluster.machines)
        expect((await cluster.send(adminKey, 'POST /tools/s__get/call', {}, { machine })).status).toBe(200)
    }
  }),
)

it.each([
  ['its connection', { body: '[1, 2]', cutAt: 3 }],
  ['its JSON', { body: '[1, 2', headers: { 'content-length': undefined } }],
])('fails only the calls whose response breaks off, as %s shows', (_, cut) =>
  withApi({}, async ({ api, call }) => {
    api.serve = ({ path }) => (path === '/v1/cut' ? cut : {})
    for (let count = 0; count < 6; count++)
      expect((await call('get', { path: '/cut' })).error.message).toContain('broke off')
    expect((await call('get')).result.structuredContent.status).toBe(200)
  }),
)

it('raises no alert while one caller keeps getting a 500', () =>
  withApi({ nodes: 3 }, async ({ cluster, api, call }) => {
    api.serve = () => ({ status: 500 })
    for (let count = 0; count < 90; count++) await call('get').then(() => cluster.time.sleep(300))
    expect((await cluster.admin('GET /alerts')).alerts).toEqual([])
    expect(await reports(cluster)).toEqual(['healthy'])
  }))

it('is unhealthy on every node once one of them has shut out all replicas', () =>
  withApi({ nodes: 3 }, async ({ cluster, api }) => {
    api.serve = () => ({ status: 503 })
    const options = { machine: cluster.machine('n2') }
    for (let count = 0; count < 20; count++) await cluster.send(adminKey, 'POST /tools/s__post/call', {}, options)
    await cluster.time.sleep(5000)
    for (const report of await reports(cluster)) expect(report).toMatch(/^unhealthy/)
  }))

it('opens the breaker for a 503', () =>
  withApi({}, async ({ api, call }) => {
    api.serve = () => ({ status: 503 })
    for (let count = 0; count < 5; count++) await call('post')
    expect((await call('post')).error.message).toContain('circuit breaker')
  }))

it.each([
  ['ECONNREFUSED', { isDown: true }, 3],
  ['HTTP status 502', { serve: () => ({ status: 502 }) }, 1],
  ['no response', { serve: () => new Promise(() => undefined) }, 1],
])('raises one alert while only a workflow meets %s, and resolves it', (reason, fault, nodes) =>
  withApi({ nodes, entry: { timeoutMs: 15_000 } }, async ({ cluster, api, start, settled }) => {
    Object.assign(api, fault)
    const id = await start({ steps: { read: { tool: 's__get', retry: { maxAttempts: 100 } } } })
    await cluster.time.sleep(120_000)
    for (const report of await reports(cluster))
      expect(report).toMatch(new RegExp(`^unhealthy: server s .*(${reason}|breaker)`))
    Object.assign(api, { isDown: false, serve: () => ({}) })
    expect((await settled(id)).status).toBe('succeeded')
    await cluster.time.sleep(60_000)
    expect(await reports(cluster)).toEqual(['healthy'])
  }),
)

it('raises no alert while another node reaches the API', () => {
  const entry = { affinity: 'none', loadBalancing: { strategy: 'round_robin' } }
  return withApi({ nodes: 3, entry }, async ({ cluster, call }) => {
    cluster.network.services['api.test'].isDown = ({ id }) => id === 'n2'
    for (let count = 0; count < 30; count++) await call('get').then(() => cluster.time.sleep(5000))
    expect((await cluster.admin('GET /alerts')).alerts).toEqual([])
  })
})

it('keeps a report when the calls stop, and sends no request of its own', () =>
  withApi({}, async ({ cluster, api, call }) => {
    api.serve = () => ({ status: 502 })
    for (let count = 0; count < 3; count++) await call('post').then(() => cluster.time.sleep(30_000))
    expect(await reports(cluster)).toEqual([expect.stringContaining('HTTP status 502')])
    await cluster.time.sleep(180_000)
    expect([await reports(cluster), api.requests.length]).toEqual([[expect.stringContaining('HTTP status 502')], 3])
    api.serve = () => ({ status: 404 })
    expect(await reports(cluster)).toEqual([expect.stringContaining('call it to see whether it has recovered')])
    await call('get').then(() => cluster.time.sleep(15_000))
    expect(await reports(cluster)).toEqual(['healthy'])
  }))

it('sends each write once to the endpoint that is up', () => {
  const entry = { url: undefined, endpoints: [{ url: 'http://gone.test/v1' }, { url: 'http://api.test/v1' }] }
  return withApi({ entry }, async ({ api, call }) => {
    for (let count = 0; count < 4; count++) expect((await call('post')).result.structuredContent.status).toBe(200)
    expect(api.requests).toHaveLength(4)
  })
})
