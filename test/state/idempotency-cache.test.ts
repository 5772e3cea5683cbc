import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { Command } from '../../src/features/cluster-state/command.ts'
import type { CommandResult } from '../../src/state/machine/result.ts'
import { idempotencyRecordsMax, idempotencyWindowMs } from '../../src/state/machine/idempotency-cache.ts'
import { ClusterState } from '../../src/features/cluster-state/state.ts'
import { asJsonText } from '../../src/std/json/json-text.ts'

const set = (key: string, value: string, expect: number | null = null): Command => ({
  kind: 'kv-set',
  key,
  value: asJsonText(value),
  expect,
})
const remove = (key: string): Command => ({ kind: 'kv-delete', key, expect: null })

class Fed extends ClusterState {
  time = 0

  feed(command: Command, idempotencyKey: string | null = null, laterMs = 0): CommandResult {
    this.time += laterMs
    return this.apply({ index: this.appliedIndex + 1, time: this.time, command: { command, idempotencyKey } })
  }
}

describe('a write with an idempotency key', () => {
  it('is applied once, and a repeat gets the first result and changes nothing', () => {
    const state = new Fed()
    expect(state.feed(set('a', '1'), 'k')).toEqual({ kind: 'done', revision: 1 })
    state.feed(set('a', '2'))
    state.takeChange()
    expect(state.feed(set('a', '1'), 'k')).toEqual({ kind: 'done', revision: 1 })
    expect(state.kvGet('a')).toEqual({ key: 'a', value: '2', revision: 2 })
    expect(state.takeChange().kv).toEqual([])
    expect(state.idempotencyCacheSize).toBe(1)
  })

  it.each<[string, Command, CommandResult]>([
    ['a mismatch', set('a', '2', 9), { kind: 'revision-mismatch', revision: 0 }],
    ['a key that is not there', remove('a'), { kind: 'not-found' }],
  ])('repeats the result %s, whatever was written since', (_, command, result) => {
    const state = new Fed()
    expect(state.feed(command, 'k')).toEqual(result)
    for (let n = 0; n < 10; n += 1) state.feed(set('a', '1'))
    expect(state.feed(command, 'k')).toEqual(result)
    expect(state.kvGet('a')?.value).toBe('1')
  })

  it.each<[string, Command]>([
    ['another value', set('a', '2')],
    ['another key', set('b', '1')],
    ['another expectation', set('a', '1', 0)],
    ['another method', remove('a')],
  ])('is refused if the key was used for %s, and the first result is kept', (_, other) => {
    const state = new Fed()
    state.feed(set('a', '1'), 'k')
    expect(state.feed(other, 'k')).toMatchObject({
      kind: 'refused',
      reason: expect.stringContaining('used for another'),
    })
    expect(state.feed(set('a', '1'), 'k')).toEqual({ kind: 'done', revision: 1 })
    expect(state.kvGet('a')).toMatchObject({ value: '1' })
  })

  it('is remembered for exactly the window of log time, whichever entry ends it', () => {
    const state = new Fed()
    state.feed(set('a', '1'), 'k')
    expect(state.feed(set('a', '1'), 'k', idempotencyWindowMs - 1)).toEqual({ kind: 'done', revision: 1 })
    state.apply({ index: 3, time: idempotencyWindowMs, command: null })
    expect(state.idempotencyCacheSize).toBe(0)
    state.time = idempotencyWindowMs
    expect(state.feed(set('a', '1'), 'k')).toEqual({ kind: 'done', revision: 4 })
  })

  it('expires by log time only, which an older timestamp does not turn back', () => {
    const state = new Fed()
    state.apply({ index: 1, time: 5000, command: null })
    state.feed(set('a', '1'), 'k')
    expect(state.capture()).toMatchObject({ time: 5000, answers: [{ key: 'k', time: 5000 }] })
  })

  it('is evicted oldest first when the cache is full', () => {
    const state = new Fed()
    for (let n = 0; n <= idempotencyRecordsMax; n += 1) state.feed(remove('missing'), `k${n}`)
    expect(state.idempotencyCacheSize).toBe(idempotencyRecordsMax)
    const [oldest] = state.capture().answers
    expect(oldest?.key).toBe('k1')
  })

  it('is applied exactly once in any interleaving of retries with other writes', async () => {
    const write = fc.record({ id: fc.nat({ max: 5 }), other: fc.boolean() })
    await fc.assert(
      fc.property(fc.array(write, { maxLength: 80 }), (writes) => {
        const state = new Fed()
        const answers = new Map<number, CommandResult>()
        let puts = 0
        for (const { id, other } of writes) {
          if (other) state.feed(set('counter', '0'))
          const answer = state.feed(set(`written/${id}`, String(id)), `retry-${id}`)
          const first = answers.get(id) ?? { kind: 'done', revision: state.appliedIndex }
          expect(answer).toEqual(first)
          answers.set(id, first)
        }
        for (const event of state.takeChange().kv) if (event.key.startsWith('written/')) puts += 1
        expect(puts).toBe(answers.size)
      }),
      { numRuns: 300 },
    )
  })
})
