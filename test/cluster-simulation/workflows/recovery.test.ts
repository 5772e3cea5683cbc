import { beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { limits } from '../world/cluster.ts'

let cluster
beforeEach(async () => {
  cluster = await startWorkflows()
})

const retry = { maxAttempts: 2 }
const childrenOf = (id) => cluster.tables.children.values({ prefix: `${id}/` })

/** Defines `child`, which runs these steps in a grandchild. */
async function nest(steps, options = {}) {
  await cluster.apply({ name: 'grandchild', steps })
  await cluster.apply({ name: 'child', steps: { inner: { workflow: 'grandchild', ...options } } })
}

describe('automatic retries', () => {
  it.each([
    ['do not repeat an unmarked call of unknown outcome', { onUnknown: 'fail' }, ['pay']],
    ['repeat an idempotent call', { idempotent: true, retry: { maxAttempts: 1 } }, ['pay', 'pay']],
  ])('%s in a descendant', async (_, options, keys) => {
    cluster.serve = () => 'unknown'
    await nest({ pay: { tool: 't', ...options } })
    const { status } = await cluster.run({ steps: { a: { workflow: 'child', retry } } })
    expect([status, cluster.keys()]).toEqual(['failed', keys])
  })

  it('do not restart a descendant that timed out, though an operator can', async () => {
    await nest({ pay: { tool: 't' }, wait: { sleepMs: 9000 } }, { timeoutMs: 3000 })
    const { id } = await cluster.run({ steps: { a: { workflow: 'child', retry } } })
    expect(cluster.keys()).toEqual(['pay'])
    await cluster.call('run.retry', { id, confirm: true })
    await cluster.reach(id)
    expect(cluster.keys()).toEqual(['pay', 'pay'])
  })

  it('do not repeat a call that finished with too large a result', async () => {
    cluster.serve = () => ({ structuredContent: { text: 'x'.repeat(limits.valueBytes) } })
    const { error } = await cluster.run({ steps: { pay: { tool: 't', retry } } })
    expect([error.code, cluster.keys()]).toEqual(['too-large', ['pay']])
  })
})

describe('a schedule at the limit of unfinished runs', () => {
  it('defers its tick, also when another schedule takes the last place', async () => {
    const original = { ...limits }
    onTestFinished(() => void Object.assign(limits, original))
    Object.assign(limits, { unfinishedRuns: 1 })
    const tick = Date.UTC(2030, 0, 1, 0, 1)
    for (const name of ['a', 'b']) await cluster.apply({ name, schedule: '1 * * * *', steps: { ok: { approval: {} } } })
    await cluster.advance(70_000)
    const [first] = cluster.tables.specs.values()
    const { schedule } = await cluster.call('workflow.show', { name: first.workflow === 'a' ? 'b' : 'a' })
    expect(schedule).toMatchObject({ deferred: true, nextAt: tick })
    expect(cluster.log.filter(({ command }) => command === 'fire')).toHaveLength(2)
    await cluster.call('run.approve', { id: first.id })
    await cluster.advance(5000)
    expect(cluster.tables.specs.values().map(({ scheduledAt }) => scheduledAt)).toEqual([tick, tick])
  })
})

describe('the timeout of a run', () => {
  it.each([
    ['a pause', (id) => cluster.call('run.pause', { id })],
    ['a restore', () => cluster.restoreBackup()],
  ])('continues with the remaining time after %s', async (_, interrupt) => {
    cluster = await startWorkflows({ nodes: 3 })
    const id = await cluster.start({ timeoutMs: 10_000, steps: { nap: { sleepMs: 4000 }, ok: { approval: {} } } })
    await cluster.advance(4100)
    await interrupt(id)
    await cluster.advance(11_000)
    await cluster.call('run.resume', { id })
    const resumedAt = cluster.now
    cluster.kill(cluster.tables.runs.get(id).owner.node)
    const { error, finishedAt } = await cluster.reach(id)
    expect([error.code, Math.round((finishedAt - resumedAt) / 1000)]).toEqual(['timeout', 6])
  })
})

describe('polled jobs', () => {
  it('are compensated with the last good result after a failed poll', async () => {
    cluster.serve = ({ key }) => (key.includes('poll') ? { isError: true } : { structuredContent: { job: 7 } })
    const compensate = { tool: 'cancel', arguments: { job: '${{ output.job }}' } }
    const { status } = await cluster.run({ steps: { a: { tool: 't', until: 'false', compensate } } })
    expect([status, cluster.effects.at(-1).args]).toEqual(['compensated', { job: 7 }])
  })

  it('keep only their latest large result, even if results repeat or another step has the same', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    const log = (count) => String(count % 3).repeat(5000)
    cluster.serve = () => ({ structuredContent: { log: log(cluster.effects.length) } })
    const until = { condition: 'false', maxPolls: 10, intervalMs: 8000 }
    const { id } = await cluster.run({ steps: { a: { tool: 't' }, b: { tool: 't', dependsOn: 'a', until } } })
    await cluster.advance(70_000)
    expect([cluster.tables.blobs.size, ...cluster.blobs().map(({ length }) => length)]).toEqual([2, 2, 2, 2])
    const { steps } = await cluster.call('run.show', { id })
    expect([steps.a.output.log, steps.b.output.log]).toEqual([log(1), log(11)])
  })

  it('get maxPolls more polls when the run is retried', async () => {
    const { id } = await cluster.run({ steps: { a: { tool: 't', until: { condition: 'false', maxPolls: 3 } } } })
    await cluster.call('run.retry', { id })
    await cluster.reach(id)
    expect(new Set(cluster.keys()).size).toBe(6)
  })
})

describe('a descendant that needs an operator', () => {
  it.each([{ approval: {} }, { tool: 't' }])('ends the wait for the run: %j', async (step) => {
    cluster.serve = () => 'unknown'
    await nest({ step })
    await cluster.apply({ steps: { a: { workflow: 'child' } } })
    const start = () => cluster.call('workflow.run', { name: 'w', wait: true }, { idempotencyKey: 'k' })
    const { id, status } = await start()
    expect([status, (await start()).id]).toEqual(['waiting', id])
  })

  it('is cancelled with a parent that has already failed', async () => {
    cluster.serve = ({ tool }) => (tool === 'pay' ? 'unknown' : { isError: true })
    await nest({ pay: { tool: 'pay' } })
    const id = await cluster.start({ steps: { a: { workflow: 'child' }, b: { tool: 't', arguments: { ms: 2000 } } } })
    await cluster.advance(10_000)
    const [grandchild] = childrenOf(id).flatMap(childrenOf)
    await cluster.reach(grandchild, 'paused')
    await cluster.call('run.cancel', { id })
    expect([(await cluster.reach(id)).status, (await cluster.reach(grandchild)).status]).toEqual([
      'cancelled',
      'cancelled',
    ])
  })
})
