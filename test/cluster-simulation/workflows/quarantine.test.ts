import { beforeEach, describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { StuckRuns } from '../world/cluster.ts'
import { scaled } from '../../scale.ts'

let cluster
/** The nodes on which a turn reached the tool `poison`. */
let victims
let harm

function crash(id) {
  cluster.kill(id)
  cluster.after(5000, () => cluster.restart(id))
}

beforeEach(async () => {
  cluster = await startWorkflows({ nodes: 3 })
  victims = []
  harm = crash
  // A turn routes its calls, so the router stands in for whatever harms the node.
  cluster.onRoute(({ tool, owner }) => {
    if (tool !== 'poison' || harm === null) return
    victims.push(owner)
    harm(owner)
  })
})

const poisoned = { name: 'bad', steps: { nap: { sleepMs: 1000 }, a: { tool: 'poison', dependsOn: ['nap'] } } }
const runOf = (id) => cluster.tables.runs.get(id)
const alerts = () => new StuckRuns(cluster.tables).conditions(cluster.now, 3_600_000)

describe('a run that kills its owner', () => {
  it('is paused with a reason and an alert after the second loss, and stays so across restarts', async () => {
    const id = await cluster.start(poisoned)
    await cluster.advance(30_000)
    expect(victims).toHaveLength(2)
    for (const { id: node } of cluster.nodes) cluster.restart(node)
    await cluster.advance(30_000)
    expect(victims).toHaveLength(2)
    const message = expect.stringContaining(`node ${victims[1]} died or stalled`)
    expect(await cluster.call('run.show', { id })).toMatchObject({
      status: 'paused',
      error: { code: 'quarantined', message },
    })
    expect(alerts()).toEqual([{ rule: 'run_stuck', subject: id, message }])
    expect(cluster.tables.slots.size).toBe(0)
    await expect(cluster.call('run.pause', { id })).rejects.toThrow(/quarantined; resume or cancel/)
  })

  it('costs one node for each resume, and finishes once it is harmless', async () => {
    const id = await cluster.start(poisoned)
    await cluster.advance(30_000)
    cluster.invoke('run.resume', { id }).catch(() => null)
    await cluster.advance(60_000)
    expect(runOf(id).progress.status).toBe('paused')
    expect(victims).toHaveLength(3)
    harm = null
    await cluster.call('run.resume', { id })
    expect(await cluster.reach(id)).toMatchObject({ status: 'succeeded', error: undefined })
    expect([cluster.keys(), alerts()]).toEqual([['a'], []])
  })

  it('can be cancelled', async () => {
    const id = await cluster.start(poisoned)
    await cluster.advance(30_000)
    await cluster.call('run.cancel', { id })
    expect([(await cluster.reach(id)).status, victims.length]).toEqual(['cancelled', 2])
  })

  it.each([5, scaled(40)])('is told apart from %i other runs', async (count) => {
    await cluster.apply({ name: 'good', steps: { nap: { sleepMs: 60_000 } } })
    for (let made = 0; made < count; made++) await cluster.call('workflow.run', { name: 'good', inputs: {} })
    const id = await cluster.start(poisoned)
    await cluster.advance(90_000)
    expect(cluster.tables.unfinished.keys()).toEqual([id])
    expect(runOf(id).progress.status).toBe('paused')
    expect(victims.length).toBeLessThanOrEqual(count > 16 ? 3 : 2)
  })
})

describe('a power cut within an iteration', () => {
  const cutPower = (returning) => () => {
    harm = null
    for (const { id } of cluster.nodes) cluster.kill(id)
    cluster.after(5000, () => returning().forEach(cluster.restart))
  }
  const all = () => ['n1', 'n2', 'n3']

  it('does not quarantine a child that begins to compensate', async () => {
    await cluster.apply({ name: 'child', steps: { a: { tool: 't', compensate: { tool: 'poison' } } } })
    harm = cutPower(all)
    const id = await cluster.start({
      steps: { child: { workflow: 'child' }, b: { tool: 't', arguments: { fail: true }, dependsOn: ['child'] } },
    })
    await cluster.until(() => victims.length > 0)
    expect(cluster.tables.runs.values().filter(({ probe }) => probe !== undefined)).toEqual([])
    expect((await cluster.reach(id)).status).toBe('compensated')
  })

  it.each([
    ['all nodes return', all],
    ['one node stays away', () => [victims[0], victims[1]]],
  ])('needs no person for a run that had already lost an owner, if %s', async (_, returning) => {
    harm = (id) => (victims.length === 1 ? crash(id) : cutPower(returning)())
    const id = await cluster.start(poisoned)
    expect([(await cluster.reach(id)).status, victims.length]).toEqual(['succeeded', 2])
  })

  it('is no lasting excuse for runs that end all nodes between them', async () => {
    harm = () => {
      for (const { id } of cluster.nodes) crash(id)
    }
    const id = await cluster.start(poisoned)
    await cluster.until(() => runOf(id).quarantine !== undefined)
    await cluster.advance(60_000)
    expect(runOf(id).quarantine).toBeDefined()
    expect(victims.length).toBeLessThanOrEqual(5)
  })
})

describe('a run that stalls its owner', () => {
  it('stays paused when the owner comes back', async () => {
    harm = (id) => {
      const { clock } = cluster.node(id).process
      const { monotonic } = clock
      clock.monotonic = () => monotonic() + 10_000
      cluster.cut(id)
      cluster.after(10_000, () => cluster.connect(id))
    }
    const id = await cluster.start(poisoned)
    await cluster.advance(60_000)
    expect([runOf(id).progress.status, victims.length]).toEqual(['paused', 2])
  })
})

describe('an ordinary fail-over', () => {
  it('pauses nothing, however often it happens', async () => {
    const id = await cluster.start({ steps: { nap: { sleepMs: 100_000 }, a: { tool: 't', dependsOn: ['nap'] } } })
    for (let round = 0; round < 8; round++) {
      crash(runOf(id).owner.node)
      await cluster.advance(10_000)
    }
    expect(runOf(id)).toMatchObject({ epoch: 9, progress: { status: 'waiting' } })
    expect((await cluster.reach(id)).status).toBe('succeeded')
  })

  it('continues a run whose owner was killed just before an iteration', async () => {
    const id = await cluster.start({ steps: { nap: { sleepMs: 20_000 } } })
    crash(runOf(id).owner.node)
    await cluster.advance(10_000)
    await cluster.until(() => runOf(id).probe.isOpen)
    const { node } = runOf(id).owner
    cluster.kill(node)
    await cluster.until(() => runOf(id).quarantine !== undefined)
    cluster.restart(node)
    expect((await cluster.reach(id)).status).toBe('succeeded')
  })

  it('never quarantines a run whose owners were paused within its iterations', async () => {
    harm = (id) => {
      if (victims.length === 2) harm = null
      const { clock } = cluster.node(id).process
      const { monotonic } = clock
      Object.assign(clock, { monotonic: () => monotonic() + 10_000, cpuMs: monotonic })
      cluster.cut(id)
      cluster.after(10_000, () => cluster.connect(id))
    }
    const id = await cluster.start(poisoned)
    await cluster.until(() => ['paused', 'succeeded'].includes(runOf(id).progress.status))
    expect([runOf(id).progress.status, victims.length]).toEqual(['succeeded', 2])
  })

  it('continues a run whose owner was cut off for long within an iteration', async () => {
    harm = (id) => {
      if (victims.length === 2) harm = null
      cluster.cut(id)
      cluster.after(victims.length === 2 ? 80_000 : 10_000, () => cluster.connect(id))
    }
    const id = await cluster.start(poisoned)
    await cluster.until(() => runOf(id).quarantine !== undefined)
    expect([(await cluster.reach(id)).status, cluster.keys()]).toEqual(['succeeded', ['a']])
  })
})
