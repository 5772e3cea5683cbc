import { describe, expect, it } from 'vitest'
import { RaftLog } from '../../../src/cluster/raft/log.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import { command, logOfTerms } from './lab.ts'

const log = (...terms: number[]): RaftLog =>
  new RaftLog({ snapshot: null, entries: logOfTerms(['n1' as NodeId], terms) })

describe('RaftLog', () => {
  it('accepts only entries that continue it', () => {
    expect(() => log(1).append([command(3, 1)])).toThrow(/entry 3 follows 1/)
    expect(() => log(1, 2).append([command(3, 1)])).toThrow(/does not fall/)
    expect(() => new RaftLog({ snapshot: null, entries: [command(1, 1)] })).toThrow(/configuration/)
  })

  it('finds the last entry with at most a given term, for every term and index', () => {
    const terms = [1, 1, 3, 3, 3, 4, 7, 7]
    const subject = log(...terms)
    for (let term = 0; term <= 8; term += 1) {
      for (let upTo = 0; upTo <= 10; upTo += 1) {
        const expected = terms.slice(0, upTo).filter((own) => own <= term).length
        expect(subject.lastIndexWithTermAtMost(term, upTo)).toBe(expected)
      }
    }
  })

  it('limits batches by size, but returns at least one entry', () => {
    const subject = log(1)
    subject.append([2, 3, 4].map((index) => command(index, 1, 'x'.repeat(36))))
    expect([0, 99, 100, 199, 200, 300, 9_999].map((bytes) => subject.batch(2, bytes).length)).toEqual([
      1, 1, 1, 1, 2, 3, 3,
    ])
    expect(subject.batch(5, 9_999)).toEqual([])
    expect(subject.bytesAfter(2)).toBe(200)
    expect(subject.bytesAfter(4)).toBe(0)
  })

  it('counts a write only for entries that were not replaced before it finished', () => {
    const subject = log(1)
    subject.append([command(2, 2), command(3, 2), command(4, 2)])
    expect(subject.takeUnwritten(1).entries).toHaveLength(3)
    subject.truncateFrom(3)
    subject.append([command(3, 3)])
    expect(subject.takeUnwritten(2)).toMatchObject({ truncateFrom: 3, entries: [{ index: 3, term: 3 }] })
    subject.written(1)
    expect(subject.durableIndex).toBe(2)
    subject.written(2)
    expect(subject.durableIndex).toBe(3)
  })

  it('truncates on disk only what a batch may have written', () => {
    const subject = log(1)
    subject.append([command(2, 2)])
    subject.truncateFrom(2)
    expect(subject.hasUnwritten).toBe(false)
    subject.append([command(2, 3)])
    expect(subject.takeUnwritten(1)).toMatchObject({ truncateFrom: null, entries: [{ index: 2, term: 3 }] })
    expect(subject.hasUnwritten).toBe(false)
  })
})
