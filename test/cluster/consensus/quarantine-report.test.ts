import { describe, expect, it } from 'vitest'
import { QuarantineReport } from '../../../src/cluster/consensus/quarantine-report.ts'
import type { MemberProgress, RaftStatus } from '../../../src/cluster/raft/effects.ts'
import type { Quarantine } from '../../../src/cluster/storage/log-store.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import { n1, n2 } from '../../fixtures/log-batches.ts'

const n3 = 'n3' as NodeId

function report({ isRecovering = false, last = null as Quarantine | null } = {}) {
  const lines: string[] = []
  const store = { lastQuarantine: last }
  const made = new QuarantineReport({ store, isRecovering, log: (level, event) => lines.push(`${level} ${event}`) })
  const raft = (change: Partial<RaftStatus>): void => {
    const status = { id: n1, role: 'follower', term: 2, leader: n2, lastIndex: 7, isRecovering: false, progress: [] }
    const configuration = { voters: [n1, n2, n3], votersOutgoing: [], learners: [] }
    made.raftChanged({ ...status, configuration, ...change } as unknown as RaftStatus)
  }
  return { made, lines, store, raft }
}

const quarantine: Quarantine = { why: 'entry 5 is damaged', lostUpTo: 9, verified: null }

describe('QuarantineReport', () => {
  it('logs the start and the end once each, with the latest verification result', () => {
    const { made, lines, store, raft } = report({ isRecovering: true, last: quarantine })
    made.start()
    for (let again = 0; again < 2; again += 1) raft({ isRecovering: true })
    expect(made.status).toEqual({ ...quarantine, isOver: false })
    store.lastQuarantine = { ...quarantine, verified: true }
    for (let again = 0; again < 2; again += 1) raft({})
    expect(made.status).toEqual({ ...quarantine, verified: true, isOver: true })
    expect(lines).toEqual(['error quarantined', 'info quarantine-ended'])
  })

  it('names the remedy when the other voters are no majority', () => {
    for (const voters of [[n1], [n1, n2]]) {
      const { made, lines, raft } = report({ isRecovering: true, last: quarantine })
      made.start()
      const configuration = { voters, votersOutgoing: [], learners: [] } as unknown as RaftStatus['configuration']
      for (let again = 0; again < 2; again += 1) raft({ isRecovering: true, configuration })
      expect(lines).toEqual(['error quarantined', 'error quarantine-lasts'])
      expect(made.status?.why).toMatch(/^entry 5 is damaged; without n1 .*raft recover/)
      raft({ isRecovering: true })
      expect(made.status?.why).toBe('entry 5 is damaged')
    }
  })

  it('logs nothing for a joining node or an earlier quarantine', () => {
    const joining = report({ isRecovering: true })
    joining.made.start()
    joining.raft({})
    const well = report({ last: quarantine })
    well.made.start()
    well.raft({})
    expect([joining.lines, well.lines, joining.made.status]).toEqual([[], [], null])
    expect(well.made.status).toMatchObject({ isOver: true })
  })

  it('logs an error for a loss that Raft detected', () => {
    const { made, lines, raft } = report()
    raft({})
    expect(made.status).toBeNull()
    raft({ isRecovering: true })
    expect(made.status).toEqual({
      why: 'the log ends at 7, before entries that this node acknowledged to leader n2 in term 2',
      lostUpTo: 0,
      verified: null,
      isOver: false,
    })
    raft({})
    expect(made.status).toMatchObject({ isOver: true })
    expect(lines).toEqual(['error entries-lost', 'info quarantine-ended'])
  })

  it('names a recovering voter when this node leads', () => {
    const { lines, raft } = report()
    const progress = (isRecovering: boolean): MemberProgress[] => [
      { node: n1, match: 0, state: 'probe', isActive: true, isRecovering, isDiskFull: false },
    ]
    const learner = { voters: [n2], votersOutgoing: [], learners: [n1] } as unknown as RaftStatus['configuration']
    raft({ role: 'leader', progress: progress(true), configuration: learner })
    expect(lines).toEqual([])
    for (const isRecovering of [true, true, false, false]) raft({ role: 'leader', progress: progress(isRecovering) })
    expect(lines).toEqual(['error peer-recovering', 'info peer-recovered'])
    raft({ role: 'leader', progress: progress(true) })
    raft({})
    raft({ role: 'leader', progress: progress(true) })
    expect(lines.slice(2)).toEqual(['error peer-recovering', 'error peer-recovering'])
  })
})
