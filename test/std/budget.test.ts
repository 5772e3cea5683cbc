import { expect, it } from 'vitest'
import { Budget } from '../../src/std/budget.ts'
import { heapBytes } from '../../src/std/heap/heap-bytes.ts'

function fill(budget, holder) {
  while (budget.admits(holder)) budget.charge(holder)
  return budget.heldBy(holder)
}

it('gives one quota owner nine tenths, and each newcomer half of what is left', () => {
  const budget = new Budget(1000)
  expect(['a', 'b', 'c'].map((holder) => fill(budget, holder))).toEqual([900, 50, 25])
  expect(budget.largest(2)).toEqual([
    { holder: 'a', held: 900 },
    { holder: 'b', held: 50 },
  ])
})

it('holds nothing back from a limit under ten', () => {
  expect(fill(new Budget(9), 'a')).toBe(9)
})

it('counts beyond its limit, and admits again after releases', () => {
  const budget = new Budget(10)
  budget.charge('a', 30)
  expect(budget.admits('b')).toBe(false)
  budget.release('a', 25)
  expect([budget.admits('b'), budget.used]).toEqual([true, 5])
})

it('takes from the largest quota owner only while that keeps at least as much', () => {
  const budget = new Budget(5)
  budget.charge('a', 3)
  budget.charge('b', 2)
  expect(['a', 'b', 'c'].map((holder) => budget.victimFor(holder))).toEqual([undefined, undefined, 'a'])
})

it('counts two bytes for each character of a text with one beyond Latin-1', () => {
  const text = 'é'.repeat(1000)
  expect(heapBytes({ text: `${text}€` }) - heapBytes({ text: `${text}e` })).toBe(1001)
})
