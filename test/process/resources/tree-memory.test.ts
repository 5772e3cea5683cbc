import { expect, it } from 'vitest'
import { TreeMemory } from '../../../src/process/resources/system/tree-memory.ts'

const textOf = (mebibytes = {}) =>
  Object.entries(mebibytes)
    .map(([name, size]) => `${name}: ${size * 1024} kB\n`)
    .join('')

/** Sizes are in MiB. A process's `later` is its status when it is read again. */
function meterOf(...processes) {
  const memory = new TreeMemory((file) => {
    const { status, later = status, rollup } = processes[Number(file.split('/')[2])]
    return textOf(file.endsWith('status') ? later : rollup)
  })
  const entryOf = ({ status, isFork = false, faults = 9000 }, pid) => [
    pid,
    { stat: { parent: pid - 1, isFork, faults }, status: textOf(status) },
  ]
  const sum = () => Object.values(memory.sum(new Map(processes.map(entryOf)), 0)).reduce((a, b) => a + b) / 2 ** 20
  return { memory, sum }
}

const parent = { status: { RssAnon: 160 } }
const fork = { ...parent, isFork: true }

it.each([
  ['a child of vfork', { ...fork, faults: 3, rollup: { Private_Dirty: 160 } }, 160],
  ['a fork that has taken huge pages', { ...fork, faults: 50, status: { RssAnon: 220 } }, 220],
  ['a fork that has written', { ...fork, rollup: { Shared_Dirty: 100 } }, 220],
  ['a fork that starts its program meanwhile', { ...fork, later: { RssAnon: 1 } }, 161],
  ['a fork that exits meanwhile', { ...fork, later: {} }, 160],
  ['a fork whose pages cannot be examined', fork, 320],
  ['another program', parent, 320],
])('counts the memory of %s', (_, child, mebibytes) => {
  expect(meterOf(parent, child).sum()).toBe(mebibytes)
})

it('counts shared memory once, and measures it again on demand', () => {
  const mapping = (size) => ({
    status: { RssAnon: 10, RssShmem: size },
    rollup: { Pss_Shmem: size / 2, Shared_Dirty: size },
  })
  const worker = mapping(100)
  const { memory, sum } = meterOf(worker, worker)
  expect(sum()).toBe(120)
  Object.assign(worker, mapping(200))
  expect(sum()).toBe(320)
  memory.forgetEstimates()
  expect(sum()).toBe(220)
})
