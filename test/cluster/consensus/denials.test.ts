import { describe, expect, it } from 'vitest'
import { Denials } from '../../../src/cluster/consensus/removals.ts'
import type { RaftStatus } from '../../../src/cluster/raft/effects.ts'
import type { NodeId } from '../../../src/model/ids.ts'

type StatusFields = {
  leader?: string
  voters?: readonly string[]
  learners?: readonly string[]
  recovering?: boolean
  /** The last committed configuration, if this one is not. */
  after?: StatusFields
}

function status(fields: StatusFields): RaftStatus {
  const { leader, voters = ['n1', 'n2', 'n3', 'n4'], learners = [], recovering = false, after } = fields
  return {
    id: 'n4',
    leader: leader ?? null,
    configuration: { voters, votersOutgoing: [], learners },
    isConfigurationCommitted: after === undefined,
    committedConfiguration: after && status(after).configuration,
    isRecovering: recovering,
  } as unknown as RaftStatus
}

/** The view of n4. `removed` counts how often it concluded that it was removed. */
function makeDenials(first: StatusFields = {}): {
  denials: Denials
  deny: (...by: string[]) => void
  removed: () => number
} {
  let count = 0
  const denials = new Denials(() => (count += 1))
  denials.raftChanged(status(first))
  return {
    denials,
    deny: (...by) => {
      for (const peer of by) denials.denied(peer as NodeId)
    },
    removed: () => count,
  }
}

it('a node that awaits admission counts denials only after it has heard from a leader', () => {
  let count = 0
  const denials = new Denials(() => (count += 1), true)
  const counts = [{}, { leader: 'n1' }].map((fields) => {
    for (const each of [fields, {}]) denials.raftChanged(status(each))
    for (const peer of ['n1', 'n2']) denials.denied(peer as NodeId)
    return count
  })
  expect(counts).toEqual([0, 1])
})

describe('a node considers itself removed', () => {
  it('when the voters that have not denied it are no majority', () => {
    const { deny, removed } = makeDenials()
    deny('n1', 'n1')
    expect(removed()).toBe(0)
    deny('n2')
    expect(removed()).toBe(1)
  })

  it.each<[string, StatusFields]>([
    ['it hears a leader', { leader: 'n1' }],
    ['it has no log yet', { voters: [] }],
    ['it is recovering', { recovering: true }],
  ])('but not while %s, regardless of denials', (_, fields) => {
    const { deny, removed } = makeDenials(fields)
    deny('n1', 'n2', 'n3')
    expect(removed()).toBe(0)
  })

  it('but not with too few denials from the last committed configuration', () => {
    const { denials, deny, removed } = makeDenials({ voters: ['n1', 'n2', 'n3'], learners: ['n4'] })
    // n3 is being removed, and n1 has been down since before n4 joined.
    denials.raftChanged(
      status({ voters: ['n1', 'n2'], learners: ['n4'], after: { voters: ['n1', 'n2', 'n3'], learners: ['n4'] } }),
    )
    deny('n1')
    expect(removed()).toBe(0)
    deny('n3')
    expect(removed()).toBe(1)
  })

  it('but not until its own addition is known to be committed', () => {
    const { denials, deny, removed } = makeDenials({ voters: ['n1', 'n2', 'n3'] })
    denials.raftChanged(status({ voters: ['n1', 'n2', 'n3'], learners: ['n4'], after: { voters: ['n1', 'n2', 'n3'] } }))
    deny('n1', 'n2', 'n3')
    expect(removed()).toBe(0)
  })

  it('also when it knows that its removal is committed', () => {
    const { denials, deny, removed } = makeDenials()
    denials.raftChanged(status({ voters: ['n1', 'n2', 'n3'] }))
    deny('n1', 'n2')
    expect(removed()).toBe(1)
  })

  it('also when it starts with a removal that it does not know to be committed', () => {
    const { deny, removed } = makeDenials({ voters: ['n1', 'n2', 'n3'], after: {} })
    deny('n1', 'n2')
    expect(removed()).toBe(1)
  })

  it('but ignores denials that were withdrawn or predate the last leader contact', () => {
    const { denials, deny, removed } = makeDenials()
    deny('n1')
    denials.admitted('n1' as NodeId)
    deny('n2')
    expect(removed()).toBe(0)
    denials.raftChanged(status({ leader: 'n3' }))
    denials.raftChanged(status({}))
    deny('n3')
    expect(removed()).toBe(0)
    deny('n2')
    expect(removed()).toBe(1)
  })
})
