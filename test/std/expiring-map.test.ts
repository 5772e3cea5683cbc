import { expect, it } from 'vitest'
import { ExpiringMap } from '../../src/std/expiring-map.ts'

it('evicts the oldest entry at the size limit, and entries that have expired', () => {
  let now = 0
  const map = new ExpiringMap<string, number>({ clock: { monotonic: () => now }, max: 2, keptMs: 100 })
  map.set('a', 1)
  map.set('b', 2)
  now = 50
  map.set('a', 3)
  map.set('c', 4)
  expect([...map.entries()]).toEqual([
    ['a', 3],
    ['c', 4],
  ])
  now = 100
  map.set('d', 5)
  now = 150
  expect([map.get('a'), map.get('c'), map.get('d')]).toEqual([undefined, undefined, 5])
  map.delete('d')
  expect([...map.entries()]).toEqual([])
})
