import { beforeEach, describe, expect, it } from 'vitest'
import { latestFiring, upcomingFirings } from '../../../src/features/workflows/definition/schedule.ts'
import { startWorkflows } from './workflow-cluster.ts'
import { StuckRuns } from '../world/cluster.ts'

let cluster
/** The tools that return an error. */
let failing
beforeEach(() => useCluster())

async function useCluster(options?) {
  cluster = await startWorkflows(options)
  failing = new Set(['fail'])
  cluster.serve = ({ tool, args }) =>
    failing.has(tool) || args.fail === true
      ? { content: [{ type: 'text', text: args.message ?? 'broken' }], isError: true }
      : { structuredContent: { ...args, serial: callsOf(tool).length } }
}

const callsOf = (tool) => cluster.effects.filter((effect) => effect.tool === tool)
const tools = () => cluster.effects.map(({ tool }) => tool)
const compensate = { tool: 'undo' }

const failsAfter = (undo) => ({ a: { tool: 'a', compensate: undo }, b: { tool: 'fail', dependsOn: 'a' } })

describe('a frozen node', () => {
  it('does not make a call that was retried elsewhere and rolled back', async () => {
    await useCluster({ nodes: 3, server: { loadBalancing: { strategy: 'round_robin' }, affinity: 'none' } })
    let frozen
    cluster.onRoute(({ tool, target, owner }) => {
      if (frozen === undefined && tool === 'a' && target !== owner) cluster.freeze((frozen = target))
    })
    const a = { tool: 'a', idempotent: true, compensate, dependsOn: 'nap' }
    await cluster.apply({ steps: { nap: { sleepMs: 100 }, ...failsAfter(compensate), a } })
    let run
    for (let tries = 0; tries < 10; tries++) {
      if (frozen !== undefined) break
      cluster.effects.length = 0
      run = await cluster.reach((await cluster.call('workflow.run', { name: 'w' })).id)
    }
    cluster.thaw(frozen)
    await cluster.advance(10_000)
    expect([frozen, run.status, tools()]).toEqual([expect.any(String), 'compensated', ['a', 'fail', 'undo']])
  })
})

describe('run terminate', () => {
  it('ends a rollback that a cancellation cannot, and says what is left', async () => {
    const undo = { tool: 'fail', retry: { delayMs: 3_600_000 } }
    const id = await cluster.start({ steps: failsAfter(undo), finally: { z: { tool: 'z' } } })
    await cluster.reach(id, 'compensating')
    expect((await cluster.call('run.cancel', { id })).notice).toMatch(/run terminate/)
    await expect(cluster.call('run.delete', { id })).rejects.toThrow(/terminate/)
    await cluster.advance(1000)
    const ended = await cluster.call('run.terminate', { id })
    expect(ended).toMatchObject({ status: 'cancelled', terminated: true })
    expect(ended.leftUndone).toEqual([
      { step: 'a', reason: 'not-compensated' },
      { step: 'z', reason: 'not-run' },
    ])
    expect(await cluster.call('run.terminate', { id })).toEqual(ended)
    await expect(cluster.call('run.retry', { id })).rejects.toThrow(/cancelled/)
    await cluster.skip(7_200_000)
    expect(tools()).toEqual(['a', 'fail', 'fail'])
  })

  it('ends children and calls in flight, and frees their slots', async () => {
    await cluster.apply({
      name: 'child',
      concurrency: { max: 1 },
      steps: { a: { tool: 'a', arguments: { ms: 60_000 }, compensate } },
    })
    const id = await cluster.start({ steps: { child: { workflow: 'child', forEach: [1, 2] } } })
    await cluster.until(() => cluster.effects.length > 0)
    const [child] = cluster.tables.children.values()
    await expect(cluster.call('run.terminate', { id: child })).rejects.toThrow(/terminate its parent/)
    expect((await cluster.call('run.terminate', { id })).leftUndone[0]).toMatchObject({ childRun: child })
    await cluster.advance(1000)
    expect((await cluster.call('run.show', { id: child })).leftUndone).toEqual([
      { step: 'a', reason: 'outcome-unknown' },
    ])
    expect(cluster.effects).toMatchObject([{ isCancelled: true }])
    const { unfinished, slots, queue, groupSizes, groupQueue } = cluster.tables
    expect([unfinished, slots, queue, groupSizes, groupQueue].map(({ size }) => size)).toEqual([0, 0, 0, 0, 0])
  })

  it('refuses a run that has ended', async () => {
    const { id } = await cluster.run({ steps: { a: { tool: 'a' } } })
    await expect(cluster.call('run.terminate', { id })).rejects.toThrow(/ended as succeeded/)
  })
})

describe('the compensation_failed alert', () => {
  it.each([
    ['run.terminate', {}],
    ['run.resolve', { outcome: 'succeeded' }],
  ])('fires until %s settles the run', async (operation, input) => {
    const alerts = () => new StuckRuns(cluster.tables).failedCompensations()
    await useCluster({ config: { workflows: { retentionMs: 10_000 } } })
    const { id } = await cluster.run({ steps: failsAfter({ tool: 'fail' }) })
    await cluster.advance(60_000)
    expect(alerts()).toMatchObject([{ rule: 'compensation_failed', subject: id }])
    await cluster.call(operation, { id, ...input })
    await cluster.reach(id)
    expect([alerts(), cluster.tables.finished.size]).toEqual([[], 1])
  })
})

describe('the deadline of a run', () => {
  const steps = { a: { tool: 'a', compensate }, b: { tool: 'hang', dependsOn: 'a' } }
  beforeEach(() => {
    cluster.serve = ({ tool }) => (tool === 'hang' ? 'unknown' : {})
  })

  it.each(['its own', "a child's"])('holds while %s step has an unknown outcome', async (whose) => {
    await cluster.apply({ name: 'child', steps })
    const run = await cluster.run({
      timeoutMs: 5000,
      steps: whose === 'its own' ? steps : { child: { workflow: 'child' } },
    })
    expect(run).toMatchObject({ error: { code: 'timeout' }, status: whose === 'its own' ? 'compensated' : 'failed' })
    expect(run.finishedAt - run.createdAt).toBeLessThan(6000)
    expect(tools()).toEqual(['a', 'hang', 'undo'])
  })

  it('stops while a person has paused the run', async () => {
    const id = await cluster.start({ timeoutMs: 5000, steps })
    await cluster.reach(id, 'paused')
    await cluster.call('run.pause', { id })
    await cluster.advance(60_000)
    await cluster.call('run.resolve', { id, outcome: 'succeeded' })
    await cluster.call('run.resume', { id })
    expect((await cluster.reach(id)).status).toBe('succeeded')
  })
})

describe('concurrency', () => {
  const customer = { customer: '${{ inputs.customer }}' }
  const start = async (name) => (await cluster.call('workflow.run', { name: 'w', inputs: { customer: name } })).id
  const calls = (name) => cluster.effects.filter(({ args }) => args.customer === name).map(({ tool }) => tool)
  beforeEach(async () => {
    await useCluster({ nodes: 3 })
    await cluster.apply({ name: 'child', steps: { nap: { sleepMs: 5000 } } })
    await cluster.apply({
      concurrency: { max: 1, key: '${{ inputs.customer }}' },
      steps: { lock: { tool: 'lock', arguments: customer }, work: { workflow: 'child', dependsOn: 'lock' } },
      finally: { unlock: { tool: 'unlock', arguments: customer } },
    })
  })

  it('admits one run per key from its start to its end, across a fail-over and a restore', async () => {
    const ids = [await start('a'), await start('a'), await start('a'), await start('b')]
    await cluster.advance(1000)
    expect(ids.map((id) => cluster.tables.runs.get(id).progress.status)).toEqual([
      'waiting',
      'queued',
      'queued',
      'waiting',
    ])
    await cluster.restoreBackup()
    for (const id of ids.toReversed()) await cluster.call('run.resume', { id })
    cluster.restart('n1')
    await cluster.until(() => cluster.tables.unfinished.size === 0)
    expect(calls('a')).toEqual(['lock', 'unlock', 'lock', 'unlock', 'lock', 'unlock'])
  })

  it('runs no finally step of a run that is cancelled in the queue', async () => {
    const [, id] = [await start('a'), await start('a')]
    await cluster.call('run.cancel', { id })
    await cluster.until(() => cluster.tables.unfinished.size === 0)
    expect(calls('a')).toEqual(['lock', 'unlock'])
  })

  it('refuses a key that cannot be evaluated, and a child that would wait for its parent', async () => {
    await expect(cluster.call('workflow.run', { name: 'w' })).rejects.toThrow(/inputs\.customer/)
    const steps = { again: { workflow: 'w' } }
    await expect(cluster.apply({ steps, concurrency: { max: 1, key: '${{ run.id }}' } })).rejects.toThrow(
      /only "inputs"/,
    )
    expect((await cluster.run({ steps, concurrency: { max: 1 } })).error.message).toMatch(/its own parent/)
  })
})

describe('an idempotency key', () => {
  it('holds for its time after retention has deleted the run', async () => {
    await useCluster({ config: { workflows: { retainedRunsMax: 1 }, orchestration: { idempotencyTtlMs: 60_000 } } })
    await cluster.apply({ steps: { a: { tool: 'a' } } })
    const start = (inputs = {}) =>
      cluster.call('workflow.run', { name: 'w', inputs, wait: true }, { idempotencyKey: 'k' })
    const { id, traceId } = await start()
    await cluster.run({ name: 'other', steps: { b: { tool: 'b' } } })
    await cluster.until(() => !cluster.tables.runs.has(id))
    expect(await start()).toMatchObject({ id, traceId, status: 'succeeded', deleted: true })
    await expect(start({ other: 1 })).rejects.toThrow(/different inputs/)
    expect(callsOf('a')).toHaveLength(1)
    await cluster.advance(60_000)
    expect((await start()).id).not.toBe(id)
  })
})

describe('schedules', () => {
  const day = 86_400_000
  const firings = (cron, from, count) =>
    upcomingFirings({ cron, timezone: 'Europe/Oslo' }, Date.parse(from), count).map((at) =>
      new Date(at).toISOString().slice(8, 16),
    )

  it('report the latest tick that an outage missed', async () => {
    const midnight = Date.UTC(2030, 0, 1)
    await cluster.apply({ schedule: '0 6 * * *', steps: { a: { tool: 'a' } } })
    for (const { id } of cluster.nodes) cluster.kill(id)
    await cluster.advance(3.5 * day)
    for (const { id } of cluster.nodes) cluster.restart(id)
    await cluster.advance(10_000)
    expect(cluster.tables.specs.values().map(({ scheduledAt }) => scheduledAt)).toEqual([midnight + 3.25 * day])
    expect(latestFiring({ cron: '* * 3 * * *' }, 3 * 3_600_000, 400 * day)).toBe(399 * day + 4 * 3_600_000 - 1000)
  })

  it('fire a list of hours once in each night of a clock change', () => {
    expect(firings('30 2,14 * * *', '2026-10-24T22:00Z', 2)).toEqual(['25T00:30', '25T13:30'])
    expect(firings('30 2,14 * * *', '2026-03-28T22:00Z', 2)).toEqual([expect.stringMatching(/^29T01:/), '29T12:30'])
  })

  it('accept 0/5, show the next ticks on apply, and warn of a pattern with a year', async () => {
    const apply = (schedule) => cluster.apply({ schedule, steps: { a: { tool: 'a' } } })
    const start = Date.UTC(2030, 0, 1)
    expect((await apply('0/5 * * * *')).schedule.upcoming).toEqual(
      [5, 10, 15].map((minutes) => start + minutes * 60_000),
    )
    expect((await apply('0 0 12 * * ?')).warnings).toEqual([])
  })
})
