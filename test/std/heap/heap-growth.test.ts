import { expect, it, onTestFinished } from 'vitest'
import { HeapGrowth } from '../../../src/std/heap/heap-growth.ts'
import { largeMessageBytes, onLargeMessage } from '../../../src/std/heap/large-messages.ts'
import { JsonBuffer } from '../../../src/std/json/json-buffer.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

const small = { isOldGenerous: false, isYoungGrowing: false }
const growing = { isOldGenerous: true, isYoungGrowing: true }
const paused = { isOldGenerous: true, isYoungGrowing: false }
const light = { cores: 0.1, megabytes: 20 }

function watched() {
  const clock = new ManualClock()
  const rooms = []
  let cpuMs = 5000
  let allocatedBytes = 5e8
  const young = { bytes: 1 }
  const growth = new HeapGrowth({
    clock,
    cpuMs: () => cpuMs,
    allocatedBytes: () => allocatedBytes,
    youngBytes: () => young.bytes,
    youngBytesMax: 8,
    setAllowance: (room) => void rooms.push(room),
  })
  const work = (seconds: number, { cores, megabytes }) => {
    for (let second = 0; second < seconds; second += 1) {
      cpuMs += cores * 1000
      allocatedBytes += megabytes * 1e6
      clock.advance(1000)
    }
  }
  return { growth, rooms, work, young }
}

it('keeps heaps small during light work', () => {
  const { rooms, work } = watched()
  work(600, light)
  expect(rooms).toEqual([small])
})

it.each([
  ['another thread is busy', { cores: 0.6, megabytes: 0.5 }],
  ['a saturated machine leaves the process little CPU time', { cores: 0.15, megabytes: 50 }],
])('lets heaps grow after one second in which %s', (_, load) => {
  const { rooms, work } = watched()
  work(1, load)
  expect(rooms).toEqual([small, growing])
})

it('keeps the headroom of the old generation across pauses, until the load ends', () => {
  const { growth, rooms, work } = watched()
  const heavy = { cores: 1, megabytes: 50 }
  for (let round = 0; round < 2; round += 1) {
    work(3, heavy)
    work(9, light)
  }
  expect(rooms).toEqual([small, growing, paused, growing, paused])
  work(1, light)
  expect(rooms.splice(0).at(-1)).toEqual(small)
  growth.stop()
  work(60, heavy)
  expect(rooms).toEqual([])
})

it('stops the growth of the young generation as soon as it has its largest size, until it has shrunk', () => {
  const { growth, rooms, work, young } = watched()
  const heavy = { cores: 1, megabytes: 50 }
  work(1, heavy)
  for (young.bytes of [2, 4]) growth.checkYoungGeneration()
  expect(rooms).toEqual([small, growing])
  young.bytes = 7.9
  growth.checkYoungGeneration()
  expect(rooms).toEqual([small, growing, paused])
  work(5, heavy)
  young.bytes = 1
  work(1, heavy)
  expect(rooms).toEqual([small, growing, paused, growing])
})

it('gives the old generation its headroom at once for a large message, and takes it back a second later', () => {
  const { growth, rooms, work } = watched()
  growth.expectLoad()
  growth.expectLoad()
  expect(rooms).toEqual([small, paused])
  work(1, light)
  expect(rooms).toEqual([small, paused, small])
})

it('hears of a message once, when it reaches 2 MiB', () => {
  const buffer = new JsonBuffer({})
  const lengths = []
  onTestFinished(onLargeMessage(() => void lengths.push(buffer.length)))
  for (let count = 0; count < 8; count += 1) buffer.add(Buffer.alloc(largeMessageBytes / 4, ' '))
  expect(lengths).toEqual([0.75 * largeMessageBytes])
})
