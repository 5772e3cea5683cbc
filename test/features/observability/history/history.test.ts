import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import * as fc from 'fast-check'
import { expect, it, onTestFinished } from 'vitest'
import { addCall, percentile } from '../../../../src/features/observability/history/core/frame.ts'
import { addToShare, emptyShare, mergeShares } from '../../../../src/features/observability/history/core/series.ts'
import { gridOf, tiers, timesOf } from '../../../../src/features/observability/history/core/tiers.ts'
import { HistoryStore } from '../../../../src/features/observability/history/store.ts'
import { parseTime } from '../../../../src/operations/times.ts'
import { realDisk } from '../../../../src/node/disk.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

const hour = 3_600_000
const start = Date.UTC(2026, 0, 1)

function callsOf(durations, isError = false) {
  const cell = {}
  for (const ms of durations) addCall(cell, ms, isError)
  return cell
}

const frameAt = (time, cells: object = { 'calls:a': callsOf([5]) }) => ({ time, coveredMs: 2000, cells })

function newFolder() {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-history-'))
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
  return path.join(dir, 'history')
}

function openStore(folder) {
  const store = new HistoryStore(realDisk, folder, silentLog)
  onTestFinished(() => store.close())
  return store
}

async function callsByTier(store) {
  const counts = tiers.map(() => 0)
  for (const [index, { stepMs }] of tiers.entries())
    await store.read(
      { from: 0, to: 2 * start, tierMs: stepMs },
      ({ cells }) => (counts[index] += cells['calls:a'].count),
    )
  return counts
}

it('estimates percentiles to within 10%', async () => {
  const durations = fc.array(fc.double({ min: 0.02, max: 1e8, noNaN: true }), { minLength: 1, maxLength: 200 })
  await fc.assert(
    fc.property(durations, fc.constantFrom(0.5, 0.95, 0.99), (values, share) => {
      const exact = values.toSorted((a, b) => a - b)[Math.ceil(values.length * share) - 1]
      expect(Math.abs(Number(percentile(callsOf(values), share)) / exact - 1)).toBeLessThan(0.1)
    }),
    { seed: 1 },
  )
})

it('merges nodes by their calls, and tells an idle step from a gap', () => {
  const frames = {
    n1: [frameAt(0, { 'calls:a': callsOf(Array(98).fill(10)), 'cpu:': { total: 500 }, 'cpu:a': { total: 1500 } })],
    n2: [frameAt(0, { 'calls:b': callsOf([1000, 1000], true), 'cpu:': { total: 1000 } }), frameAt(2000, {})],
  }
  const values = (metric, more = {}) => {
    const query = { from: 0, to: 6000, stepMs: 2000, tierMs: 2000, metric: [metric], by: 'cluster' as const, ...more }
    const shares = new Map()
    for (const [node, own] of Object.entries(frames)) {
      shares.set(node, emptyShare(query))
      for (const frame of own) addToShare(shares.get(node), frame, query)
    }
    return Object.fromEntries(
      mergeShares(shares, query).map((each) => [each.node ?? each.server ?? 'all', each.values]),
    )
  }
  expect(values('throughput')).toEqual({ all: [50, 0, null] })
  expect(values('throughput', { by: 'node' })).toEqual({ n1: [49, null, null], n2: [1, 0, null] })
  expect(values('error_rate')).toEqual({ all: [0.02, null, null] })
  expect(values('latency_mean', { server: 'b' })).toEqual({ b: [1000, null, null] })
  expect(values('latency_p95').all[0]).toBeLessThan(11)
  expect(values('latency_p99').all[0]).toBeGreaterThan(900)
  expect(values('cpu')).toEqual({ all: [1.5, null, null] })
  expect(values('cpu', { by: 'server' })).toEqual({ a: [0.75, null, null] })
})

it('bounds the points of any range', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: -hour, max: 2000 * hour }), fc.integer({ min: 1, max: 48 * hour }), (age, stepMs) => {
      const grid = gridOf({ from: start - age, to: 2 * start, stepMs }, start)
      expect(timesOf(grid).length).toBeLessThanOrEqual(721)
      expect(grid.stepMs % grid.tierMs).toBe(0)
    }),
    { seed: 1 },
  )
})

it('coarsens the default step to the wanted number of points', () => {
  expect(timesOf(gridOf({ from: 0, to: start, points: 90 }, start))).toHaveLength(90)
  expect(gridOf({ from: 0, to: start, points: 90, stepMs: hour }, start).stepMs).toBe(hour)
})

it('counts each call once in every tier, across flushes and restarts', async () => {
  const folder = newFolder()
  for (const round of [1, 2, 3]) {
    const store = openStore(folder)
    store.add(frameAt(start + round * 2000))
    const [before, , after] = await Promise.all([callsByTier(store), store.flush(), callsByTier(store)])
    expect([...before, ...after]).toEqual(Array(8).fill(round))
    await store.close()
  }
})

it('deletes frames that have outlived their tier', async () => {
  const store = openStore(newFolder())
  for (let hours = 0; hours <= 40 * 24; hours++) {
    store.add(frameAt(start + hours * hour))
    if (hours % 240 === 0) await store.flush()
  }
  expect(await callsByTier(store)).toEqual([1, 8, 74, 721])
})

it('serves from memory while the disk fails, and replaces a corrupt database', async () => {
  const folder = newFolder()
  writeFileSync(folder, 'not a directory')
  const first = openStore(folder)
  first.add(frameAt(start))
  await first.flush()
  expect(await callsByTier(first)).toEqual([1, 1, 1, 1])
  rmSync(folder)
  await first.flush()
  await first.close()

  writeFileSync(path.join(folder, 'CURRENT'), 'garbage')
  const second = openStore(folder)
  for (const time of [start, start + 2000]) {
    second.add(frameAt(time))
    await second.flush()
  }
  await second.close()
  expect(await callsByTier(openStore(folder))).toEqual([2, 2, 2, 2])
})

it.each([
  '1h',
  '-60m',
  'now-1h',
  '2026-01-01',
  '2026-01-01T02:00:00+02:00',
  '2026-01-01T02:00 02:00',
  start,
  `${start / 1000}`,
])('reads the time %s', (text) => expect(parseTime('from', text, start + hour)).toBe(start))

it.each(['', 'yesterday', '5 m', '1M'])('refuses the time "%s"', (text) =>
  expect(() => parseTime('from', text, start)).toThrow('expected an age such as 15m'),
)
