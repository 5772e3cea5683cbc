import { describe, expect, it } from 'vitest'
import { processesState } from '../../../src/features/servers/bindings/state.ts'
import { adminKey, isolate, simulate } from '../world/cluster.ts'

/** `unlock` gives the process a further tool, and says nothing. */
function notes(lists) {
  return async (process) => {
    await process.sleep(Number(process.link.env.START_MS ?? 0))
    const read = ({ ms = 0 }) => process.sleep(ms).then(() => 'ok')
    const tools = { read, unlock: () => ((tools.secret = () => 'ok'), 'ok') }
    const list = () => {
      lists.push(process)
      return { tools: Object.keys(tools).map((name) => ({ name, inputSchema: { type: 'object' } })) }
    }
    process.addTool = (name) => {
      tools[name] = () => 'ok'
      process.send({ method: 'notifications/tools/list_changed' })
    }
    return { tools, methods: { 'tools/list': list }, capabilities: { tools: { listChanged: true } } }
  }
}

function scenario({ entry, config = {}, nodes = 1, roles = ['client'] }, play) {
  const lists = []
  return simulate({ nodes, config, scripts: { notes: notes(lists) } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'notes', command: 'notes', ...entry })
    await cluster.serverWhen('notes', ({ isServing }) => isServing)
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles })
    await cluster.time.sleep(500)
    async function call(tool, options?) {
      const startedAt = cluster.time.elapsed
      const { body } = await cluster.send(key, `POST /tools/notes__${tool}/call`, {}, options)
      return { error: body.error?.message, ms: cluster.time.elapsed - startedAt }
    }
    const names = async () =>
      (await cluster.must(key, 'GET /tools')).tools.map(({ name }) => name).filter((name) => name.startsWith('notes'))
    await play({ cluster, key, call, names, lists })
  })
}

describe("the list of a caller's own process", () => {
  it('is kept until the process announces a change or runs a call', () =>
    scenario({ entry: { isolation: 'principal' } }, async ({ cluster, call, names, lists }) => {
      await call('read')
      await names()
      const [own, count] = [lists.at(-1), lists.length]
      await cluster.time.sleep(120_000)
      expect(await names()).toEqual(['notes__read', 'notes__unlock'])
      expect(lists.slice(count)).not.toContain(own)

      own.addTool('added')
      await cluster.time.sleep(10)
      expect(await names()).toContain('notes__added')
      await call('unlock')
      expect(await names()).toContain('notes__secret')
    }))

  it('satisfies a policy while an update still leaves the caller on the old process', () => {
    const entry = { isolation: 'principal', lostState: 'notify', env: { T: '${personal:token}', START_MS: '3000' } }
    const policies = [{ name: 'p', tools: ['notes__unlock'], deny: 'No' }]
    return scenario({ entry, config: { policies } }, async ({ cluster, key, call }) => {
      const other = (await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })).key
      for (const each of [key, other])
        await cluster.must(each, 'PUT /credentials/token?personal=true', { value: 'token-1' })
      await call('read')
      await cluster.admin('PATCH /servers/notes', { env: { ...entry.env, TAG: '2' } })
      const errors = []
      for (let count = 0; count < 100; count += 1) {
        // The most recent user tries the new version, so the other one's process starts only after the canary phase.
        const asked = cluster.send(other, 'POST /tools/notes__read/call', {})
        await cluster.time.sleep(200)
        errors.push((await call('read')).error, (await asked).body.error?.message)
      }
      expect(errors.filter(Boolean)).toEqual([])
    })
  })
})

it("starts the process of a caller without a session before a drain moves it, with isolation: 'session'", () => {
  const entry = { isolation: 'session', env: { START_MS: '3000' } }
  return scenario({ entry, nodes: 3 }, async ({ cluster, call }) => {
    await cluster.time.sleep(4000)
    await call('read')
    await cluster.time.sleep(4000)
    const host = cluster.machines.find(({ parts }) => parts.servers.upstreams.get('notes')?.activeUsers().length > 0)
    const machine = cluster.machines.find((each) => each !== host)
    await cluster.admin(`POST /nodes/${host.id}/drain`, {})
    const waits = []
    for (let count = 0; count < 40; count += 1) {
      waits.push((await call('read', { machine })).ms)
      await cluster.time.sleep(500)
    }
    expect(Math.max(...waits)).toBeLessThan(3000)
  })
})

it('tells a caller whose call a thawed node has run on a process that was replaced meanwhile', () =>
  scenario({ entry: { isolation: 'principal' }, nodes: 3 }, async ({ cluster, call }) => {
    await call('unlock')
    await cluster.time.sleep(1000)
    const host = cluster.machines.find(({ parts }) => parts.servers.upstreams.get('notes')?.activeUsers().length > 0)
    const machine = cluster.machines.find((each) => each !== host)
    const thaw = host.freeze()
    await cluster.time.sleep(10_000)
    expect((await call('unlock', { machine })).error).toContain('lost')
    expect((await call('unlock', { machine })).error).toBeUndefined()
    await cluster.time.sleep(1000)
    const stale = call('unlock', { machine: host })
    await cluster.time.sleep(100)
    thaw()
    expect((await stale).error).toBeUndefined()
    await cluster.time.sleep(3000)
    expect((await call('unlock', { machine })).error).toContain('lost')
    expect((await call('unlock', { machine })).error).toBeUndefined()
  }))

it('tells a caller whose first process ran on a node that was cut off, once that node reconnects', () =>
  scenario({ entry: { isolation: 'session' }, nodes: 3 }, async ({ cluster, call }) => {
    const [machine, , cutOff] = cluster.machines
    const repair = isolate(cluster, cutOff.id)
    await cluster.time.sleep(10_000)
    expect((await call('unlock', { machine: cutOff })).error).toBeUndefined()
    // A call at about the time of the replacement would be reported for another reason.
    await cluster.time.sleep(3000)
    expect((await call('unlock', { machine })).error).toBeUndefined()
    await cluster.time.sleep(1000)
    repair()
    await cluster.time.sleep(20_000)
    expect((await call('unlock', { machine })).error).toContain('lost')
    expect((await call('unlock', { machine })).error).toBeUndefined()
  }))

it.each(['fail', 'notify'])(
  'repeats the notice of lostState: %s with a call whose first answer was lost between nodes',
  (lostState) => {
    const entry = {
      isolation: 'principal',
      lostState,
      placement: { where: { node: 'n1' } },
      tools: { read: { readOnly: true } },
    }
    return scenario({ entry, nodes: 3 }, async ({ cluster, key, call }) => {
      const [host, machine] = cluster.machines
      const read = async () =>
        JSON.stringify((await cluster.send(key, 'POST /tools/notes__read/call', {}, { machine })).body)
      await call('unlock', { machine })
      await cluster.admin('POST /servers/notes/restart', {})
      await cluster.time.sleep(30_000)
      const thaw = host.freeze()
      const repeated = read()
      await cluster.time.sleep(100)
      const repair = isolate(cluster, host.id)
      thaw()
      await cluster.time.sleep(5000)
      repair()
      expect(await repeated).toContain('stateLost')
      const next = await read()
      expect(next).toContain('"ok"')
      expect(next).not.toContain('stateLost')
    })
  },
)

it('starts a one-off run without waiting for a restarted personal server that it does not name', () =>
  scenario(
    { entry: { env: { T: '${personal:token}', START_MS: '3000' } }, roles: ['admin'] },
    async ({ cluster, key, call }) => {
      await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
      await call('read')
      await cluster.time.sleep(1000)
      await cluster.admin('POST /servers/notes/restart', {})
      await cluster.time.sleep(500)
      const waitOf = async (step) => {
        const startedAt = cluster.time.elapsed
        await cluster.must(key, 'POST /runs', { definition: { steps: { step } } })
        return cluster.time.elapsed - startedAt
      }
      expect(await waitOf({ value: 1 })).toBeLessThan(1000)
      expect(await waitOf({ tool: 'notes__read' })).toBeGreaterThan(1000)
    },
  ))

it.each([
  { isolation: 'session' },
  { isolation: 'principal', lostState: 'fail', tools: { read: { readOnly: true }, unlock: { readOnly: true } } },
])("keeps a caller's process of a server with isolation: $isolation where a move would improve the balance", (keys) =>
  scenario({ entry: { ...keys, placement: { replicas: 2 } }, nodes: 3 }, async ({ cluster }) => {
    const hosts = async () => (await cluster.admin('GET /servers/notes')).replicas.map(({ node }) => node)
    const before = await hosts()
    for (const name of ['a', 'b'])
      await cluster.admin('POST /servers', {
        name,
        command: 'notes',
        placement: { replicas: 1, where: { node: before[0] } },
      })
    await cluster.time.sleep(120_000)
    expect(await hosts()).toEqual(before)
  }),
)

it("leaves a client on its new process while its account's calls keep the old version", () => {
  const entry = { isolation: 'session', env: { T: '${personal:token}', START_MS: '3000' } }
  return scenario({ entry }, async ({ cluster, key }) => {
    await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
    const headers = {
      authorization: `Bearer ${key}`,
      accept: 'application/json, text/event-stream',
      'content-type': 'application/json',
      'mcp-protocol-version': '2026-07-28',
      'mcp-method': 'tools/call',
      'mcp-name': 'notes__unlock',
    }
    const _meta = {
      'io.modelcontextprotocol/protocolVersion': '2026-07-28',
      'io.modelcontextprotocol/clientCapabilities': {},
    }
    const body = JSON.stringify({
      jsonrpc: '2.0',
      id: 1,
      method: 'tools/call',
      params: { name: 'notes__unlock', _meta },
    })
    const isTold = async () =>
      (await cluster.fetch('/mcp', { method: 'POST', headers, body, timeoutMs: 60_000 })).text.includes('lost')
    await isTold()
    const long = cluster.send(key, 'POST /tools/notes__read/call', { arguments: { ms: 25_000 } })
    await cluster.time.sleep(4000)
    await cluster.admin('PATCH /servers/notes', { env: { ...entry.env, TAG: '2' } })
    const notices = []
    while (notices.length < 40) notices.push(await cluster.time.sleep(1000).then(isTold))
    expect((await long).body.error).toBeUndefined()
    expect(notices.filter(Boolean)).toHaveLength(1)
  })
})

it('ends a process that a waiting call starts after its key was revoked', () => {
  const entry = { isolation: 'principal', env: { START_MS: '3000' }, concurrencyMax: 1 }
  return scenario({ entry }, async ({ cluster, call }) => {
    const other = (await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })).key
    const owners = () => cluster.machines[0].parts.servers.upstreams.get('notes').activeUsers()
    const first = cluster.send(other, 'POST /tools/notes__unlock/call', {})
    await cluster.time.sleep(100)
    const waiting = call('unlock')
    await cluster.time.sleep(1000)
    await cluster.admin('DELETE /keys/ada')
    await Promise.all([first, waiting])
    await cluster.time.sleep(2000)
    expect(owners().map(({ context }) => context.principal.id)).toEqual(['key:bob'])
  })
})

describe("a session's own process", () => {
  async function openSession(cluster, key, capabilities = {}) {
    let [session, id] = [undefined, 0]
    async function post(method, params, machine?) {
      const headers = {
        authorization: `Bearer ${key}`,
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
        ...(session && { 'mcp-session-id': session }),
      }
      const body = JSON.stringify({ jsonrpc: '2.0', id: (id += 1), method, params })
      const startedAt = cluster.time.elapsed
      const response = await cluster.fetch('/mcp', { method: 'POST', headers, body, timeoutMs: 60_000 }, machine)
      session ??= response.headers['mcp-session-id']
      return { isTold: response.text.includes('lost'), ms: cluster.time.elapsed - startedAt }
    }
    await post('initialize', {
      protocolVersion: '2025-11-25',
      capabilities,
      clientInfo: { name: 't', version: '1' },
    })
    const call = (machine?) => post('tools/call', { name: 'notes__unlock' }, machine)
    await call()
    await cluster.time.sleep(1000)
    const host = cluster.machines.find(({ parts }) => parts.servers.upstreams.get('notes')?.activeUsers().length > 0)
    return { session, call, host, others: cluster.machines.filter((each) => each !== host) }
  }

  it('is given up with a lost-state notification if a node that was cut off has served the session from an older one', () =>
    scenario({ entry: { isolation: 'session' }, nodes: 3 }, async ({ cluster, key }) => {
      const { call, host, others } = await openSession(cluster, key)
      const heal = cluster.network.cut(
        [host.id],
        others.map(({ id }) => id),
      )
      await cluster.time.sleep(10_000)
      expect([await call(others[0]), await call(others[0])]).toMatchObject([{ isTold: true }, { isTold: false }])
      await cluster.time.sleep(1000)
      expect((await call(host)).isTold).toBe(false)
      heal()
      await cluster.time.sleep(8000)
      expect([await call(others[0]), await call(others[0])]).toMatchObject([{ isTold: true }, { isTold: false }])
    }))

  // A principal's pin is chosen afresh after the partition, so it stays on only one of the two other nodes.
  it.each([
    ['session', 'stays down', 0],
    ['session', 'restarts', 0],
    ['session', 'lasts', 0],
    ['principal', 'stays down', 0],
    ['principal', 'stays down', 1],
  ])(
    'repeats the lost-state notification after a late move only if the former node cannot report: isolation %s, the node %s (%i)',
    (isolation, fate, index) =>
      scenario({ entry: { isolation }, nodes: 3 }, async ({ cluster, key }) => {
        const { call, host, others } = await openSession(cluster, key)
        const cutOff = others[index]
        const heal = isolate(cluster, cutOff.id)
        await cluster.time.sleep(10_000)
        expect([await call(cutOff), await call(cutOff)]).toMatchObject([{ isTold: true }, { isTold: false }])
        await cluster.time.sleep(2000)
        if (fate !== 'lasts') {
          await call(host)
          await cluster.time.sleep(2000)
          host.kill()
        }
        if (fate === 'restarts') await host.start()
        heal()
        await cluster.time.sleep(15_000)
        expect([await call(cutOff), await call(cutOff)]).toMatchObject([
          { isTold: fate !== 'lasts' },
          { isTold: false },
        ])
      }),
  )

  it.each(['stops', 'lasts'])('tells a client that only the other side of a late move knew, if its node %s', (fate) =>
    scenario({ entry: { isolation: 'principal' }, nodes: 3 }, async ({ cluster, key, call: callApi }) => {
      const { call, host, others } = await openSession(cluster, key)
      const [cutOff] = others
      const heal = isolate(cluster, cutOff.id)
      await cluster.time.sleep(10_000)
      expect((await callApi('unlock', { machine: host })).error).toBeUndefined()
      await cluster.time.sleep(2000)
      await call(cutOff)
      await cluster.time.sleep(2000)
      if (fate === 'stops') host.kill()
      heal()
      await cluster.time.sleep(15_000)
      await call(cutOff)
      expect((await callApi('unlock', { machine: cutOff })).error ?? 'no notice').toContain('lost')
      expect((await callApi('unlock', { machine: cutOff })).error).toBeUndefined()
    }),
  )

  it.each([0, 1])('does not tell a client whose first call came after a late move (%i)', (index) =>
    scenario({ entry: { isolation: 'principal' }, nodes: 3 }, async ({ cluster, key, call: callApi }) => {
      const { call, host, others } = await openSession(cluster, key)
      const machine = others[index]
      const heal = isolate(cluster, machine.id)
      await cluster.time.sleep(10_000)
      await call(machine)
      await cluster.time.sleep(2000)
      host.kill()
      heal()
      const { records } = machine.parts.cluster.module(processesState).tables
      while (records.entries().some(([, { node }]) => node === host.id)) await cluster.time.sleep(100)
      await cluster.time.sleep(2000)
      await call(machine)
      const first = await callApi('unlock', { machine })
      await cluster.time.sleep(10_000)
      expect([first.error, (await callApi('unlock', { machine })).error]).toEqual([undefined, undefined])
    }),
  )

  it('is given up with a lost-state notification if two nodes have served the session while neither had a leader', () =>
    scenario({ entry: { isolation: 'session' }, nodes: 3 }, async ({ cluster, key }) => {
      const { call, host, others } = await openSession(cluster, key)
      others[1].kill()
      const heal = cluster.network.cut([host.id], [others[0].id])
      await cluster.time.sleep(10_000)
      expect([await call(others[0]), await call(others[0])]).toMatchObject([{ isTold: true }, { isTold: false }])
      await cluster.time.sleep(1000)
      expect((await call(host)).isTold).toBe(false)
      await cluster.time.sleep(10_000)
      heal()
      await cluster.time.sleep(8000)
      expect([await call(others[0]), await call(others[0])]).toMatchObject([{ isTold: true }, { isTold: false }])
    }))

  it.each([{}, { T: '${personal:token}' }])(
    'does not displace the process that other callers need after a drain, with %o',
    (env) => {
      const entry = { env: { ...env, START_MS: '3000' }, placement: { replicas: 1 } }
      return scenario({ entry, nodes: 3 }, async ({ cluster, key, call }) => {
        if (env.T) await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
        await call('read')
        const { host, others } = await openSession(cluster, key, { elicitation: {} })
        await cluster.admin(`POST /nodes/${host.id}/drain`, {})
        const waits = []
        while (waits.length < 15)
          waits.push((await cluster.time.sleep(1000).then(() => call('read', { machine: others[0] }))).ms)
        expect(Math.max(...waits)).toBeLessThan(1000)
      })
    },
  )

  it('has a successor on another node before a drain ends', () =>
    scenario({ entry: { isolation: 'session', env: { START_MS: '3000' } }, nodes: 3 }, async ({ cluster, key }) => {
      const { call, host, others } = await openSession(cluster, key)
      await cluster.admin(`POST /nodes/${host.id}/drain`, {})
      const calls = []
      while (!calls.at(-1)?.isTold && calls.length < 100)
        calls.push(await cluster.time.sleep(1000).then(() => call(others[0])))
      expect(calls.at(-1).isTold).toBe(true)
      expect(Math.max(...calls.map(({ ms }) => ms))).toBeLessThan(1000)
    }))

  it('has a successor on another node if an update takes the server off its node', () => {
    const entry = { isolation: 'session', env: { START_MS: '3000' }, placement: { replicas: 1 } }
    return scenario({ entry, nodes: 3 }, async ({ cluster, key }) => {
      const { call, others } = await openSession(cluster, key)
      await cluster.admin('PATCH /servers/notes', {
        env: { ...entry.env, TAG: '2' },
        placement: { where: { node: others[0].id } },
        rollout: { drainMs: 5000 },
      })
      const calls = []
      while (!calls.at(-1)?.isTold && calls.length < 100)
        calls.push(await cluster.time.sleep(1000).then(() => call(others[0])))
      expect(calls.at(-1).isTold).toBe(true)
      expect(Math.max(...calls.map(({ ms }) => ms))).toBeLessThan(1000)
    })
  })

  it.each([0, 1])('has a successor on other node %i if its principal is pinned there', (index) => {
    const entry = { isolation: 'session', env: { T: '${personal:token}', START_MS: '3000' } }
    return scenario({ entry, nodes: 3 }, async ({ cluster, key }) => {
      await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
      const { call, host, others } = await openSession(cluster, key)
      void host.parts.servers.bindings.principals.move('key:ada', 'notes', others[index].id)
      await cluster.time.sleep(1000)
      await cluster.admin(`POST /nodes/${host.id}/drain`, {})
      const calls = []
      while (!calls.at(-1)?.isTold && calls.length < 100)
        calls.push(await cluster.time.sleep(1000).then(() => call(others[0])))
      expect(calls.at(-1).isTold).toBe(true)
      expect(Math.max(...calls.map(({ ms }) => ms))).toBeLessThan(1000)
    })
  })

  it("is not its account's, so a session without one follows its principal and is told once", () => {
    const entry = { env: { T: '${personal:token}' } }
    return scenario({ entry, nodes: 3 }, async ({ cluster, key, call: callByApi }) => {
      await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
      await callByApi('unlock')
      const { call, host, others } = await openSession(cluster, key)
      // The principal moves while the session is silent.
      host.kill()
      await cluster.time.sleep(20_000)
      await callByApi('unlock', { machine: others[0] })
      await host.start()
      await cluster.time.sleep(10_000)
      const turns = []
      while (turns.length < 3) turns.push([(await call()).isTold, (await callByApi('unlock')).error])
      expect(turns).toEqual([true, false, false].map((isTold) => [isTold, undefined]))
    })
  })

  it('keeps its successor if news of its pin to the draining node arrives late', () =>
    scenario({ entry: { isolation: 'session', env: { START_MS: '3000' } }, nodes: 3 }, async ({ cluster, key }) => {
      const { session, call, host, others } = await openSession(cluster, key)
      await cluster.admin(`POST /nodes/${host.id}/drain`, {})
      await cluster.time.sleep(1000)
      for (const { parts } of others) parts.servers.upstreams.pinned({ session, server: 'notes', node: host.id })
      await cluster.waitFor('the drain', () => host.parts.draining.phase === 'drained')
      const { isTold, ms } = await call(others[0])
      expect([isTold, ms < 1000]).toEqual([true, true])
    }))

  // Routing prefers one of the two other nodes, so in one case the first successor is in the wrong place.
  it.each([0, 1])('has a successor where routing takes it if other node %i returns during the drain', (index) =>
    scenario({ entry: { isolation: 'session', env: { START_MS: '3000' } }, nodes: 3 }, async ({ cluster, key }) => {
      const { call, host, others } = await openSession(cluster, key)
      const [returning, staying] = [others[index], others[1 - index]]
      await cluster.admin(`POST /nodes/${returning.id}/drain`, {})
      await cluster.waitFor('the drain', () => returning.parts.draining.phase === 'drained')
      await cluster.admin(`POST /nodes/${host.id}/drain`, {})
      await cluster.time.sleep(1000)
      await cluster.admin(`DELETE /nodes/${returning.id}/drain`)
      const calls = []
      while (!calls.at(-1)?.isTold && calls.length < 100)
        calls.push(await cluster.time.sleep(1000).then(() => call(staying)))
      expect(calls.at(-1).isTold).toBe(true)
      expect(Math.max(...calls.map(({ ms }) => ms))).toBeLessThan(1000)
    }),
  )
})

it('fails the step of a run whose key was replaced, instead of starting its process for ever', () => {
  const apiKeysWith = (key) => [
    { name: 'admin', key: adminKey, roles: ['admin'] },
    { name: 'ci', key, roles: ['client'] },
  ]
  const [oldKey, newKey] = ['old', 'new'].map((word) => `${word}-key-of-ci-0123456789`)
  const entry = { isolation: 'principal', env: { START_MS: '3000' } }
  return scenario({ entry, config: { auth: { apiKeys: apiKeysWith(oldKey) } } }, async ({ cluster }) => {
    const steps = { nap: { sleepMs: 5000 }, read: { tool: 'notes__read', dependsOn: ['nap'] } }
    const { id } = await cluster.must(oldKey, 'POST /runs', { definition: { steps } })
    cluster.machine('n1').config.auth = { apiKeys: apiKeysWith(newKey) }
    await cluster.admin('POST /config/reload', {})
    await cluster.time.sleep(30_000)
    const error = { code: 'denied', message: expect.stringContaining('the key of this run has ended') }
    expect(await cluster.admin(`GET /runs/${id}`)).toMatchObject({ status: 'failed', error })
  })
})

it("takes a session along when an update moves its account's other clients", () => {
  const entry = { isolation: 'auto', env: { T: '${personal:token}' }, rollout: { healthyMs: 200, drainMs: 60_000 } }
  return scenario({ entry }, async ({ cluster, key, call }) => {
    await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'token-1' })
    const accept = 'application/json, text/event-stream'
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', accept }
    let id = 0
    const send = (method, params) =>
      cluster.fetch('/mcp', {
        method: 'POST',
        headers,
        body: JSON.stringify({ jsonrpc: '2.0', id: ++id, method, params }),
      })
    const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
    headers['mcp-session-id'] = (await send('initialize', hello)).headers['mcp-session-id']
    const notices = { session: 0, http: 0 }
    async function callInTurn() {
      for (let count = 0; count < 5; count += 1) {
        if ((await send('tools/call', { name: 'notes__read' })).text.includes('stateLost')) notices.session += 1
        if ((await call('read')).error?.includes('lost')) notices.http += 1
        await cluster.time.sleep(500)
      }
    }
    await callInTurn()
    await cluster.admin('PATCH /servers/notes', { env: { ...entry.env, TAG: '2' } })
    await cluster.time.sleep(3000)
    await callInTurn()
    expect(notices).toEqual({ session: 1, http: 1 })
  })
})
