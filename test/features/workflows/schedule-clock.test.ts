import { expect, it } from 'vitest'
import { SimulatedCluster } from './simulated-cluster.ts'

const hour = 3_600_000
const scheduled = (name, cron) => ({ name, schedule: { cron, overlap: 'allow' }, steps: { a: { tool: 't' } } })
const firingsOf = (cluster, name) =>
  cluster.tables.specs.values().flatMap(({ workflow, scheduledAt }) => (workflow === name ? [scheduledAt] : []))

it('goes on after all clocks were an hour ahead, also for a new schedule and under another leader', async () => {
  const cluster = new SimulatedCluster()
  await cluster.apply(scheduled('old', '* * * * * *'))
  cluster.aheadMs = hour
  await cluster.advance(3000)
  cluster.aheadMs = 0
  await cluster.apply(scheduled('new', '* * * * * *'))
  await cluster.advance(12_000)
  cluster.kill('n1')
  await cluster.advance(2000)
  const from = cluster.now
  await cluster.advance(11_000)
  for (const name of ['old', 'new']) {
    const firings = firingsOf(cluster, name)
    expect(new Set(firings).size).toBe(firings.length)
    expect(firings.filter((at) => at > from && at <= from + 10_000)).toHaveLength(10)
  }
})

it('does not repeat a firing that a wrong clock brought forward', async () => {
  const cluster = new SimulatedCluster()
  const midnight = cluster.now
  await cluster.apply(scheduled('hourly', '30 * * * *'))
  cluster.aheadMs = hour
  await cluster.advance(15_000)
  cluster.aheadMs = 0
  await cluster.advance(2 * hour)
  expect(firingsOf(cluster, 'hourly')).toEqual([midnight + hour / 2, midnight + 1.5 * hour])
})
