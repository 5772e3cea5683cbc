import { expect, it } from 'vitest'
import { makeSharedLookup } from '../../../src/std/os/shared-lookup.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

function resolver() {
  const clock = new ManualClock()
  const started = []
  const lookup = makeSharedLookup((_name, _options, finish) => started.push(finish), clock)
  const ask = (name, options = {}) =>
    new Promise((resolve) => {
      lookup(name, options, (error, found) => resolve(error ?? found))
    })
  return { clock, started, ask }
}

const addresses = [{ address: '192.0.2.1', family: 4 }]

it('runs one lookup per name', async () => {
  const { started, ask } = resolver()
  const answers = Promise.all([ask('a'), ask('a', { all: true })])
  void ask('b')
  expect(started).toHaveLength(2)
  started[0](null, addresses)
  expect(await answers).toEqual(['192.0.2.1', addresses])
})

it('caches a slow failure for as long as it took', async () => {
  const { clock, started, ask } = resolver()
  const error = new Error('EAI_AGAIN')
  void ask('a')
  clock.advance(5000)
  started[0](error)
  expect(await ask('a')).toBe(error)
  clock.advance(5000)
  void ask('a')
  expect(started).toHaveLength(2)
})

it('uses the last address while a lookup is delayed', async () => {
  const { clock, started, ask } = resolver()
  void ask('a')
  started[0](null, addresses)
  const delayed = ask('a')
  clock.advance(500)
  expect(await delayed).toBe('192.0.2.1')
})
