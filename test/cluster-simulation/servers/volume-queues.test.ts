/** The queued calls of a server that has a volume and takes one call at a time. */
import { expect, it } from 'vitest'
import { adminKey, newestParts, simulate, volumesState } from '../world/cluster.ts'

/** Its tools count in a file. Each answer is checked against the checkpoint that is committed when it arrives. */
async function withCounter(cluster) {
  const parts = newestParts(cluster)
  const record = () => parts().cluster.module(volumesState).tables.volumes.get('s')
  const seen = { running: 0, runningMax: 0, count: 0 }
  cluster.scripts.counter = (process) => {
    const counting = (ms) => async () => {
      seen.runningMax = Math.max(seen.runningMax, ++seen.running)
      process.files.write(`file-${++seen.count}`, 'x')
      await process.sleep(ms)
      seen.running -= 1
      return { content: [], structuredContent: { count: seen.count } }
    }
    return { tools: { quick: counting(1), slow: counting(3000) } }
  }
  await cluster.admin('POST /servers', { name: 's', command: 'counter', volume: true, concurrencyMax: 1 })
  await cluster.serverWhen('s', ({ isServing }) => isServing)
  /** Resolves to the time that the call took. */
  async function call(tool) {
    const startedAt = cluster.time.elapsed
    const { body } = await cluster.send(adminKey, `POST /tools/s__${tool}/call`, {})
    expect(record().entries).toBeGreaterThanOrEqual(body.result.structuredContent.count)
    return cluster.time.elapsed - startedAt
  }
  await call('quick')
  return { call, record, seen }
}

it('runs queued calls one after another, and stores them together', () =>
  simulate({}, async (cluster) => {
    const { call, record, seen } = await withCounter(cluster)
    const before = record().sequence
    await Promise.all(Array.from({ length: 20 }, () => call('quick')))
    expect(seen).toMatchObject({ count: 21, runningMax: 1 })
    expect(record().sequence - before).toBeLessThanOrEqual(3)
  }))

it('takes checkpoints although the queue never runs out', () =>
  simulate({}, async (cluster) => {
    const { call } = await withCounter(cluster)
    const times = await Promise.all(Array.from({ length: 200 }, () => call('quick')))
    expect(Math.min(...times)).toBeLessThan(Math.max(...times) / 3)
  }))

it('stores a call before a slow one that was queued behind it', () =>
  simulate({}, async (cluster) => {
    const { call, seen } = await withCounter(cluster)
    const first = call('slow')
    await cluster.waitFor('the first call', () => seen.running === 1)
    const quick = call('quick')
    await cluster.time.sleep(100)
    const [, quickMs] = await Promise.all([first, quick, call('slow')])
    expect(quickMs).toBeLessThan(4000)
  }))
