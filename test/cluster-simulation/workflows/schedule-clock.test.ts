import { expect, it, onTestFinished } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { limits } from '../world/cluster.ts'

const hour = 3_600_000
const scheduled = (name, cron) => ({ name, schedule: { cron, overlap: 'allow' }, steps: { a: { tool: 't' } } })
const firingsOf = (cluster, name) =>
  cluster.tables.specs.values().flatMap(({ workflow, scheduledAt }) => (workflow === name ? [scheduledAt] : []))

it('goes on after all clocks were an hour ahead, also for a new schedule and under another leader', async () => {
  const cluster = await startWorkflows({ nodes: 3 })
  await cluster.apply(scheduled('old', '* * * * * *'))
  cluster.setClocksAhead(hour)
  await cluster.advance(3000)
  cluster.setClocksAhead(0)
  await cluster.apply(scheduled('new', '* * * * * *'))
  await cluster.advance(12_000)
  cluster.kill(cluster.leader.id)
  await cluster.advance(5000)
  const from = cluster.now
  await cluster.advance(11_000)
  for (const name of ['old', 'new']) {
    const firings = firingsOf(cluster, name)
    expect(new Set(firings).size).toBe(firings.length)
    expect(firings.filter((at) => at > from && at <= from + 10_000)).toHaveLength(10)
  }
})

it('does not repeat a firing that a wrong clock brought forward', async () => {
  const cluster = await startWorkflows()
  const midnight = Date.UTC(2030, 0, 1)
  await cluster.apply(scheduled('hourly', '30 * * * *'))
  cluster.setClocksAhead(hour)
  await cluster.advance(15_000)
  cluster.setClocksAhead(0)
  for (let quarter = 0; quarter < 8; quarter++) await cluster.skip(hour / 4)
  expect(firingsOf(cluster, 'hourly')).toEqual([midnight + hour / 2, midnight + 1.5 * hour])
})

it.each([
  [{ description: 'new' }, 1],
  [{ schedule: '30 0 * * *' }, 1],
  [{ schedule: '20 0 * * *' }, 0],
  [{ schedule: { cron: '30 0 * * *', timezone: 'Europe/London' } }, 0],
])('after the change %j while a time is due, starts %i runs', async (change, count) => {
  const cluster = await startWorkflows()
  const definition = scheduled('daily', '30 0 * * *')
  await cluster.apply(definition)
  // A full cluster keeps the time due for as long as the test needs.
  const { unfinishedRuns } = limits
  onTestFinished(() => void (limits.unfinishedRuns = unfinishedRuns))
  limits.unfinishedRuns = 0
  await cluster.advance(hour / 2 + 2000)
  expect(firingsOf(cluster, 'daily')).toEqual([])
  await cluster.apply({ ...definition, ...change })
  limits.unfinishedRuns = unfinishedRuns
  await cluster.advance(15_000)
  expect(firingsOf(cluster, 'daily')).toHaveLength(count)
})
