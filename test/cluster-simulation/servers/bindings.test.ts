/** A binding outlives its process, and its owner's clients learn when the process is another. */
import { describe, expect, it } from 'vitest'
import { leaderOf, simulate } from '../world/cluster.ts'

const tokens = { valid: 'token-1' }
const scripts = {
  async counter(process) {
    await process.sleep(Number(process.link.env.START_MS ?? 0))
    if (process.link.env.BAD) throw new Error('no such module')
    let count = 0
    const hang = () => new Promise(() => undefined)
    const bare = () => ({ structuredContent: {} })
    return { tools: { count: async ({ ms = 0 }) => (await process.sleep(ms), String((count += 1))), hang, bare } }
  },
  'api.test': ({ link }) => ({
    tools: { count: (_input, _params, request) => (link.headers['x-key'] === tokens.valid ? 'ok' : request.fail(401)) },
    capabilities: { tools: {}, tasks: {} },
  }),
}

function scenario({ entry, nodes = 1, config = {}, before = async (_cluster) => undefined }, play) {
  return simulate({ nodes, config, scripts }, async (cluster) => {
    await before(cluster)
    await cluster.admin('POST /servers', { name: 's', ...(!entry.url && { command: 'counter' }), ...entry })
    await cluster.serverWhen('s', ({ isServing }) => isServing)
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] })
    await cluster.time.sleep(500)
    const call = async (body = {}, options?) => {
      const { result, error } = (await cluster.send(key, 'POST /tools/s__count/call', body, options)).body
      return error?.details?.stateLost || result?._meta?.['quorate/stateLost']
        ? 'told'
        : (error?.code ?? result.content[0].text)
    }
    /** Opens the session of an editor, and returns the function that calls in it. */
    async function open() {
      let [session, id] = [undefined, 0]
      async function post(method, params, machine?) {
        const headers = {
          authorization: `Bearer ${key}`,
          'content-type': 'application/json',
          accept: 'application/json, text/event-stream',
          ...(session && { 'mcp-session-id': session }),
        }
        const body = JSON.stringify({ jsonrpc: '2.0', id: (id += 1), method, params })
        const response = await cluster.fetch('/mcp', { method: 'POST', headers, body, timeoutMs: 60_000 }, machine)
        session ??= response.headers['mcp-session-id']
        return response.status === 200 ? (/"text":"(\w+)"/.exec(response.text)?.[1] ?? response.text) : response.status
      }
      await post('initialize', {
        protocolVersion: '2025-11-25',
        capabilities: { roots: {} },
        clientInfo: { name: 't', version: '1' },
      })
      return (machine?) => post('tools/call', { name: 's__count' }, machine)
    }
    await play({ cluster, key, call, open })
  })
}

describe('a session', () => {
  const config = { mcp: { sessionIdleMs: 120_000 } }
  const entry = { isolation: 'session' }

  it('keeps its process through a sleep of the machine, and still ends when its client is silent', () =>
    scenario({ entry, config }, async ({ cluster, open }) => {
      const count = await open()
      expect(await count()).toBe('1')
      await cluster.time.sleep(1000)
      const thaw = cluster.machines[0].freeze()
      await cluster.time.sleep(3_600_000)
      thaw()
      await cluster.time.sleep(60_000)
      expect(await count()).toBe('2')
      await cluster.time.sleep(155_000)
      expect(await count()).toBe(404)
    }))

  it('leaves no process behind once it is abandoned', () =>
    scenario({ entry, config }, async ({ cluster, open }) => {
      for (let count = 0; count < 20; count += 1) await (await open())()
      const own = cluster.processesOf('s').slice(-20)
      expect(own).toHaveLength(20)
      await cluster.time.sleep(155_000)
      expect(own.filter(({ isAlive }) => isAlive)).toHaveLength(0)
    }))

  it('outlasts a lost quorum, which a key does not', () =>
    scenario(
      { entry: { ...entry, placement: { where: { node: 'n1' } } }, config, nodes: 3 },
      async ({ cluster, open }) => {
        const count = await open()
        await count()
        const { key } = await cluster.admin('POST /keys', { name: 'brief', roles: ['client'], expiresInMs: 100_000 })
        for (const machine of cluster.machines.slice(1)) machine.kill()
        await cluster.time.sleep(150_000)
        await cluster.start()
        await cluster.time.sleep(5000)
        expect([await count(), (await cluster.send(key, 'GET /whoami')).status]).toEqual(['2', 401])
      },
    ))

  it('stays with the process to which a node with an old pin has led it', () =>
    scenario({ entry: { ...entry, placement: { replicas: 5 } }, config, nodes: 5 }, async ({ cluster, open }) => {
      await cluster.time.sleep(3000)
      const count = await open()
      await count()
      await cluster.time.sleep(500)
      const [{ id, pins }] = cluster.machines[0].parts.cluster.state.clientSessions()
      // The node that is cut off from the leader must still reach the node of the old pin.
      const leader = cluster.machines.find((each) => each.id !== pins.get('s'))
      if (leaderOf(cluster) !== leader) await cluster.admin('POST /raft/transfer', { to: leader.id, forward: true })
      await cluster.time.sleep(500)
      const [behind, next] = cluster.machines.filter((each) => each !== leader && each.id !== pins.get('s'))
      const heal = cluster.network.cut([behind.id], [leader.id])
      leader.parts.servers.bindings.sessions.pin(id, 's', next.id)
      await cluster.time.sleep(500)
      expect(await count(next)).toContain('stateLost')
      expect([await count(next), await count(next)]).toEqual(['1', '2'])
      await cluster.time.sleep(1000)

      expect(await count(behind)).toContain('stateLost')
      expect(await count(behind)).toBe('1')
      heal()
      await cluster.time.sleep(3000)
      expect(await count(behind)).toBe('2')
    }))

  it('moves to a new credential as soon as that works, if the old one is refused', () => {
    const before = (cluster) => cluster.admin('PUT /credentials/key', { value: (tokens.valid = 'token-1') })
    const remote = { url: 'http://api.test/', headers: { 'x-key': '${credential:key}' } }
    return scenario({ entry: remote, before }, async ({ cluster, open }) => {
      const count = await open()
      expect(await count()).toBe('ok')
      tokens.valid = 'token-2'
      expect(await count()).toContain('401')
      await cluster.admin('PUT /credentials/key', { value: 'token-2' })
      await cluster.time.sleep(1000)
      expect(await count()).toBe('ok')
    })
  })
})

it.each([
  ['is not written', {}, {}, 100],
  ['is not written, and memory is short', {}, { processMemory: '2100MiB' }, 70],
  ['is written', { isolatedMax: 64 }, {}, 64],
])(
  'gives editors processes beyond the first 64 while there is capacity, if isolatedMax %s',
  (_, entry, node, running) =>
    scenario({ entry, config: { node } }, async ({ cluster, open }) => {
      for (let editor = 0; editor < 100; editor += 1) expect(await (await open())()).toBe('1')
      await cluster.time.sleep(1000)
      expect(cluster.processesOf('s')).toHaveLength(running)
    }),
)

it('still reports lost state if the client of the first call, which has an idempotency key, has disconnected', () => {
  const entry = { isolation: 'principal', lostState: 'notify', placement: { where: { node: 'n1' } } }
  return scenario({ entry, nodes: 3 }, async ({ cluster, key, call }) => {
    await call()
    for (const process of cluster.processesOf('s')) process.exit(1)
    await cluster.time.sleep(2000)
    const options = { machine: cluster.machine('n2'), timeoutMs: 500, headers: { 'idempotency-key': 'k' } }
    await call({ arguments: { ms: 2000 } }, options)
    await cluster.time.sleep(3000)
    // This result has no content that could carry the lost-state notification.
    await cluster.must(key, 'POST /tools/s__bare/call', {})
    expect([await call(), await call()]).toEqual(['told', '3'])
  })
})

it.each([
  ['sleeps', { idleMs: 1000 }],
  ['holds a device', { resources: { gpu: 1 } }],
])("tests the update of a personal server that %s with its last user's account", (_, placement) => {
  const entry = { env: { T: '${personal:token}' }, placement }
  return scenario({ entry, config: { node: { capacity: { gpu: ['gpu0'] } } } }, async ({ cluster, key, call }) => {
    await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
    await call()
    await cluster.time.sleep(3000)
    await cluster.admin('PATCH /servers/s', { env: { BAD: '1' } })
    const { rollout } = await cluster.serverWhen('s', (view) => !['running', 'none'].includes(view.rollout.status))
    expect([rollout.status, await call()]).toEqual(['rolled-back', 'told'])
  })
})

it('tests the update of a personal server with a user who comes during its canary phase', () => {
  const entry = { env: { T: '${personal:token}' }, rollout: { healthyMs: 3000 } }
  return scenario({ entry, nodes: 1 }, async ({ cluster, key, call }) => {
    await cluster.admin('PATCH /servers/s', { env: { BAD: '1' } })
    await cluster.time.sleep(1000)
    await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
    await call()
    const { rollout } = await cluster.serverWhen('s', (view) => !['running', 'none'].includes(view.rollout.status))
    expect([rollout.status, await call()]).toEqual(['rolled-back', '2'])
  })
})

it.each([{}, { isolation: 'principal' }])('tries the update of a personal server in a full budget, with %o', (keys) => {
  const entry = { ...keys, env: { T: '${personal:token}', START_MS: '2000' }, rollout: { healthyMs: 500 } }
  return scenario({ entry, config: { node: { processMemory: '50MiB' } } }, async ({ cluster, key, call }) => {
    await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
    await call()
    await cluster.admin('PATCH /servers/s', { env: { BAD: '1' } })
    const { rollout } = await cluster.serverWhen('s', (view) => !['running', 'none'].includes(view.rollout.status))
    expect([rollout.status, await call()]).toEqual(['rolled-back', '2'])

    await cluster.admin('PATCH /servers/s', { env: { TAG: '2' } })
    await cluster.serverWhen('s', (view) => view.rollout.status === 'complete')
    await cluster.time.sleep(40_000)
    await call()
    expect(cluster.processesOf('s').map(({ link }) => link.env.TAG)).toEqual(['2'])
  })
})

describe('the update of a personal server on a node without users', () => {
  const personal = { env: { T: '${personal:token}' }, isolation: 'principal' }
  const endOfRollout = async (cluster) =>
    (await cluster.serverWhen('s', (view) => !['running', 'none'].includes(view.rollout.status))).rollout.status

  it.each([0, 100, 1000])('keeps the working version if the drain began %i ms earlier', (earlierMs) => {
    const entry = {
      ...personal,
      env: { ...personal.env, START_MS: '3000' },
      placement: { replicas: 1 },
      rollout: { healthyMs: 500 },
    }
    return scenario({ entry, nodes: 3 }, async ({ cluster, key, call }) => {
      await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
      await call()
      const [{ machine: drained }] = cluster.processesOf('s')
      const options = { machine: cluster.machines.find((machine) => machine !== drained) }
      await cluster.admin(`POST /nodes/${drained.id}/drain`, {}, options)
      await cluster.time.sleep(earlierMs)
      await cluster.admin('PATCH /servers/s', { env: { BAD: '1' } }, options)
      expect(await endOfRollout(cluster)).toBe('rolled-back')
      await cluster.waitFor('the move', () => drained.children.size === 0)
      expect([await call({}, options), await call({}, options)]).toEqual(['told', '1'])
    })
  })

  it("passes no bad version anywhere, and keeps no process of another node's user", () =>
    scenario(
      { entry: { ...personal, placement: { users: 'spread' }, rollout: { parallel: 3, healthyMs: 0 } }, nodes: 3 },
      async ({ cluster, key, call }) => {
        await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
        await call()
        const [{ machine: home }] = cluster.processesOf('s')
        await cluster.admin('PATCH /servers/s', { env: { BAD: '1', START_MS: '1000' } })
        expect(await endOfRollout(cluster)).toBe('rolled-back')
        expect(cluster.lines.filter(({ event }) => event === 'replica-trial-passed')).toEqual([])

        await cluster.admin('PATCH /servers/s', { env: { TAG: '2' } })
        await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
        expect([...new Set(cluster.processesOf('s').map(({ machine }) => machine.id))]).toEqual([home.id])
      },
    ))
})

it('serves a waiting call between updates of a slow server that holds a device', () => {
  const entry = { env: { START_MS: '3000' }, placement: { resources: { gpu: 1 } } }
  return scenario({ entry, config: { node: { capacity: { gpu: ['gpu0'] } } } }, async ({ cluster, call }) => {
    const updates = (async () => {
      for (let tag = 0; tag < 10; tag += 1) {
        await cluster.admin('PATCH /servers/s', { env: { TAG: String(tag) } })
        await cluster.time.sleep(2000)
      }
    })()
    await cluster.time.sleep(1000)
    expect(await call({}, { timeoutMs: 8000 })).toBe('1')
    await updates
    await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
    expect(cluster.processesOf('s').map(({ link }) => link.env.TAG)).toEqual(['9'])
  })
})

it("shows another node's open circuit breaker for as long as it refuses calls", () => {
  const entry = { timeoutMs: 200, affinity: 'none', placement: { where: { node: 'n1' } } }
  return scenario({ entry, nodes: 3 }, async ({ cluster, key }) => {
    const [n1, n2] = cluster.machines
    for (let count = 0; count < 5; count += 1) await cluster.send(key, 'POST /tools/s__hang/call', {}, { machine: n2 })
    const shown = async (afterMs) => {
      await cluster.time.sleep(afterMs)
      const [{ health, reason }] = (await cluster.admin('GET /servers/s', undefined, { machine: n1 })).replicas
      return [health, reason]
    }
    expect(await shown(3000)).toEqual(['unhealthy', 'its circuit breaker is open on n2'])
    expect(await shown(30_000)).toEqual(['healthy', ''])
  })
})

it('opens no circuit breaker for the calls that an update has ended', () =>
  scenario({ entry: { placement: { exclusive: true }, rollout: { drainMs: 500 } } }, async ({ cluster, key, call }) => {
    const hanging = Array.from({ length: 6 }, () => cluster.send(key, 'POST /tools/s__hang/call', {}))
    await cluster.time.sleep(100)
    await cluster.admin('PATCH /servers/s', { env: { TAG: '2' } })
    expect((await Promise.all(hanging)).map(({ body }) => body.error.code)).toEqual(Array(6).fill('outcome-unknown'))
    expect(await call()).toBe('1')
  }))

describe('a replica that has prepared a process for a session of a draining node', () => {
  const entry = { env: { START_MS: '2000' }, placement: { replicas: 2, idleMs: 5000 } }
  const config = { node: { drainTimeoutMs: 40_000 } }

  it.each(['completes', 'is cancelled'])('stays awake until the drain %s, and sleeps afterwards', (ending) =>
    scenario({ entry, config, nodes: 2 }, async ({ cluster, open }) => {
      const running = () => cluster.processesOf('s').filter(({ isAlive }) => isAlive)
      const count = await open()
      // Both replicas fall asleep, and the first call wakes one.
      await cluster.time.sleep(10_000)
      await count()
      const home = running()[0].machine
      const other = cluster.machines.find((machine) => machine !== home)
      async function callEverySecond(times) {
        for (let call = 1; call < times; call += 1) await count(other).then(() => cluster.time.sleep(1000))
        return Number(await count(other))
      }
      await cluster.admin(`POST /nodes/${home.id}/drain`, {})
      expect(await callEverySecond(20)).toBe(21)
      const prepared = running().filter(({ machine }) => machine === other)
      expect(prepared.length).toBe(1)

      const moves = ending === 'completes'
      if (!moves) await cluster.admin(`DELETE /nodes/${home.id}/drain`)
      // After a move, the count begins again in the prepared process.
      const hasMoved = (await callEverySecond(25)) < 25
      expect({ hasMoved, isAlive: prepared[0].isAlive }).toEqual({ hasMoved: moves, isAlive: moves })
      await cluster.time.sleep(15_000)
      expect(running().length).toBe(0)
    }),
  )
})
