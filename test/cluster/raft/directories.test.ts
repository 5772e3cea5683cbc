/** One test for each rule of src/cluster/raft/directories.ts. */
import { describe, expect, it } from 'vitest'
import { decodeConfiguration, directoryOf, encodeConfiguration } from '../../../src/cluster/raft/configuration.ts'
import { Lab } from './lab.ts'

const idOf = (number: number) => String(number).repeat(16) as never
const [other, third] = [idOf(8), idOf(9)]

let changes = 0

/** Proposes the change at n1 and settles. Returns the reason of a refusal. */
function change(lab: Lab, asked): string | undefined {
  const why = lab.change('n1', { id: `c${(changes += 1)}`, change: asked }).refused[0]?.why
  lab.settle()
  lab.beat('n1')
  return why
}

const record = (lab: Lab, node: string) => change(lab, { kind: 'record', node, directory: lab.node(node).directory })
const statusOf = (lab: Lab, node = 'n1') => lab.raft(node).status()
const progressOf = (lab: Lab, node: string) => statusOf(lab).progress.find((each) => each.node === node)
const without = (node: string) => (message) => message.from === node || message.to === node

/** n1 leads n1, n2 and n3. */
function cluster({ isRecorded = true } = {}): Lab {
  const lab = new Lab({ size: 3 })
  lab.alwaysSendsTerms = true
  lab.ids.forEach((id, at) => (lab.node(id).directory = idOf(at + 1)))
  lab.startAll().elect('n1')
  for (const id of isRecorded ? lab.ids : []) expect(record(lab, id)).toBeUndefined()
  return lab
}

/** Gives the node's log another directory id, which stands for a machine that has the name but is not the member. */
function impersonate(lab: Lab, node: string): void {
  lab.crash(node)
  lab.node(node).directory = other
  lab.start(node)
}

function withLearner({ isVacant = false } = {}): Lab {
  const lab = cluster()
  change(lab, { kind: 'add-learner', node: 'n4', promote: false, isVacant })
  lab.join('n4', idOf(4))
  for (let round = 0; round < 4; round += 1) lab.beat('n1')
  return lab
}

function askForVote(lab: Lab, directory, { lastIndex = 100 } = {}): boolean | undefined {
  const request = { kind: 'vote-request', term: 9, lastIndex, lastTerm: 2, transfer: true }
  lab.deliver({ from: 'n3', to: 'n2', directory, ...request } as never)
  lab.persistAll('n2')
  return lab.takeMessages(({ kind }) => kind === 'vote-response').map((response) => response.granted)[0]
}

describe('another directory with the id of a voter', () => {
  it('does not help to commit', () => {
    const lab = cluster()
    impersonate(lab, 'n3')
    const { commitIndex } = statusOf(lab)
    lab.propose('n1', { id: 'x' })
    lab.settle(without('n2'))
    lab.beat('n1', without('n2'))
    expect(statusOf(lab, 'n3').lastIndex).toBe(commitIndex + 1)
    expect(statusOf(lab).commitIndex).toBe(commitIndex)
  })

  it('does not help to elect', () => {
    const lab = cluster()
    lab.crash('n1')
    impersonate(lab, 'n3')
    lab.campaign('n2')
    lab.settle()
    expect(lab.leaders).toEqual([])
  })

  it('does not campaign', () => {
    const lab = cluster()
    impersonate(lab, 'n3')
    expect(() => lab.campaign('n3')).toThrow('does not campaign')
  })

  it('gets a vote only with a newer log, as a successor would', () => {
    const lab = cluster()
    expect(askForVote(lab, other, { lastIndex: statusOf(lab, 'n2').lastIndex })).toBeUndefined()
    expect(askForVote(lab, other)).toBe(true)
  })

  it('is followed if it leads', () => {
    const lab = cluster()
    lab.deliver({
      from: 'n3',
      to: 'n2',
      directory: other,
      term: 9,
      kind: 'heartbeat-request',
      commit: 0,
      read: 0,
      match: 0,
    } as never)
    expect(statusOf(lab, 'n2').leader).toBe('n3')
  })

  it('does not get the vote that the voter has got, also after a restart', () => {
    const lab = cluster()
    expect([askForVote(lab, idOf(3)), askForVote(lab, idOf(3)), askForVote(lab, other)]).toEqual([true, true, false])
    lab.crash('n2')
    lab.start('n2')
    expect(askForVote(lab, other)).toBe(false)
  })

  it('cannot take its place, with a log or without', () => {
    const lab = cluster()
    impersonate(lab, 'n3')
    expect(record(lab, 'n3')).toBe('change-refused')
    lab.join('n3', third)
    lab.beat('n1')
    expect(directoryOf(statusOf(lab).configuration, 'n3' as never)).toBe(idOf(3))
    expect(statusOf(lab, 'n3').lastIndex).toBe(0)
  })
})

describe('the first record of a member', () => {
  it('needs an acknowledgement of that directory in this term', () => {
    const lab = cluster({ isRecorded: false })
    expect(change(lab, { kind: 'record', node: 'n3', directory: other })).toBe('change-refused')
    expect(change(lab, { kind: 'record', node: 'n1', directory: other })).toBe('change-refused')
    impersonate(lab, 'n3')
    lab.beat('n1', ({ kind }) => kind === 'append-request')
    expect(progressOf(lab, 'n3')).toMatchObject({ match: 0, isActive: true })
    expect(record(lab, 'n3')).toBe('change-refused')
    lab.beat('n1')
    expect(record(lab, 'n3')).toBeUndefined()
  })

  it('waits for the end of a recovery', () => {
    const lab = cluster({ isRecorded: false })
    lab.step('n3', { kind: 'rolled-back' })
    for (let round = 0; round < 3; round += 1)
      lab.beat('n1', ({ from, kind }) => from === 'n3' && kind === 'recovery-response')
    expect(progressOf(lab, 'n3')).toMatchObject({ isRecovering: true, match: statusOf(lab).lastIndex })
    expect(record(lab, 'n3')).toBe('change-refused')
  })

  it('comes before its promotion', () => {
    const lab = withLearner()
    expect(change(lab, { kind: 'promote', node: 'n4' })).toBe('change-under-way')
    record(lab, 'n4')
    expect(change(lab, { kind: 'promote', node: 'n4' })).toBeUndefined()
  })
})

describe("a learner's place", () => {
  it('is not filled by a directory with a log while it is vacant', () => {
    const lab = cluster()
    change(lab, { kind: 'remove', node: 'n3' })
    change(lab, { kind: 'add-learner', node: 'n3', promote: true, isVacant: true })
    lab.step('n3', { kind: 'rolled-back' })
    for (let round = 0; round < 6; round += 1) lab.beat('n1')
    expect(record(lab, 'n3')).toBe('change-refused')
    expect(statusOf(lab).configuration).toMatchObject({ voters: ['n1', 'n2'] })
    expect(statusOf(lab).configuration.directories).toContainEqual(['n3', 'vacant'])
  })

  it.each([true, false])(
    'gives an empty directory no entry before its record is committed (vacant: %s)',
    (isVacant) => {
      const lab = isVacant ? cluster() : withLearner({ isVacant: true })
      if (isVacant) change(lab, { kind: 'add-learner', node: 'n4', promote: false, isVacant })
      lab.join('n4', other)
      for (let round = 0; round < 2; round += 1)
        lab.beat('n1', ({ kind, to }) => kind === 'append-request' && to !== 'n4')
      expect(directoryOf(statusOf(lab).configuration, 'n4' as never)).toBe(other)
      expect(statusOf(lab, 'n4').lastIndex).toBe(0)
      for (let round = 0; round < 4; round += 1) lab.beat('n1')
      expect(statusOf(lab, 'n4')).toMatchObject({ lastIndex: statusOf(lab).lastIndex, isRecovering: false })
    },
  )
})

describe('the records of a configuration', () => {
  it('stay through a demotion, and go with a removal', () => {
    const lab = cluster()
    change(lab, { kind: 'demote', node: 'n3' })
    change(lab, { kind: 'remove', node: 'n2' })
    expect(statusOf(lab).configuration.directories?.map(([node]) => node)).toEqual(['n1', 'n3'])
    change(lab, { kind: 'remove', node: 'n3' })
    expect(statusOf(lab).configuration.directories).toEqual([['n1', idOf(1)]])
  })

  it.each([
    [[]],
    [[['n9', other]]],
    [[['n1', 'vacant']]],
    [[['n1', 'x']]],
    [
      [
        ['n2', other],
        ['n1', other],
      ],
    ],
    ['n1'],
  ])('are refused as %j', (directories) => {
    const { configuration } = statusOf(cluster())
    expect(decodeConfiguration(encodeConfiguration(configuration))).toEqual(configuration)
    expect(decodeConfiguration(encodeConfiguration({ ...configuration, directories } as never))).toBeUndefined()
  })
})
