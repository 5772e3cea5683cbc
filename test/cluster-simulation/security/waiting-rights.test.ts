/** A call that still waits when its rights end never reaches the server. */
import { describe, expect, it } from 'vitest'
import { grantTo, publicUrl } from '../sign-in.ts'
import { adminKey, simulate } from '../world/cluster.ts'

const note = (text: string, ms = 0) => ({ arguments: { text, ms } })
const callNote = 'POST /tools/s__note/call'

/** A process of the server takes 8 s to start. The key `ada` expires 4 s into the scenario, if `expires` is set. */
function play({ server = {}, nodes = 1, expires = false }, scenario) {
  const notes = []
  async function script(process) {
    await process.sleep(8000)
    return { tools: { note: ({ text, ms }) => (notes.push(text), process.sleep(ms).then(() => 'noted')) } }
  }
  const auth = { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }], authorizationServer: true }
  return simulate({ nodes, config: { auth, http: { publicUrl } }, scripts: { script } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'script', placement: { replicas: 1 }, ...server })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    await setTools(cluster, ['s__note'])
    await cluster.admin('PUT /workflows/w', { steps: { a: { tool: 's__note', ...note('step') } } })
    const expiry = expires && { expiresInMs: 4000 }
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['writer'], ...expiry })
    await scenario({ cluster, notes, key })
  })
}

const setTools = (cluster, tools) =>
  cluster.admin('PUT /settings/auth.roles', { writer: { tools, operations: ['workflow.run'] } })

/** Takes the only slot, or the spare process. */
async function occupy(cluster): Promise<void> {
  void cluster.admin(callNote, note('first', 8000))
  await cluster.time.sleep(200)
}

const queue = { isolation: 'shared', concurrencyMax: 1 }
const endings = {
  'a revocation': (cluster) => cluster.admin('DELETE /keys/ada'),
  'an expiry': () => undefined,
  'a change of roles': (cluster) => cluster.admin('PATCH /keys/ada', { roles: ['viewer'] }),
  'a narrower role': (cluster) => setTools(cluster, ['s__other']),
}

describe.each([
  ['a slot', { server: queue, nodes: 3 }],
  ['a process', { server: { isolation: 'principal' } }],
])('waiting for %s', (_, setting) => {
  it.each(Object.keys(endings))('calls and steps are denied after %s', (ending) =>
    play({ ...setting, expires: ending === 'an expiry' }, async ({ cluster, notes, key }) => {
      await occupy(cluster)
      const calls = cluster.machines.map((machine) => cluster.send(key, callNote, note('call'), { machine }))
      const { id } = await cluster.must(key, 'POST /workflows/w/runs', {})
      await cluster.time.sleep(500)
      await endings[ending](cluster)
      await cluster.time.sleep(25_000)
      expect(notes).toEqual(['first'])
      for (const { body } of await Promise.all(calls)) expect(body.error.code).toBe('denied')
      expect(await cluster.admin(`GET /runs/${id}`)).toMatchObject({ status: 'failed', error: { code: 'denied' } })
    }),
  )
})

it.each([
  [{ overlapMs: 0 }, 200],
  [{ overlapMs: 0, endGrants: true }, 403],
  [{ overlapMs: 60_000, endGrants: true }, 200],
])('answers a call that was queued during a rotation with %o with %i', (rotation, status) =>
  play({ server: queue }, async ({ cluster, key }) => {
    await occupy(cluster)
    const queued = cluster.send(key, callNote, note('call'))
    await cluster.time.sleep(500)
    await cluster.admin('POST /keys/ada/rotate', rotation)
    expect((await queued).status).toBe(status)
  }),
)

it('does not send the queued call of a revoked grant', () =>
  play({ server: queue }, async ({ cluster, notes, key }) => {
    const token = await grantTo({ cluster, entrance: () => cluster.next() }, key, '/mcp')
    const headers = {
      authorization: `Bearer ${token}`,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
    }
    const post = (id, method, params) =>
      cluster.fetch('/mcp', { method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', id, method, params }) })
    const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
    headers['mcp-session-id'] = (await post(1, 'initialize', hello)).headers['mcp-session-id']
    await post(2, 'tools/call', { name: 's__note', ...note('allowed') })
    await occupy(cluster)
    void post(3, 'tools/call', { name: 's__note', ...note('late') }).catch(String)
    await cluster.time.sleep(500)
    await cluster.admin(`DELETE /grants/${(await cluster.admin('GET /grants')).grants[0].id}`)
    await cluster.time.sleep(15_000)
    expect(notes).toEqual(['allowed', 'first'])
  }))

it('does not send a queued call of a revoked key that came through a node with an unreplicated file', () =>
  play({ server: queue, nodes: 3 }, async ({ cluster, notes, key }) => {
    const [{ node }] = (await cluster.admin('GET /servers/s')).replicas
    const machine = cluster.machines.find(({ id }) => id !== node)
    await occupy(cluster)
    const { consensus } = machine.parts.consensus.started
    const { propose } = consensus
    consensus.propose = (...proposal) => cluster.time.after(1000, () => propose(...proposal))
    machine.config.auth = { ...machine.config.auth, roles: { other: { tools: ['other__*'] } } }
    const reloaded = cluster.send(adminKey, 'POST /config/reload', {}, { machine })
    await cluster.time.sleep(200)
    const queued = cluster.send(key, callNote, note('call'), { machine })
    await reloaded
    await cluster.time.sleep(1000)
    await cluster.admin('DELETE /keys/ada')
    expect([(await queued).status, notes]).toEqual([403, ['first']])
  }))

it("serves a key of another node's file that cannot be replicated yet", () =>
  play({ server: queue, nodes: 5 }, async ({ cluster }) => {
    const [{ node }] = (await cluster.admin('GET /servers/s')).replicas
    const [machine, ...others] = cluster.machines.filter(({ id }) => id !== node)
    await cluster.time.sleep(1000)
    for (const other of others) other.cutPower()
    const key = 'a-key-of-one-file-0123456789'
    const { auth } = machine.config
    machine.config.auth = { ...auth, apiKeys: [...auth.apiKeys, { name: 'local', key, roles: ['client'] }] }
    await cluster.send(adminKey, 'POST /config/reload', {}, { machine })
    expect((await cluster.send(key, callNote, note('call'), { machine })).status).toBe(200)
  }))
