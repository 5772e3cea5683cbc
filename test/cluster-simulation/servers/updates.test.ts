import { describe, expect, it } from 'vitest'
import { isSettled } from '../../../src/features/servers/management/operations.ts'
import { crashing, echo, onThreeNodes } from './three-nodes.ts'

it('rolls back a URL that is wrong or fails its health check', () =>
  onThreeNodes(async ({ cluster, add, update, call }) => {
    cluster.scripts.sick = Object.assign((process) => cluster.scripts.echo(process), { check: () => 'status 500' })
    cluster.scripts.gone = () => Promise.reject(new Error('connection refused'))
    await add('web', { command: undefined, url: 'http://echo/mcp', healthCheck: { method: 'http' } }, 3)
    const unhealthy = await update('web', { url: 'http://sick/mcp' })
    expect(unhealthy.rollout).toMatchObject({ status: 'rolled-back', reason: expect.stringContaining('health check') })
    expect((await update('web', { url: 'http://gone/mcp' })).rollout.status).toBe('rolled-back')
    expect((await call('web__read')).url).toBe('http://echo/mcp')
  }))

it.each([null, 2])('names a frozen node that a rollout has left out, until it returns (replicas: %s)', (replicas) =>
  onThreeNodes(async ({ cluster, api, add, serverWhen, call }) => {
    const [frozen, other] = await add('s', { placement: replicas ? { replicas } : {} }, replicas ?? 3)
    const thaw = cluster.machine(frozen).freeze()
    await cluster.time.sleep(3000)
    await api('PATCH /servers/s', { env: { NEW: '1' } }, other)
    const complete = await serverWhen('s', ({ rollout }) => rollout.status === 'complete', other)
    expect(complete.rollout.unconfirmed).toEqual([frozen])
    thaw()
    await cluster.time.sleep(20_000)
    expect((await call('s__read', frozen)).env).toHaveProperty('NEW')
    cluster.machine(other).kill()
    await cluster.time.sleep(10_000)
    expect((await serverWhen('s', () => true, frozen)).rollout.unconfirmed).toBeUndefined()
  }),
)

it.each(['did not run the server', 'has got the new version since'])('does not name a frozen node that %s', (what) =>
  onThreeNodes(async ({ cluster, api, add, serverWhen }) => {
    const returns = what.includes('since')
    await add('other', {}, 3)
    await add('s', { placement: returns ? {} : { where: { node: 'n1' } } }, returns ? 3 : 1)
    const thaw = cluster.machine('n3').freeze()
    await cluster.time.sleep(10_000)
    await api('PATCH /servers/s', { env: { NEW: '1' } }, 'n1')
    await serverWhen('s', ({ rollout }) => rollout.status === 'complete', 'n1')
    if (returns) {
      thaw()
      await cluster.time.sleep(10_000)
      cluster.machine('n3').freeze()
    }
    await cluster.time.sleep(10_000)
    expect((await serverWhen('s', () => true, 'n1')).rollout.unconfirmed).toBeUndefined()
  }),
)

it('keeps the old process when a reloaded file cannot start, and replaces it when it can', () =>
  onThreeNodes(async ({ cluster, api, call, hostsOf, serverWhen, underLoad }) => {
    const reload = async (filed: object) => {
      cluster.machine('n1').config.mcpServers = { filed }
      expect((await api('POST /config/reload', {}, 'n1')).status).toBe(200)
    }
    await reload(echo)
    for (const { id } of cluster.machines) await hostsOf('filed', 1, { node: id })
    const pids = await underLoad('filed', async () => {
      await reload({ ...echo, args: crashing })
      const { rollout } = await serverWhen('filed', (server) => server.rollout.stderr, 'n2')
      expect(rollout).toMatchObject({ status: 'failed', stderr: ['unknown flag --prot'] })
    })
    expect(pids.size).toBe(1)
    await underLoad('filed', async () => {
      await reload({ ...echo, env: { FIXED: '1' } })
      await serverWhen('filed', ({ rollout }) => rollout.status === 'none', 'n2')
    })
    expect((await call('filed__read', 'n3')).env).toHaveProperty('FIXED')
  }))

it.each([0, 500])('completes the restart of an exclusive server whose node is drained after %i ms', (delayMs) =>
  onThreeNodes(async ({ cluster, api, add, drain, serverWhen, call }) => {
    const [host] = await add('lone', { env: { START_MS: '2000' }, placement: { replicas: 1, exclusive: true } })
    const other = cluster.machines.find(({ id }) => id !== host).id
    const { rolloutId } = (await api('POST /servers/lone/restart', { rolling: true })).body
    await cluster.time.sleep(delayMs)
    await drain(host)
    const hasEnded = ({ rollout }) => rollout.id === rolloutId && rollout.status !== 'running'
    expect((await serverWhen('lone', hasEnded, other)).rollout).toMatchObject({ status: 'complete' })
    expect((await call('lone__read', other)).node).not.toBe(host)
  }),
)

describe('sessions', () => {
  async function session(connect, name) {
    const client = await connect()
    const { pid: first, node: host } = await client.call(`${name}__read`)
    return { first, host, end: client.end, pid: async () => (await client.call(`${name}__read`)).pid }
  }

  it('stay on the old process during an update until they end, or until drainMs', () =>
    onThreeNodes(async ({ api, add, update, serverWhen, connect }) => {
      await add('kept', { isolation: 'session', placement: { replicas: 1 } })
      const old = await session(connect, 'kept')
      expect((await update('kept', { env: { A: '0' } })).rollout.status).toBe('complete')
      await api('POST /servers/kept/rollback', {})
      await serverWhen('kept', ({ version, updating }) => version === 3 && !updating)
      // The old process is current again.
      expect((await update('kept', { domains: ['undone'] })).rollout.status).toBe('complete')
      expect(await old.pid()).toBe(old.first)

      // The rollout does not wait for the session, which still has its process afterwards.
      expect(await update('kept', { env: { A: '1' } })).toMatchObject({
        rollout: { status: 'complete' },
        updating: false,
      })
      const fresh = await session(connect, 'kept')
      expect(await old.pid()).toBe(old.first)
      await old.end()
      expect(await fresh.pid()).toBe(fresh.first)

      expect((await update('kept', { env: { A: '2' }, rollout: { drainMs: 300 } })).rollout.status).toBe('complete')
      await serverWhen('kept', ({ replacements }) => replacements.length === 0)
      await expect(fresh.pid()).rejects.toThrow("lost this session's state")
      expect(await fresh.pid()).not.toBe(fresh.first)
    }))

  it('switch at once in a quick rollout, which leaves the settings as they are', () =>
    onThreeNodes(async ({ api, add, serverWhen, connect }) => {
      const rollout = { healthyMs: 86_400_000, drainMs: 86_400_000, onFailure: 'pause' }
      await add('edited', { isolation: 'session', placement: { replicas: 1 }, rollout })
      const old = await session(connect, 'edited')
      await api('PATCH /servers/edited?quick=true', { env: { A: '1' } })
      const updated = await serverWhen('edited', ({ version, updating }) => version === 2 && !updating)
      expect(updated.definition.rollout).toEqual(rollout)
      await expect(old.pid()).rejects.toThrow("lost this session's state")
      expect(await old.pid()).not.toBe(old.first)

      await api('PATCH /servers/edited?quick=true', { args: crashing })
      expect((await serverWhen('edited', (view) => view.rollout.status === 'rolled-back')).version).toBe(2)
    }))

  it('start on all nodes together in a quick rollout, and a broken edit leaves all of them serving', () =>
    onThreeNodes(async ({ cluster, api, add, call, serverWhen }) => {
      await add('edited', { placement: { replicas: 3 } }, 3)
      const { echo } = cluster.scripts
      cluster.scripts.echo = (process) => process.sleep(2000).then(() => echo(process))
      const editedAt = cluster.time.elapsed
      await api('PATCH /servers/edited?quick=true', { env: { A: '1' } })
      await serverWhen('edited', ({ version, updating }) => version === 2 && !updating)
      expect(cluster.time.elapsed - editedAt).toBeLessThan(2 * 2000)

      await api('PATCH /servers/edited?quick=true', { args: crashing })
      for (const node of ['n1', 'n2', 'n3']) await call('edited__read', node)
      const { replicas } = await serverWhen('edited', (view) => view.rollout.status === 'rolled-back' && !view.updating)
      expect(replicas.map(({ isServing }) => isServing)).toEqual([true, true, true])
    }))

  it('outlive a rebalance and a drain, while new ones go to the replacement', () =>
    onThreeNodes(async ({ add, drain, undrain, hostsOf, serverWhen, connect }) => {
      await add('ballast', { placement: { replicas: 1, where: { node: 'n1' } } })
      await drain('n3')
      // Only a server without writing tools moves for balance.
      const tools = { read: { readOnly: true }, write: { readOnly: true } }
      expect(await add('moved', { isolation: 'session', tools, placement: { replicas: 2 } }, 2)).toEqual(['n1', 'n2'])
      const sessions = []
      while (new Set(sessions.map(({ host }) => host)).size < 2) sessions.push(await session(connect, 'moved'))
      const expectIntact = async () => {
        for (const { pid, first } of sessions) expect(await pid()).toBe(first)
      }

      await undrain('n3')
      await hostsOf('moved', 3, { node: 'n1' })
      for (let count = 0; count < 4; count += 1) sessions.push(await session(connect, 'moved'))
      await expectIntact()
      expect(sessions.slice(-4).map(({ host }) => host)).not.toContain('n1')

      await drain('n2')
      await expectIntact()
      await undrain('n2')
      // Once the planner has seen the node return, only the end of the sessions can finish the move.
      await serverWhen('moved', ({ replicas }) => replicas.every(({ placement }) => !placement.includes('draining')))
      for (const { end } of sessions) await end()
      expect(await hostsOf('moved', 2, { except: 'n1' })).toEqual(['n2', 'n3'])
    }))
})

it('forgets failed starts when the definition changes, so that a drain can move the replica', () =>
  onThreeNodes(async ({ api, hostsOf, serverWhen }) => {
    await api('POST /servers', { name: 'typo', ...echo, command: 'ecko', placement: { replicas: 1 } })
    await serverWhen('typo', ({ replicas }) => replicas[0]?.placement.includes('no other node can take it'))
    expect((await api('PATCH /servers/typo', { command: 'echo' })).status).toBe(200)
    const [host] = await hostsOf('typo')
    await api(`POST /nodes/${host}/drain`, {})
    await hostsOf('typo', 1, { except: host })
  }))

it('moves an exclusive server without overlap, and back if it fails there', () =>
  onThreeNodes(async ({ add, update, serverWhen, watchExclusive }) => {
    const on = (node: string) => ({ exclusive: true, where: { node } })
    const expectTurns = watchExclusive('lone')
    await add('lone', { placement: on('n1') })
    expect((await update('lone', { placement: on('n2') })).rollout.status).toBe('complete')
    expect((await update('lone', { args: crashing, placement: on('n3') })).rollout.status).toBe('rolled-back')
    await serverWhen('lone', ({ replicas }) => replicas.some(({ node, status }) => node === 'n2' && status === 'ready'))
    expectTurns()
  }))

it('keeps the data of a volume through a good and a bad update', () =>
  onThreeNodes(async ({ add, update, call }) => {
    await add('memory', { volume: true })
    await call('memory__write', 'n1', { note: 'kept' })
    for (const [patch, status] of [
      [{ env: { A: '1' } }, 'complete'],
      [{ args: crashing }, 'rolled-back'],
    ] as const) {
      expect((await update('memory', patch)).rollout.status).toBe(status)
      expect((await call('memory__read', 'n2')).notes).toEqual(['kept'])
    }
  }))

it('verifies the update of a sleeping server', () =>
  onThreeNodes(async ({ api, update, call, serverWhen }) => {
    await api('POST /servers', { name: 'asleep', ...echo, placement: { replicas: 1, idleMs: 1000 } })
    await serverWhen('asleep', ({ status }) => status === 'sleeping')
    expect((await update('asleep', { args: crashing })).rollout.status).toBe('rolled-back')
    const { rollout } = await update('asleep', { env: { AWAKE: '1' }, rollout: { healthyMs: 2000 } })
    expect([rollout.status, (await call('asleep__read')).env.AWAKE]).toEqual(['complete', '1'])
  }))

describe.each(['n1', 'n2', 'n3'])('a failed server on %s, while commits are slow', (host) => {
  /** The first view that the CLI would take for the result of the change. */
  async function resultOf({ cluster, api, serverWhen }, patch: object) {
    await api('POST /servers', { name: 's', ...echo, args: crashing, placement: { where: { node: host } } })
    await serverWhen('s', ({ status }) => status === 'failed', 'n1')
    for (const machine of cluster.machines) machine.syncMsMax = 400
    expect((await api('PATCH /servers/s', patch, 'n1')).body).toMatchObject({ rolloutId: null })
    return serverWhen('s', (view) => !view.updating && isSettled(view), 'n1')
  }

  it('is updating until its corrected version serves', () =>
    onThreeNodes(async (world) => expect((await resultOf(world, { args: [] })).status).toBe('ready')))

  it('stops updating if its next version fails too', () =>
    onThreeNodes(async (world) => expect((await resultOf(world, { env: { A: '1' } })).status).toBe('failed')))
})

it('rolls back a bad update that comes while an exclusive server is between two nodes', () =>
  onThreeNodes(async ({ cluster, add, api, update, call, serverWhen }) => {
    const { echo: quick } = cluster.scripts
    cluster.scripts.echo = async (process) => Object.assign(await quick(process), { stopMs: 3000 })
    const [host] = await add('db', { placement: { exclusive: true } })
    await api(`POST /nodes/${host}/drain`, {})
    await serverWhen('db', ({ replicas }) => replicas.every(({ cause }) => cause === 'moved'))
    expect((await update('db', { args: crashing })).rollout.status).toBe('rolled-back')
    await serverWhen('db', ({ isServing }) => isServing)
    await call('db__read', host === 'n1' ? 'n2' : 'n1')
  }))

it('keeps the calls that wait for an exclusive server waiting if its new process needs more than ten seconds', () =>
  onThreeNodes(async ({ cluster, add, api, call }) => {
    await add('db', { placement: { exclusive: true }, timeoutMs: 60_000 })
    const { echo: quick } = cluster.scripts
    cluster.scripts.echo = (process) => process.sleep(12_000).then(() => quick(process))
    await api('PATCH /servers/db', { env: { A: '1' } })
    await cluster.time.sleep(2000)
    const answers = await Promise.all(['n1', 'n2', 'n3'].map((node) => call('db__write', node, { note: node })))
    expect(answers.map(({ notes }) => notes.length).sort((a, b) => a - b)).toEqual([1, 2, 3])
  }))
