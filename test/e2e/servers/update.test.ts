import { writeFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { api, hostsOf, pidOf, serverWhen } from '../server-api.ts'
import {
  add,
  after,
  cli,
  cluster,
  crashing,
  echo,
  n1,
  n3,
  remove,
  underLoad,
  update,
  variablesOf,
} from './rollout-cluster.ts'

describe('a rolling update', () => {
  let hosts: string[]
  beforeAll(async () => void (hosts = await add('two', { placement: { replicas: 2 } }, 2)))
  afterAll(() => remove('two'))

  it('rolls a typo back, prints the cause, and fails no call', async () => {
    const { result, pids } = await underLoad('two', () => cli('update', 'two', '--', 'npxx', 'server'))
    expect(result.code).not.toBe(0)
    expect(result.stderr).toMatch(/version 2 failed, so server two is back at version 1: on n\d: .*npxx/)
    expect(result.stderr).not.toContain('--force')
    expect(pids.size).toBe(2)
    expect((await api(n3, 'GET /servers/two')).body).toMatchObject({
      version: 1,
      rollout: { status: 'rolled-back', version: 2 },
      definition: { command: echo.command },
    })
  })

  it('keeps the replicas when no node is eligible, and says so in a dry run', async () => {
    const dry = await cli('update', 'two', '--where', 'node=n4', '--dry-run')
    expect(dry).toMatchObject({ stdout: expect.stringContaining('change.placement.where.node\t(unset) -> "n4"') })
    expect([dry.code === 0, dry.stderr]).toEqual([false, expect.stringContaining('lacks label node=n4')])
    const { result, pids } = await underLoad('two', () => update('two', { placement: { where: { node: 'n4' } } }))
    expect(result.rollout).toMatchObject({ status: 'rolled-back', version: 3, reason: expect.stringContaining('n4') })
    expect([pids.size, await hostsOf(n1, 'two', 2)]).toEqual([2, hosts])
  })

  it('never gives calls to a process that dies soon after its start', async () => {
    const patch = { args: after('setTimeout(() => process.exit(3), 1500)'), rollout: { healthyMs: 60_000 } }
    const { result, pids } = await underLoad('two', () => update('two', patch))
    expect([result.rollout.status, pids.size]).toEqual(['rolled-back', 2])
  })

  it('replaces every replica, reports it as events, and fails no call', async () => {
    const { plan } = (await api(n1, 'PATCH /servers/two?dryRun=true', { env: { FRESH: 'secret-value' } })).body
    const changes = [{ key: 'env.FRESH', from: null, to: '[redacted]' }]
    expect(plan).toMatchObject({ changes, strategy: 'rolling', start: [], replace: hosts, stop: [], problem: null })
    const events = await fetch(`${n3.url}/v1/events`)
    const { result } = await underLoad('two', () => cli('update', 'two', '-e', 'FRESH=secret-value'))
    expect(result).toMatchObject({ code: 0, stdout: expect.stringMatching(/^two\tready/) })
    for (const _ of hosts) expect(await variablesOf('two')).toContain('FRESH')
    let text = ''
    for await (const chunk of events.body)
      if ((text += Buffer.from(chunk).toString()).includes('rollout-complete')) break
    expect(text).toMatch(/rollout-started[^]*rollout-progress[^]*rollout-complete/)
  })

  it('lists masked versions, and rolls back to the last healthy one', async () => {
    const { versions } = (await api(n3, 'GET /servers/two/versions')).body
    expect(versions.map(({ status }) => status)).toEqual(['healthy', 'failed', 'failed', 'failed', 'healthy'])
    expect(versions[4]).toMatchObject({ version: 5, current: true, changed: ['env.FRESH'] })
    expect(JSON.stringify(versions)).not.toContain('secret-value')
    const { result } = await underLoad('two', () => cli('rollback', 'two'))
    expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining('returns to version 1 as version 6') })
    expect(await variablesOf('two')).not.toContain('FRESH')
    expect((await api(n1, 'POST /servers/two/rollback', { version: 9 })).status).toBe(404)
  })

  it('restarts replica by replica', async () => {
    const before = [await pidOf(n1, 'two'), await pidOf(n1, 'two')]
    const { result } = await underLoad('two', () => cli('restart', 'two', '--rolling'))
    expect(result.code).toBe(0)
    for (const _ of hosts) expect(before).not.toContain(await pidOf(n1, 'two'))
  })

  it('pauses on request, and a rollback returns the replicas that were already replaced', async () => {
    const args = after(`if (process.ppid === ${cluster.node(hosts[1]).pid}) process.exit(1)`)
    const { result } = await underLoad('two', () =>
      update('two', { args, env: { HALF: '1' }, rollout: { onFailure: 'pause' } }),
    )
    expect(result.rollout).toMatchObject({ status: 'paused', updated: 1, total: 2 })
    const updatedCount = async () =>
      [await variablesOf('two'), await variablesOf('two')].join().split('HALF').length - 1
    expect(await updatedCount()).toBeGreaterThan(0)
    await underLoad('two', async () => {
      expect((await api(n1, 'POST /servers/two/rollback')).body).toMatchObject({ version: 6, restored: 6 })
      for (const node of cluster.nodes)
        await serverWhen(node, 'two', ({ version, updating }) => version === 6 && !updating)
    })
    expect(await updatedCount()).toBe(0)
  })

  it('moves to other nodes only if the new version runs there', async () => {
    const placement = { replicas: 1, where: { node: cluster.nodes.find(({ id }) => !hosts.includes(id)).id } }
    const bad = await underLoad('two', () => update('two', { args: crashing, placement }))
    expect(bad.result.rollout.stderr).toEqual(['unknown flag --prot'])
    expect([bad.pids.size, await hostsOf(n1, 'two', 2)]).toEqual([2, hosts])
    const good = await underLoad('two', () => update('two', { placement }))
    expect([good.result.rollout.status, await hostsOf(n1, 'two')]).toEqual(['complete', [placement.where.node]])
  })
})

it('names --force if an update is rolled back to a version that is failing too', async () => {
  const outage = `${cluster.dir}/outage`
  await add(
    'down',
    { args: after(`if (fs.existsSync(${JSON.stringify(outage)})) process.exit(1)`), placement: { replicas: 3 } },
    3,
  )
  writeFileSync(outage, '')
  await cli('restart', 'down')
  await serverWhen(n1, 'down', ({ status }) => status === 'failed')
  const { stderr } = await cli('update', 'down', '-e', 'STEP=1')
  expect(stderr).toMatch(/version 1 is failing too, .*server update down --force/)
  await remove('down')
})
