/** One test for each rule of src/cluster/raft/histories.ts. */
import { describe, expect, it } from 'vitest'
import { termStartsMax } from '../../../src/model/cluster/term-starts.ts'
import { Lab } from './lab.ts'

const statusOf = (lab: Lab, node: string) => lab.raft(node).status()
const without = (node: string) => (message) => message.from === node || message.to === node
const textsOf = (lab: Lab, node: string) =>
  lab.node(node).log.flatMap(({ kind, data }) => (kind === 'command' ? new TextDecoder().decode(data) : []))

/** Returns a function that puts the node back to its present disk, and starts it. */
function imageOf(lab: Lab, id: string): () => void {
  const { disk, snapshots } = lab.node(id)
  const image = structuredClone({ disk, snapshots })
  return () => {
    lab.crash(id)
    Object.assign(lab.node(id), structuredClone(image), { before: [] })
    lab.start(id)
  }
}

function write(lab: Lab, leader: string, texts: string[], isCut = () => false): void {
  for (const text of texts) lab.propose(leader, { id: text, text })
  lab.settle(isCut)
  lab.beat(leader, isCut)
}

function electWithoutN3(lab: Lab, leader: string): void {
  lab.campaign(leader)
  lab.settle(without('n3'))
}

/**
 * n1 leads term 2, and n3 gets "a" and "b". Then n1 and n2 go back to before that term, and `leader` leads a second term 2,
 * with these writes. n3 has heard nothing of that. Unless `isCommitted`, it does not know that its entries are committed.
 */
function twoLeadersOfOneTerm({ leader = 'n2', texts = ['x', 'y', 'z'], isCommitted = true, limits = {} } = {}): Lab {
  const lab = new Lab({ size: 3, limits }).startAll()
  const images = ['n1', 'n2'].map((id) => imageOf(lab, id))
  lab.elect('n1')
  write(lab, 'n1', ['a', 'b'])
  if (!isCommitted) {
    lab.crash('n3')
    lab.node('n3').disk.hardState = { ...lab.node('n3').disk.hardState, commit: 1 }
    lab.start('n3')
  }
  for (const restore of images) restore()
  electWithoutN3(lab, leader)
  write(lab, leader, texts, without('n3'))
  expect([statusOf(lab, leader).term, statusOf(lab, 'n3').term]).toEqual([2, 2])
  return lab
}

describe('a follower with committed entries that its leader lacks', () => {
  it.each([
    ['another node leads the same term', { leader: 'n2' }],
    ['the same node leads the same term again', { leader: 'n1' }],
    ["the leader's log is shorter", { texts: [] }],
  ])('diverges and keeps its log if %s', (_, options) => {
    const lab = twoLeadersOfOneTerm(options)
    for (let round = 0; round < 3; round += 1) lab.beat(options.leader ?? 'n2')
    expect(statusOf(lab, 'n3')).toMatchObject({ divergedAt: 2, leader: null, commitIndex: 4 })
    expect(textsOf(lab, 'n3')).toEqual(['a', 'b'])
  })

  it('diverges although it has compacted those entries', () => {
    const lab = twoLeadersOfOneTerm({ limits: { trailingEntries: 0 } })
    lab.snapshot('n3')
    lab.settle(without('n3'))
    lab.crash('n3')
    lab.start('n3')
    expect(statusOf(lab, 'n3').firstIndex).toBe(5)
    lab.beat('n2')
    expect(statusOf(lab, 'n3').divergedAt).toBe(2)
  })

  it('installs no snapshot of that leader', () => {
    const lab = twoLeadersOfOneTerm()
    const { terms, commitIndex } = statusOf(lab, 'n1')
    const snapshot = lab.raft('n2').snapshotMeta(commitIndex)
    lab.step('n3', { kind: 'snapshot-received', from: 'n2', term: 3, termId: terms.at(-1).id, snapshot })
    expect(statusOf(lab, 'n3')).toMatchObject({ commitIndex: 4, lastIndex: 4, snapshotIndex: 0 })
  })

  it('serves no read from an answer of that leader', () => {
    const lab = twoLeadersOfOneTerm({ leader: 'n1' })
    lab.read('n3')
    // Only the request and its answer pass.
    lab.settle((message) => message.to === 'n3' && message.kind !== 'read-response')
    expect(lab.node('n3').readable).toEqual([])
    expect(lab.node('n3').readsRefused).toHaveLength(1)
  })

  it('confirms no read of that leader', () => {
    const lab = twoLeadersOfOneTerm({ leader: 'n1' })
    lab.read('n1')
    lab.settle(without('n2'))
    expect(lab.node('n1').readable).toEqual([])
  })

  it('neither votes nor campaigns afterwards', () => {
    const lab = twoLeadersOfOneTerm()
    lab.beat('n2')
    lab.crash('n2')
    lab.tick('n3', 100)
    expect(lab.network).toEqual([])
    lab.campaign('n1')
    lab.settle()
    expect(lab.leaders).toEqual([])
  })
})

describe('a follower with uncommitted entries of another leader of the same term', () => {
  it("takes the leader's entries in their place", () => {
    const lab = twoLeadersOfOneTerm({ isCommitted: false })
    for (let round = 0; round < 3; round += 1) lab.beat('n2')
    expect(textsOf(lab, 'n3')).toEqual(['x', 'y', 'z'])
    expect(statusOf(lab, 'n3').divergedAt).toBeUndefined()
  })
})

it('an old copy commits none of the entries that its node has replaced since', () => {
  const lab = new Lab({ size: 3 }).startAll()
  lab.elect('n3')
  write(lab, 'n3', ['a', 'b', 'c'], without('n3'))
  const restore = imageOf(lab, 'n3')
  lab.crash('n3')
  lab.tick('n2', 10)
  electWithoutN3(lab, 'n1')
  lab.start('n3')
  write(lab, 'n1', ['x'])
  lab.beat('n1')
  expect(textsOf(lab, 'n3')).toEqual(['x'])
  restore()
  for (let round = 0; round < 4; round += 1) lab.beat('n1')
  expect(lab.node('n3').applied).toEqual(lab.node('n1').applied)
  expect(statusOf(lab, 'n3').isRecovering).toBe(false)
})

it('a follower that has restarted asks for the list of terms, and then follows', () => {
  const lab = new Lab({ size: 3 }).startAll()
  lab.elect('n1')
  lab.crash('n3')
  lab.start('n3')
  const sent = []
  lab.beat('n1', ({ from, kind }) => (from === 'n3' && sent.push(kind), false))
  expect(sent).toEqual(['history-request', 'heartbeat-response'])
  expect(statusOf(lab, 'n3').leader).toBe('n1')
})

it('a log lists its newest terms, also after a compaction and a restart', () => {
  const lab = new Lab({ size: 1, limits: { trailingEntries: 2 } }).startAll()
  const ids = []
  for (let round = 0; round < termStartsMax + 10; round += 1) {
    lab.elect('n1')
    ids.push(statusOf(lab, 'n1').terms.at(-1).id)
    if (round % 50 === 0) lab.snapshot('n1')
    lab.settle()
    lab.crash('n1')
    lab.start('n1')
  }
  expect(new Set(ids).size).toBe(ids.length)
  expect(statusOf(lab, 'n1').terms.map(({ id }) => id)).toEqual(ids.slice(-termStartsMax))
})
