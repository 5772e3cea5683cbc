/** A server at a URL may keep state in its session. If it forgets the session, no run goes on as if it had not. */
import { describe, expect, it } from 'vitest'
import { simulate, type Cluster } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'
import type { ScriptedProcess } from '../world/scripted-server.ts'

const minute = 60_000
const expiryMs = 5 * minute
const url = 'http://cart.test/sessions'
const endpoints = { url: undefined, endpoints: [{ url }, { url: 'http://cart.test/other/sessions' }] }
const personal = { headers: { 'x-token': '${personal:token}' } }

/** It keeps a cart in each session, and forgets a session that has had no request for five minutes. */
function cart(process) {
  const items = []
  let requests = 0
  function inSession<Result>(handle: (input) => Result): (input) => Result {
    return (input) => {
      const latest = (requests += 1)
      void process.sleep(expiryMs).then(() => latest === requests && process.hasSession && process.forgetSession())
      return handle(input)
    }
  }
  process.hasSession = process.link.url.endsWith('sessions')
  return {
    tools: {
      add: inSession(({ item }) => (items.push(item), 'added')),
      list: inSession(() => `cart: ${items.join()}`),
      empty: inSession(() => ((items.length = 0), 'emptied')),
    },
    listings: { list: { annotations: { readOnlyHint: true } } },
    methods: { ping: inSession(() => ({})) },
  }
}

const add = { tool: 'cart__add', arguments: { item: 'tea' } }
const list = { tool: 'cart__list' }

class Shop {
  readonly cluster: Cluster
  readonly #sessions: ScriptedProcess[]
  key: string | null = null

  constructor(cluster: Cluster, sessions: ScriptedProcess[]) {
    this.cluster = cluster
    this.#sessions = sessions
  }

  /** Starts a run with an approval between two steps, and returns its id once it waits. */
  async begin(first: object, second: object, keys = {}): Promise<string> {
    const steps = { first, ask: { approval: {}, dependsOn: 'first' }, second: { ...second, dependsOn: 'ask' } }
    await this.cluster.admin('PUT /workflows/w', { steps, ...keys })
    const { id } = await this.cluster.must(this.key, 'POST /workflows/w/runs', {})
    await this.when(id, 'waiting')
    return id
  }

  async finish(id: string) {
    await this.cluster.admin(`POST /runs/${id}/approve`, {})
    return this.when(id, 'succeeded', 'failed', 'paused', 'compensated')
  }

  async run(first: object, meanwhile: () => unknown, second: object, keys = {}) {
    const id = await this.begin(first, second, keys)
    await meanwhile()
    return this.finish(id)
  }

  when(id: string, ...statuses: string[]) {
    return this.cluster.waitFor('the run', async () => {
      const run = await this.cluster.admin(`GET /runs/${id}`)
      return statuses.includes(run.status) && run
    })
  }

  readonly forget = async (): Promise<void> => {
    for (const session of this.#sessions.splice(0)) session.forgetSession()
    await this.cluster.time.sleep(2000)
  }

  async post(tool: string): Promise<string> {
    const { result } = await this.cluster.must(this.key, `POST /tools/cart__${tool}/call`, { arguments: { item: 'x' } })
    return result.content.map(({ text }) => text).join('\n')
  }
}

function scenario(entry: object, play: (shop: Shop) => Promise<void>, config = {}) {
  const sessions: ScriptedProcess[] = []
  const script = (process: ScriptedProcess) => (sessions.push(process), cart(process))
  return simulate({ config, scripts: { 'cart.test': script } }, async (cluster) => {
    const shop = new Shop(cluster, sessions)
    if (!('auth' in config)) {
      shop.key = (await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] })).key
      await cluster.must(shop.key, 'PUT /credentials/token?personal=true', { value: 'token-of-ada' })
    }
    await cluster.admin('POST /servers', { name: 'cart', url, ...entry })
    await cluster.serverWhen('cart', ({ isServing }) => isServing)
    await cluster.time.sleep(2000)
    if ('headers' in entry) await shop.post('list')
    await play(shop)
  })
}

describe.each([
  ['with no flag', {}, {}],
  ['with a personal credential', personal, {}],
  ['without authentication', {}, { auth: {} }],
  ['with a balancing strategy', { loadBalancing: { strategy: 'round_robin' } }, {}],
  ['to a cluster with a balancing strategy', {}, { orchestration: { loadBalancing: { strategy: 'round_robin' } } }],
  ['with endpoints', endpoints, {}],
])('a URL that is added %s', (_form, entry, config) => {
  it.each([{}, { idempotent: true, retry: { maxAttempts: 3 } }])(
    'pauses a run that has written through a lost session, until a person decides: %j',
    (keys) =>
      scenario(
        entry,
        async (shop) => {
          const run = await shop.run(add, shop.forget, { ...list, ...keys })
          expect(run).toMatchObject({ status: 'paused', steps: { second: { status: 'unknown' } } })
          expect(run.steps.second.error.message).toMatch(/its session ended; this call was not sent/)
          await shop.cluster.admin(`POST /runs/${run.id}/resolve`, { outcome: 'retry' })
          expect((await shop.when(run.id, 'succeeded')).steps.second.output).toBe('cart: ')
        },
        config,
      ),
  )

  it('keeps the session of a run through a long wait, on one node', () =>
    scenario(
      entry,
      async (shop) => {
        const run = await shop.run(add, () => shop.cluster.time.sleep(2 * expiryMs), { ...list, forEach: [1, 2, 3] })
        expect([run.status, run.steps.second.output]).toEqual(['succeeded', ['cart: tea', 'cart: tea', 'cart: tea']])
      },
      config,
    ))
})

it('pauses a run whose session was on a node that has died', () =>
  scenario({}, async (shop) => {
    const id = await shop.begin(add, list)
    const { node } = (await shop.cluster.admin(`GET /runs/${id}`)).steps.first
    await shop.cluster.time.sleep(1000)
    shop.cluster.machine(node).kill()
    await shop.cluster.machine(node).start()
    await shop.cluster.time.sleep(30_000)
    expect((await shop.finish(id)).status).toBe('paused')
  }))

it('fails the step with "onUnknown: fail", and still rolls back', () =>
  scenario({}, async (shop) => {
    const compensate = { tool: 'cart__empty' }
    const failed = await shop.run({ ...add, compensate }, shop.forget, { ...list, onUnknown: 'fail' })
    const undone = await shop.run({ ...add, compensate }, shop.forget, { value: '${{ fail("no") }}' })
    expect([failed.status, undone.status]).toEqual(['compensated', 'compensated'])
  }))

it('tells a client and a caller of the HTTP API once, in the result', () =>
  scenario({}, async (shop) => {
    const client = await McpClient.connect(shop.cluster, { key: shop.key, path: '/mcp/cart' })
    for (const call of [(tool) => client.call(tool, { item: 'x' }), (tool) => shop.post(tool)]) {
      expect([await call('add'), await call('list')]).toEqual(['added', 'cart: x'])
      await shop.forget()
      expect(await call('list')).toMatch(/^cart: \nNote: server cart lost its session before this call/)
      await shop.cluster.time.sleep(500)
      expect(await call('list')).toBe('cart: ')
    }
  }))

it('reports no loss to a caller of the HTTP API whose calls are balanced over endpoints', () =>
  scenario(endpoints, async (shop) => {
    for (let calls = 0; calls < 4; calls += 1) {
      expect(await shop.post('add')).toBe('added')
      await shop.cluster.time.sleep(500)
    }
  }))

const nothing = (): void => undefined
const plainUses: Record<string, [play: (shop: Shop) => Promise<{ status: string }>, entry?: object]> = {
  'the session lives': [(shop) => shop.run(add, nothing, list)],
  'it has only read': [(shop) => shop.run(list, shop.forget, list)],
  'it writes only after the loss': [(shop) => shop.run(list, shop.forget, add)],
  'it does not call the server again': [(shop) => shop.run(add, shop.forget, { value: 1 })],
  'only its user has written': [(shop) => shop.post('add').then(() => shop.run(list, shop.forget, list))],
  'only an earlier run has written': [(s) => s.run(add, nothing, list).then(() => s.run(list, s.forget, list))],
  'it writes many items at once': [(shop) => shop.run({ ...add, forEach: [1, 2, 3, 4, 5, 6] }, nothing, list)],
  'the tool is marked as read-only': [(s) => s.run(add, s.forget, list), { tools: { add: { readOnly: true } } }],
  'the server is stateless': [(shop) => shop.run(add, shop.forget, list), { state: 'stateless' }],
  'the server has no sessions': [(shop) => shop.run(add, nothing, add), { url: 'http://cart.test/plain' }],
  'its calls are balanced': [(shop) => shop.run(add, nothing, { ...add, forEach: [1, 2, 3] }), { affinity: 'none' }],
}

it.each(Object.entries(plainUses))('lets a run succeed if %s', (_use, [play, entry = {}]) =>
  scenario(entry, async (shop) => expect((await play(shop)).status).toBe('succeeded')),
)

it('writes the key for a new URL only, and keeps it when the entry is replaced', () =>
  scenario({}, async ({ cluster }) => {
    const keyOf = async (name: string) => (await cluster.admin(`GET /servers/${name}`)).definition.lostState
    await cluster.admin('POST /servers', { name: 'none', url, state: 'stateless' })
    await cluster.admin('POST /servers', { name: 'own', url, isolation: 'principal' })
    for (const name of ['cart', 'none', 'applied']) await cluster.admin(`PUT /servers/${name}`, { entry: { url } })
    expect(await Promise.all(['cart', 'applied', 'none', 'own'].map(keyOf))).toEqual([
      'notify',
      'notify',
      undefined,
      undefined,
    ])
  }))
