import { beforeEach, describe, expect, it } from 'vitest'
import { CommitOutbox } from '../../../src/cluster/consensus/commit-outbox.ts'
import type { Entry } from '../../../src/cluster/raft/entry.ts'
import type { NodeId, ProposalId } from '../../../src/model/ids.ts'
import { ManualClock } from './manual-clock.ts'

function entryOf(index: number, id: string): Entry {
  return { index, term: 1, kind: 'command', id: id as ProposalId, time: 1, data: new Uint8Array(0) }
}

describe('CommitOutbox', () => {
  let clock: ManualClock
  let posted: number[][]
  let outbox: CommitOutbox

  beforeEach(() => {
    clock = new ManualClock()
    posted = []
    outbox = new CommitOutbox({ clock, post: (entries) => posted.push(entries.map(({ index }) => index)) })
    outbox.start('n1' as NodeId)
    // The cluster is busy: an entry has just been posted.
    outbox.add([entryOf(0, 'n1.1.0')])
    posted.length = 0
  })

  it('posts the first entry after a quiet spell immediately', () => {
    clock.advance(10)
    outbox.add([entryOf(1, 'n2.1.1')])
    outbox.add([entryOf(2, 'n2.1.2')])
    expect(posted).toEqual([[1]])
  })

  it('flushes a local proposal immediately, with all earlier entries', () => {
    outbox.add([entryOf(1, 'n2.1.1')])
    outbox.add([entryOf(2, 'n11.1.1')])
    expect(posted).toEqual([])
    outbox.add([entryOf(3, 'n2.1.2'), entryOf(4, 'n1.3.1')])
    expect(posted).toEqual([[1, 2, 3, 4]])
    expect(clock.timers).toBe(0)
  })

  it('holds other entries for at most 10 ms or 1,024 entries', () => {
    outbox.add([entryOf(1, 'n2.1.1')])
    clock.advance(9)
    outbox.add([entryOf(2, 'n2.1.2')])
    expect(posted).toEqual([])
    clock.advance(1)
    expect(posted).toEqual([[1, 2]])
    outbox.add(Array.from({ length: 1023 }, (_, at) => entryOf(3 + at, 'n2.1.3')))
    expect(posted).toHaveLength(1)
    outbox.add([entryOf(1026, '')])
    expect(posted[1]).toHaveLength(1024)
  })

  it('is empty after a flush, and posts nothing after it ends', () => {
    outbox.flush()
    outbox.add([entryOf(1, 'n2.1.1')])
    outbox.flush()
    outbox.add([entryOf(2, 'n2.1.2')])
    outbox.end()
    clock.advance(1000)
    expect(posted).toEqual([[1]])
    expect(clock.timers).toBe(0)
  })

  it('holds nothing before the node id is known', () => {
    const early = new CommitOutbox({ clock, post: (entries) => posted.push(entries.map(({ index }) => index)) })
    early.add([entryOf(1, 'n2.1.1')])
    expect(posted).toEqual([[1]])
  })
})
