import { beforeEach, describe, expect, it } from 'vitest'
import { appendBytesMax, largeRoundEntries, roundHoldMs } from '../../../src/cluster/consensus/limits.ts'
import { RoundPacer } from '../../../src/cluster/consensus/round-pacer.ts'
import type { RaftEvent } from '../../../src/cluster/raft/effects.ts'
import type { NodeId, ProposalId } from '../../../src/model/ids.ts'
import { ManualClock } from './manual-clock.ts'

const proposal = (id: string, bytes = 1) =>
  ({ kind: 'propose', id: id as ProposalId, content: { kind: 'command', data: new Uint8Array(bytes) } }) as const
const own = proposal('n1.1.1')
const forwarded: RaftEvent = {
  kind: 'message',
  message: { from: 'n2' as NodeId, to: 'n1' as NodeId, term: 2, ...proposal('n2.1.1') },
}

let clock: ManualClock
let stepped: RaftEvent[]
let pacer: RoundPacer

beforeEach(() => {
  clock = new ManualClock()
  stepped = []
  pacer = new RoundPacer({ clock, step: (event) => void stepped.push(event), due: () => pacer.release() })
})

it('a small round holds nothing back and sets no timer', () => {
  pacer.update(largeRoundEntries - 1)
  pacer.step(own)
  clock.advance(2)
  pacer.update(0)
  pacer.step(forwarded)
  expect({ stepped, timers: clock.timers }).toEqual({ stepped: [own, forwarded], timers: 0 })
})

describe('during a large round', () => {
  beforeEach(() => {
    pacer.update(largeRoundEntries)
    pacer.step(own)
  })

  it('proposals wait for its commit and as long again, and keep their order', () => {
    clock.advance(3)
    pacer.update(0)
    clock.advance(2)
    pacer.step(forwarded)
    expect(stepped).toEqual([])
    clock.advance(1)
    expect(stepped).toEqual([own, forwarded])
    pacer.step(own)
    expect(stepped).toHaveLength(3)
  })

  it('the pause ends as soon as its clients have written again', () => {
    clock.advance(3)
    pacer.update(0)
    for (let client = 0; client < largeRoundEntries; client += 1) pacer.step(forwarded)
    expect({ stepped: stepped.length, timers: clock.timers }).toEqual({ stepped: 1 + largeRoundEntries, timers: 0 })
  })

  it.each([
    ['never commits', null],
    ['commits late', roundHoldMs - 2],
  ])('a proposal waits no longer than the limit if the round %s', (_, commitMs) => {
    clock.advance(commitMs ?? 0)
    pacer.update(commitMs === null ? largeRoundEntries : 0)
    clock.advance(roundHoldMs - (commitMs ?? 0))
    expect(stepped).toEqual([own])
  })

  it('other events pass', () => {
    pacer.step({ kind: 'read', id: 1 })
    expect(stepped).toEqual([{ kind: 'read', id: 1 }])
  })

  it('a leadership transfer, which would refuse them, follows the held proposals', () => {
    pacer.step({ kind: 'transfer', to: null })
    expect(stepped).toEqual([own, { kind: 'transfer', to: null }])
  })

  it('a full append request does not wait', () => {
    pacer.step(proposal('n1.1.2', appendBytesMax))
    expect({ stepped: stepped.length, timers: clock.timers }).toEqual({ stepped: 2, timers: 0 })
  })
})
