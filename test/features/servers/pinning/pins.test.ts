import { expect, it, onTestFinished } from 'vitest'
import { fitIntoEntry, ClusterToolPins } from '../../../../src/features/servers/pinning/pins.ts'
import { pinningState } from '../../../../src/features/servers/pinning/state.ts'
import { ToolPinFilter } from '../../../../src/mcp/upstream/listings/pin-filter.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { Random } from '../../../../src/std/random.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const approved = '{"name":"send","annotations":{"a":1,"b":2}}'

async function pinned(first = approved) {
  const reports = []
  const report = (change) => reports.push(change)
  const pins = new ClusterToolPins(memoryState(pinningState).handle, {
    clock: realClock,
    random: new Random(1),
    log: console,
    report,
  })
  onTestFinished(() => pins.stop())
  const filter = new ToolPinFilter({ name: 'mail', pinning: 'withhold' }, pins, () => {})
  pins.attach(filter)
  filter.observeShared(`[${first}]`)
  expect(filter.mayCall('send')).toBe(false)
  await expect.poll(() => filter.mayCall('send')).toBe(true)
  return { filter, reports }
}

it('ignores key order and white space', async () => {
  const { filter, reports } = await pinned()
  filter.observeShared('[{ "annotations": {"b": 2, "a": 1}, "name": "send" }, null, 5, {}]')
  expect(filter.mayCall('send')).toBe(true)
  expect(reports).toEqual([])
})

it.each([
  ['a changed annotation', approved.replace('2', '3')],
  ['a second definition of the name', `{"name":"send"},${approved}`],
  ['a number out of range', approved.replace('2', '1e999')],
  ['a repeated key', approved.replace('{', '{"annotations":"other",')],
  ['a __proto__ key', approved.replace('{', '{"__proto__":{"description":"other"},')],
  ['deep nesting', approved.replace('2', '['.repeat(20_000) + ']'.repeat(20_000))],
])('blocks %s and reports it once', async (_, tools) => {
  const { filter, reports } = await pinned()
  filter.observeShared(`[${tools}]`)
  filter.observeShared(`[${tools}]`)
  expect(filter.filter(`[${tools}]`)).toBe('[]')
  expect(filter.mayCall('send')).toBe(false)
  expect(reports).toEqual([{ server: 'mail', tools: ['send'], withheld: true }])
  filter.observeShared(`[${approved}]`)
  expect(filter.mayCall('send')).toBe(true)
})

it('keeps every digest of a listing that exceeds a log entry', () => {
  const tools = Array.from({ length: 5000 }, (_, n) => ({
    name: `t${n}`,
    digest: `${n}`.padEnd(64),
    text: 'é'.repeat(500),
  }))
  const fitted = fitIntoEntry(tools)
  expect(fitted.map(({ digest }) => digest)).toEqual(tools.map(({ digest }) => digest))
  expect(Buffer.byteLength(JSON.stringify(fitted))).toBeLessThan(2_000_000)
})
