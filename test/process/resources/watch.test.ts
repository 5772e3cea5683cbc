import { describe, expect, it } from 'vitest'
import { mebibyte, resources } from '../../../src/process/resources/core/model.ts'
import { weightOf } from '../../../src/process/resources/core/priorities.ts'
import { scales } from '../../../src/process/resources/core/headroom.ts'
import { emptyTrend, follow, growthOf } from '../../../src/process/resources/core/trend.ts'
import { Random } from '../../../src/std/random.ts'
import { modelMachine, ramp } from './model-machine.ts'
import { seedsOf } from '../../seeds.ts'

const seeds = seedsOf(6)

describe.each(resources)('a shortage of %s', (resource) => {
  /** A large server that has loaded its data, and small ones whose use rises and falls. They take up to 70 %. */
  function neighbourhood(seed: number) {
    const random = new Random(seed)
    const total = (400 + random.below(8000)) * scales[resource].unit
    const world = modelMachine(resource, total)
    world.start('large', ramp((total * (20 + random.below(40))) / 100, 1000, 1500 + random.below(1000)))
    for (let count = random.below(10); count > 0; count--) {
      const periodMs = 500 + random.below(9000)
      world.start('small', (ms) => Math.floor((total / 200) * (1 + (ms % periodMs) / periodMs)))
    }
    return { world, random, total }
  }

  it('ends the server that causes it, in time, and no other', async () => {
    for (const seed of seeds) {
      const { world, random, total } = neighbourhood(seed)
      const lastsMs = 5000 + random.below(60_000)
      world.start('hog', ramp(total, 10_000, 10_000 + lastsMs))
      await world.run(20_000 + lastsMs)
      expect(world.stopped, `seed ${seed}`).toEqual(['hog'])
      expect(world.leastFree, `seed ${seed}`).toBeGreaterThan(0)
      expect(
        [...world.warned].filter((server) => server !== 'hog'),
        `seed ${seed}`,
      ).toEqual([])
      // A faster leak may end before its warning.
      if (lastsMs <= 45_000) continue
      expect([...world.warned], `seed ${seed}`).toEqual(['hog'])
    }
  })

  it('is foreseen if a server takes a little with each of many calls', async () => {
    for (const seed of seeds) {
      const { world, random, total } = neighbourhood(seed)
      const pauseMs = 3000 + random.below(6000)
      world.start('hog', (ms) => Math.floor(ms / pauseMs) * Math.floor(total / 50))
      await world.run(50 * pauseMs, 250)
      expect([world.stopped, [...world.warned]], `seed ${seed}`).toEqual([['hog'], ['hog']])
    }
  })

  it('that another program causes is blamed on no server', async () => {
    for (const seed of seeds) {
      const { world, random, total } = neighbourhood(seed)
      await world.run(10_000)
      world.foreign = ramp(world.leastFree - total / 50, 10_000, 11_000 + random.below(20_000))
      await world.run(40_000)
      expect([...world.stopped, ...world.warned], `seed ${seed}`).toEqual([])
    }
  })
})

it('takes a rise that is sampled rarely for one burst', () => {
  const trend = [1, 2, 3].reduce((before, step) => follow(before, 100 * step, 3000 * step, 1), emptyTrend)
  expect(growthOf(trend)).toBe(300)
  expect(growthOf(follow(trend, 300, 12_000, 1))).toBe(0)
})

it.each([50, 60_000, 300_000])("ends a server whose children reach the kernel's ceiling within %i ms", async (ms) => {
  const world = modelMachine('processes', 150)
  world.start('hog', ramp(134, 5000, 5000 + ms))
  await world.run(10_000 + ms, 250)
  expect(world.stopped).toEqual(['hog'])
})

describe('memory', () => {
  it('is taken from only as many growing servers as necessary', async () => {
    const world = modelMachine('memory', 1000 * mebibyte)
    for (const size of [300, 500, 400]) world.start(`of${size}`, ramp(size * mebibyte, 1000, 9000))
    await world.run(20_000)
    expect(world.stopped).toEqual(['of500'])
  })

  it('is not taken from a growing server while another program grows much faster', async () => {
    const world = modelMachine('memory', 1000 * mebibyte)
    world.start('modest', ramp(60 * mebibyte, 3000, 6000))
    world.foreign = (ms) => (ms < 7000 ? ramp(920 * mebibyte, 5000, 6000)(ms) : 0)
    await world.run(10_000)
    expect(world.stopped).toEqual([])
  })

  it('is taken from an old leak, and not from the call that meets its result', async () => {
    const world = modelMachine('memory', 1000 * mebibyte)
    world.start('leak', (ms) => Math.floor(ms / 60_000) * 40 * mebibyte)
    world.start('caller', ramp(180 * mebibyte, 1_230_000, 1_232_000))
    await world.run(1_240_000, 250)
    expect(world.stopped).toEqual(['leak'])
  })

  it.each([
    [5500, 11_000, 1000],
    [5500, 11_000, 8000],
    [20_000, 30_000, 3000],
    [60_000, 120_000, 20_000],
  ])(
    'stays with a server that opened a file every %i ms, and has rested for %i ms',
    async (pauseMs, restMs, leakMs) => {
      const world = modelMachine('memory', 400 * mebibyte)
      const leaksAt = 5 * pauseMs + restMs
      world.start('resting', (ms) => Math.min(5, Math.floor(ms / pauseMs)) * 45 * mebibyte)
      world.start('leak', ramp(400 * mebibyte, leaksAt, leaksAt + leakMs))
      await world.run(leaksAt + leakMs, 50)
      expect(world.stopped).toEqual(['leak'])
    },
  )

  it.each([50, 300, 3000])('can be loaded within %i ms, down to the reserve that the guide states', async (ms) => {
    const world = modelMachine('memory', 8192 * mebibyte)
    world.foreign = () => (8192 - 1032) * mebibyte
    world.start('model', ramp(520 * mebibyte, 3000, 3000 + ms))
    await world.run(10_000)
    expect(world.stopped).toEqual([])
  })

  it('above sandbox.memory ends no server if only an estimate says so', async () => {
    const world = modelMachine('memory', 9000 * mebibyte)
    let bytes = 320 * mebibyte
    const { tree } = world.start('forking', () => bytes, { memoryMax: 256 * mebibyte })
    tree.control.forgetEstimates = () => (bytes = 160 * mebibyte)
    await world.run(2000)
    expect(world.stopped).toEqual([])
  })

  it('that another program holds is not blamed on a server that grew an hour ago', async () => {
    const world = modelMachine('memory', 4000 * mebibyte)
    world.start('warm', (ms) => Math.min(5, Math.floor(ms / 1_200_000)) * 100 * mebibyte)
    world.start('small', ramp(3 * mebibyte, 9_620_000, 9_621_000))
    world.foreign = ramp(3350 * mebibyte, 9_600_000, 9_605_000)
    await world.run(9_640_000, 1000)
    expect([world.stopped, [...world.warned]]).toEqual([[], []])
  })

  it('that leaks in rare steps keeps its warning between them', async () => {
    const world = modelMachine('memory', 1000 * mebibyte)
    world.start('leak', (ms) => Math.floor(ms / 300_000) * 100 * mebibyte)
    await world.run(2_090_000, 1000)
    expect(world.watch.incidents.warningsAt(2_090_000)).toMatchObject([{ server: 'leak' }])
  })

  it('of a model that was loaded in parts soon belongs to the share', async () => {
    const world = modelMachine('memory', 8000 * mebibyte)
    const firstCall = ramp(10 * mebibyte, 1000, 2000)
    const parts = ramp(4, 3_600_000, 3_640_000)
    world.start('model', (ms) => firstCall(ms) + parts(ms) * 1400 * mebibyte)
    world.start('hog', ramp(3000 * mebibyte, 3_900_000, 3_930_000))
    await world.run(3_940_000, 1000)
    expect(world.stopped).toEqual(['hog'])
  })

  it('above sandbox.memory ends a server on an empty machine', async () => {
    const world = modelMachine('memory', 9000 * mebibyte)
    for (const size of [99, 101]) world.start(`of${size}`, ramp(size * mebibyte, 0, 900), { memoryMax: 100 * mebibyte })
    await world.run(2000)
    expect(world.stopped).toEqual(['of101'])
  })
})

describe('the disk', () => {
  it('is kept from the writer among the processes that share a home', async () => {
    const world = modelMachine('disk', 400 * mebibyte)
    world.start('reader', () => 0, { home: 'shared' })
    world.start('writer', ramp(400 * mebibyte, 1000, 21_000), { home: 'shared' })
    await world.run(30_000)
    expect(world.stopped).toEqual(['writer'])
  })

  it('is not filled by a server that writes again after each restart', async () => {
    const world = modelMachine('disk', 400 * mebibyte)
    const restartOften = async () => {
      for (let at = 0; at < 300_000; at += 30_000) {
        world.start('hog', ramp(400 * mebibyte, at, at + 20_000), { home: 'hog' })
        await world.run(30_000)
      }
    }
    await expect(restartOften()).rejects.toThrow('still short of disk space')
    expect(world.leastFree).toBeGreaterThan(0)
    expect(() => world.start('other')).not.toThrow()
    world.foreign = () => -100 * mebibyte
    expect(() => world.start('hog')).not.toThrow()
  })
})

describe.each(['tree', 'thread'])('priorities by %s', (weighs) => {
  const machine = () => modelMachine('memory', 2 ** 34, { weighs })

  it.each([2, 7, 20, 60])('put %i busy processes behind a quiet one, and leave them a share', async (count) => {
    const world = machine()
    const cores = 2 / (count + 10)
    const quiet = Object.assign(world.start('quiet'), { cores, isAnswering: true })
    const busy = Array.from({ length: count }, () => Object.assign(world.start('busy'), { cores }))
    await world.run(8000)
    const weight = busy.reduce((sum, { tree }) => sum + weightOf(tree.nice), 0)
    expect(quiet.tree.nice).toBe(0)
    expect(weight).toBeGreaterThan(0.3)
    expect(weight).toBeLessThanOrEqual(1)
    busy[0].isAnswering = true
    await world.run(4000)
    expect(busy[0].tree.nice === 0).toBe(weighs === 'tree')
  })

  it.each([
    ['was busy earlier', 1, 8],
    ['has many processes', 60, 0],
  ])('never put a busy server before a quiet one that %s', async (_, count, cores) => {
    const world = machine()
    const [quiet] = Array.from({ length: count }, () => Object.assign(world.start('quiet'), { cores }))
    await world.run(4500)
    quiet.cores = 0
    await world.run(5000)
    const busy = Object.assign(world.start('busy'), { cores: 2 })
    await world.run(8000)
    expect(busy.tree.nice).toBe(Math.max(5, quiet.tree.nice))
  })

  it('put a start before a busy crowd', async () => {
    const world = machine()
    const [first, second] = Array.from({ length: 60 }, () => Object.assign(world.start('busy'), { cores: 0.03 }))
    first.tree.isStarting = true
    await world.run(8000)
    expect([first.tree.nice, second.tree.nice]).toEqual([10, 19])
  })

  it('leave a busy server alone while a core is spare', async () => {
    const world = machine()
    const { tree } = Object.assign(world.start('busy'), { cores: 1 })
    await world.run(8000)
    expect([tree.nice, tree.cores]).toEqual([0, expect.closeTo(1, 1)])
  })
})

it('samples 640 idle trees at a bounded rate, and still finds the one that grows', async () => {
  const world = modelMachine('memory', 4000 * mebibyte)
  for (let index = 0; index < 640; index++) world.start('idle', () => mebibyte)
  world.start('hog', ramp(4000 * mebibyte, 60_000, 68_000))
  world.reads = 0
  await world.run(60_000, 250)
  expect(world.reads / 60).toBeLessThan(55)
  await world.run(10_000)
  expect([world.stopped, world.leastFree > 0]).toEqual([['hog'], true])
})
