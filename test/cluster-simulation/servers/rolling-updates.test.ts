/** The steps and controls of a rollout. Calls go through every node meanwhile, and none may fail. */
import { expect, it } from 'vitest'
import { eventsOn, leaderOf } from '../world/cluster.ts'
import { crashing, onThreeNodes } from './three-nodes.ts'

/** Adds the server `two`, which has two replicas. */
const withTwoReplicas = (scenario) =>
  onThreeNodes(async (world) => {
    const hosts = await world.add('two', { placement: { replicas: 2 } }, 2)
    async function updateUnderLoad(patch: object) {
      let view
      const pids = await world.underLoad('two', async () => (view = await world.update('two', patch)))
      return { rollout: view.rollout, pids }
    }
    async function settleUnderLoad(route: string, body: object, version: number) {
      let answer
      await world.underLoad('two', async () => {
        answer = (await world.api(route, body)).body
        await world.cluster.time.sleep(100)
        await world.serverWhen('two', (view) => view.version === version && !view.updating)
      })
      return answer
    }
    /** The answers of both replicas. */
    const readBoth = async () => [await world.call('two__read', 'n1'), await world.call('two__read', 'n1')]
    await scenario({ ...world, hosts, updateUnderLoad, settleUnderLoad, readBoth })
  })

it('plans the replacement of every replica, and reports it as events', () =>
  withTwoReplicas(async ({ cluster, api, hosts, updateUnderLoad, readBoth }) => {
    const patch = { env: { FRESH: 'secret-value' } }
    const { plan } = (await api('PATCH /servers/two?dryRun=true', patch)).body
    const changes = [{ key: 'env.FRESH', from: null, to: '[redacted]' }]
    expect(plan).toMatchObject({ changes, strategy: 'rolling', start: [], replace: hosts, stop: [], problem: null })
    const events = eventsOn(cluster.machine('n3'))
    expect((await updateUnderLoad(patch)).rollout.status).toBe('complete')
    for (const { env } of await readBoth()) expect(env).toHaveProperty('FRESH')
    expect(JSON.stringify(events)).toMatch(/rollout-started.*rollout-progress.*rollout-complete/)
  }))

it('lists masked versions, and rolls back to the last healthy one', () =>
  withTwoReplicas(async ({ api, update, settleUnderLoad, readBoth }) => {
    await update('two', { args: crashing })
    await update('two', { env: { FRESH: 'secret-value' } })
    const { versions } = (await api('GET /servers/two/versions')).body
    expect(versions.map(({ status }) => status)).toEqual(['healthy', 'failed', 'healthy'])
    expect(versions[2]).toMatchObject({ version: 3, current: true, changed: ['env.FRESH'] })
    expect(JSON.stringify(versions)).not.toContain('secret-value')
    expect(await settleUnderLoad('POST /servers/two/rollback', {}, 4)).toMatchObject({ restored: 1 })
    for (const { env } of await readBoth()) expect(env).not.toHaveProperty('FRESH')
    expect((await api('POST /servers/two/rollback', { version: 9 })).status).toBe(404)
  }))

it('pauses on request, and a rollback returns the replicas that were already replaced', () =>
  withTwoReplicas(async ({ hosts, updateUnderLoad, settleUnderLoad, readBoth }) => {
    const updatedCount = async () => (await readBoth()).filter(({ env }) => 'ONLY' in env).length
    const { rollout } = await updateUnderLoad({ env: { ONLY: hosts[0] }, rollout: { onFailure: 'pause' } })
    expect(rollout).toMatchObject({ status: 'paused', updated: 1, total: 2 })
    expect(await updatedCount()).toBeGreaterThan(0)
    expect(await settleUnderLoad('POST /servers/two/rollback', {}, 1)).toMatchObject({ version: 1, restored: 1 })
    expect(await updatedCount()).toBe(0)
  }))

it('moves to another node only if there is one, and the new version runs there', () =>
  withTwoReplicas(async ({ hosts, hostsOf, updateUnderLoad }) => {
    const nowhere = await updateUnderLoad({ placement: { where: { node: 'n4' } } })
    expect(nowhere.rollout).toMatchObject({ status: 'rolled-back', reason: expect.stringContaining('n4') })
    expect([nowhere.pids.size, await hostsOf('two', 2)]).toEqual([2, hosts])
    const placement = { replicas: 1, where: { node: ['n1', 'n2', 'n3'].find((id) => !hosts.includes(id)) } }
    const bad = await updateUnderLoad({ args: crashing, placement })
    expect(bad.rollout.stderr).toEqual(['unknown flag --prot'])
    expect([bad.pids.size, await hostsOf('two', 2)]).toEqual([2, hosts])
    const good = await updateUnderLoad({ placement })
    expect([good.rollout.status, await hostsOf('two')]).toEqual(['complete', [placement.where.node]])
  }))

it('refuses a change or a rollback that is based on an earlier definition', () =>
  withTwoReplicas(async ({ api, serverWhen }) => {
    const { revision } = (await api('GET /servers/two')).body
    const patch = (by: string) => api(`PATCH /servers/two?ifRevision=${revision}`, { metadata: { by } })
    const answers = await Promise.all([patch('first'), patch('second')])
    expect(answers.map(({ status }) => status).sort((a, b) => a - b)).toEqual([200, 412])
    await serverWhen('two', ({ rollout }) => rollout.status === 'complete')
    expect((await api(`POST /servers/two/rollback?ifRevision=${revision}`, {})).status).toBe(412)
    const { metadata } = answers.find(({ status }) => status === 200).body.definition
    expect((await api('GET /servers/two')).body).toMatchObject({ version: 2, metadata })
  }))

it('finishes a rollout after the leader is killed', () =>
  onThreeNodes(async ({ cluster, api, add, call, hostsOf, serverWhen }) => {
    await add('all', { rollout: { healthyMs: 1000 } }, 3)
    const leader = leaderOf(cluster)
    const other = cluster.machines.find((machine) => machine !== leader).id
    await api('PATCH /servers/all', { env: { AFTER: '1' } }, other)
    await serverWhen('all', ({ rollout }) => rollout.total === 3, other)
    leader.kill()
    const { rollout } = await serverWhen('all', (view) => view.rollout.status !== 'running', other)
    expect(rollout).toMatchObject({ status: 'complete', updated: 2 })
    expect((await call('all__read', other)).env).toHaveProperty('AFTER')
    await cluster.start()
    await hostsOf('all', 3)
  }))
