import { describe, expect, it, onTestFinished } from 'vitest'
import { limits } from '../world/cluster.ts'
import { startWorkflows } from './workflow-cluster.ts'

const steps = { a: { tool: 't', arguments: { fail: '${{ has(inputs.fail) }}', text: 'private' } } }
const fail = { fail: true }
const everySecond = { cron: '* * * * * *', overlap: 'skip' }
const failing = { tool: 't', arguments: fail, continueOnError: true }

async function start(options = {}) {
  const cluster = await startWorkflows(options)
  const { lines } = cluster.cluster
  return Object.assign(cluster, {
    record: async (name = 'w', as = {}) => (await cluster.call('workflow.show', { name }, as)).record,
    kept: async () => (await cluster.call('run.list', {})).runs.map(({ id }) => id).toReversed(),
    resolved: () => lines.filter(({ event }) => event === 'alert-resolved'),
    async alerts() {
      await cluster.advance(10_000)
      return Object.fromEntries(
        (await cluster.call('alert.list', {})).alerts.map(({ rule, message }) => [rule, message]),
      )
    },
  })
}

describe('the record of a workflow', () => {
  it('keeps a failure and its alert after the run is deleted, until a run succeeds', async () => {
    const cluster = await start()
    const { id } = await cluster.run({ steps }, fail)
    await cluster.call('run.retry', { id })
    await cluster.reach(id)
    await cluster.call('run.delete', { id })
    expect(await cluster.alerts()).toEqual({
      run_failed: `the last run of workflow w failed at step a (tool-error); run ${id} has been deleted`,
    })
    expect((await cluster.record()).lastFailure).toMatchObject({ run: id, runDeleted: true, step: 'a' })
    expect(JSON.stringify(cluster.tables.records.values())).not.toContain('private')
    await cluster.run({ steps })
    expect(await cluster.alerts()).toEqual({})
    expect(await cluster.leader.parts.metrics.registry.metrics()).toMatch(
      /last_failure_timestamp_seconds\{workflow="w"\} \d{10}/,
    )
  })

  it('counts skipped times with the run that blocks them, and alerts once that lasts', async () => {
    const cluster = await start()
    await cluster.apply({ schedule: { ...everySecond, cron: '*/2 * * * * *' }, steps: { a: { signal: {} } } })
    expect(await cluster.alerts()).toEqual({})
    await cluster.advance(5000)
    const [id] = await cluster.kept()
    expect(await cluster.alerts()).toEqual({ schedule_skipped: expect.stringContaining(id) })
    const { schedule, record } = await cluster.call('workflow.show', { name: 'w' })
    const count = cluster.cluster.lines.filter(({ event }) => event === 'schedule-overlapped').length
    expect([schedule.blockedBy, record.undone]).toMatchObject([id, [{ kind: 'overlap', run: id, count }]])
    await cluster.call('workflow.pause', { name: 'w' })
    expect(await cluster.alerts()).toEqual({})
    await cluster.call('workflow.resume', { name: 'w' })
    expect(await cluster.alerts()).toEqual({})
    expect((await cluster.record()).undone).toHaveLength(1)
  })

  it.each([
    [5, { count: 4 }],
    [500, { count: 100, isAtLeast: true }],
  ])('counts the times that an outage of %d minutes has missed', async (minutes, expected) => {
    const cluster = await start()
    await cluster.apply({ schedule: '* * * * *', steps })
    await cluster.until(() => cluster.tables.finished.size === 1)
    await cluster.skip(minutes * 60_000)
    const { undone, problems } = await cluster.record()
    expect([undone, problems]).toMatchObject([[{ kind: 'missed', ...expected }], []])
    expect(undone[0].lastAt - undone[0].firstAt).toBe((minutes - 2) * 60_000)
  })

  it('reports a schedule that finds the cluster full, until it has capacity', async () => {
    const { unfinishedRuns } = limits
    onTestFinished(() => void Object.assign(limits, { unfinishedRuns }))
    Object.assign(limits, { unfinishedRuns: 1 })
    const cluster = await start()
    const id = await cluster.start({ name: 'other', steps: { a: { signal: {} } } })
    await cluster.apply({ schedule: '*/5 * * * * *', steps })
    expect(await cluster.alerts()).toEqual({})
    await cluster.skip(16 * 60_000)
    expect((await cluster.alerts()).schedule_skipped).toContain('no capacity')
    await cluster.call('run.cancel', { id })
    expect(await cluster.alerts()).toEqual({})
    expect((await cluster.record()).undone).toMatchObject([{ kind: 'missed' }])
  })

  it('reports a schedule whose run is invalid, until it is corrected', async () => {
    const cluster = await start()
    await cluster.apply({ schedule: everySecond, concurrency: { max: 1, key: '${{ inputs.absent }}' }, steps })
    expect(await cluster.alerts()).toEqual({ schedule_skipped: expect.stringContaining('invalid') })
    await cluster.apply({ schedule: everySecond, steps })
    expect(await cluster.alerts()).toEqual({})
  })

  it('reports the failed items of a scheduled run, but no single step with a fallback', async () => {
    const cluster = await start()
    await cluster.apply({ schedule: everySecond, steps: { a: { ...failing, forEach: '[1, 2]' } } })
    expect(await cluster.alerts()).toEqual({ items_failed: expect.stringContaining('2 failures, one at step a[0]') })
    await cluster.apply({ schedule: everySecond, steps: { a: failing } })
    expect(await cluster.alerts()).toEqual({})
  })

  it('reports a kept key through later successes, until it is accepted', async () => {
    const cluster = await start()
    const block = { once: '"k"', steps: { a: { tool: 'write' }, b: { tool: 't', arguments: fail, dependsOn: ['a'] } } }
    const { id } = await cluster.run({ steps: { block } })
    expect((await cluster.run({ steps: { block } })).status).toBe('succeeded')
    await cluster.call('run.delete', { id })
    await cluster.skip(40 * 24 * 3_600_000)
    expect(await cluster.alerts()).toEqual({ keys_failed: expect.stringContaining('1 failed item') })
    expect((await cluster.record()).failedKeys).toBe(1)
    await cluster.call('workflow.forget', { name: 'w', accept: true })
    expect(await cluster.alerts()).toEqual({})
  })
})

it('ends no run before its last step', async () => {
  const cluster = await start()
  const run = await cluster.run({ steps })
  expect(run.finishedAt).toBeGreaterThanOrEqual(run.steps.a.finishedAt)
})

it.each([
  ['no failure', { tool: 't' }, undefined],
  ['a step', failing, 1],
  ['items', { ...failing, forEach: '[1, 2, 3, 4]' }, 4],
  ['blocks', { forEach: '[1, 2]', continueOnError: true, steps: { b: { tool: 't', arguments: fail } } }, 2],
  ['steps in blocks', { forEach: '[1, 2]', steps: { b: failing } }, 2],
  ['a list that cannot be read', { ...failing, forEach: 'inputs.absent' }, 1],
  ['a child', { workflow: 'child' }, 3],
])('counts the tolerated failures of %s', async (_, a, count) => {
  const cluster = await start()
  await cluster.apply({ name: 'child', steps: { a: { ...failing, forEach: '[1, 2, 3]' } } })
  const shown = await cluster.run({ steps: { a } })
  const { runs } = await cluster.call('run.list', { workflow: 'w' })
  const { lastSuccess, problems } = await cluster.record()
  expect([shown, runs[0], lastSuccess].map((each) => each.toleratedFailures)).toEqual([count, count, count])
  expect(problems).toEqual([])
})

describe('retention', () => {
  async function fill(cluster, pad = '') {
    const ids = [(await cluster.run({ name: 'quiet', steps })).id, (await cluster.run({ steps }, fail)).id]
    await cluster.advance(3000)
    for (let count = 0; count < 8; count++) ids.push((await cluster.run({ steps }, { pad })).id)
    return ids
  }

  it.each(['retainedRunsMax', 'retainedStepsMax'])("takes the busiest workflow's successes under %s", async (limit) => {
    const cluster = await start({ config: { workflows: { [limit]: 4 } } })
    const ids = await fill(cluster)
    await cluster.advance(5000)
    expect(await cluster.kept()).toEqual([...ids.slice(0, 2), ...ids.slice(-2)])
  })

  it('takes them first when memory is short', async () => {
    const cluster = await start()
    const { parts } = cluster.leader
    const { storedLimits } = parts
    let limit = 1e9
    parts.storedLimits = (kind) => (kind === 'runs' ? limit : storedLimits(kind))
    const ids = await fill(cluster, 'x'.repeat(3000))
    await cluster.skip(60_000)
    limit = 40_000
    await cluster.run({ steps })
    const kept = await cluster.kept()
    expect(kept.slice(0, 2)).toEqual(ids.slice(0, 2))
    expect(kept).not.toContain(ids[2])
  })

  it('keeps a new success among old failures', async () => {
    const cluster = await start({ config: { workflows: { retainedRunsMax: 2 } } })
    const ids = []
    for (const inputs of [fail, fail, {}]) ids.push((await cluster.run({ steps }, inputs)).id)
    await cluster.advance(5000)
    expect(await cluster.kept()).toEqual(ids.slice(1))
  })
})
