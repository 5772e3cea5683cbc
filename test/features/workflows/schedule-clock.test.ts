import { expect, it } from 'vitest'
import { startWorkflows } from '../../cluster-simulation/workflows/workflow-cluster.ts'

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
