import { describe, expect, it } from 'vitest'
import { HistoryCheck, refuseOtherHistory } from '../../../src/cluster/consensus/history-check.ts'
import {
  decodeHandshakeMessage,
  encodeHandshakeMessage,
  encodeHello,
  wireVersions,
} from '../../../src/net/wire/handshake-codec.ts'
import { decodeSnapshotMessage, encodeSnapshotMessage } from '../../../src/cluster/consensus/snapshot-codec.ts'
import { makeConfiguration, noConfiguration } from '../../../src/cluster/raft/configuration.ts'
import { decodeTermStarts, termStartsMax } from '../../../src/model/cluster/term-starts.ts'

/** The trunk goes on in term 2. The branch has begun term 3 at entry 10. */
const trunk = [
  { index: 1, term: 1, time: 0, id: null },
  { index: 2, term: 2, time: 100, id: 7 },
]
const branch = [...trunk, { index: 10, term: 3, time: 900, id: 8 }]

const helloOf = (terms, { commitIndex = 20, hasLeader = true, hasDiverged = false } = {}) =>
  ({ node: 'n2', boot: 'b', commitIndex, history: { terms, hasLeader, hasDiverged } }) as never

function nodeWith(terms, leader: string | null) {
  const node = { nowMs: 0, divergedAt: null, check: null }
  node.check = new HistoryCheck({
    clock: { monotonic: () => node.nowMs },
    electionTimeoutMs: 1000,
    status: () => ({ terms, commitIndex: 20, leader, configuration: noConfiguration }),
    diverged: (index) => (node.divergedAt = index),
    isOtherProcess: () => false,
    changed() {},
    log() {},
  } as never)
  return node
}

it.each([
  ['has committed other entries', helloOf(branch), 'history-diverged'],
  ['has other entries, but has not committed them', helloOf(branch, { commitIndex: 9 }), undefined],
  ['does not know the id of a term', helloOf([{ index: 15, term: 2, time: 200, id: null }]), undefined],
  ['lists only later terms', helloOf([{ index: 21, term: 9, time: 200, id: 9 }], { commitIndex: 30 }), undefined],
  ['is of an earlier release', { node: 'n2', commitIndex: 20 }, undefined],
])('a peer that %s', (_, hello, code) => {
  expect(refuseOtherHistory(hello, { terms: trunk, commitIndex: 20, leader: null })?.code).toBe(code)
})

describe('two nodes that both have a leader', () => {
  it('leave the older history alone', () => {
    const node = nodeWith(trunk, 'n1')
    for (; node.nowMs < 20_000; node.nowMs += 2000) node.check.met(helloOf(branch))
    expect([node.divergedAt, node.check.isDisputed]).toEqual([null, false])
  })

  it('stop the younger history, which serves no read meanwhile', () => {
    const node = nodeWith(branch, 'n1')
    node.check.met(helloOf(trunk))
    expect(node.check.isDisputed).toBe(true)
    node.nowMs = 3000
    node.check.met(helloOf(trunk))
    expect(node.divergedAt).toBe(10)
  })

  it('stop neither if one has only just woken up', () => {
    const node = nodeWith(branch, 'n1')
    node.check.met(helloOf(trunk))
    node.nowMs = 3000
    node.check.met(helloOf(trunk, { hasLeader: false }))
    expect([node.divergedAt, node.check.isDisputed]).toEqual([null, false])
    expect(node.check.others).toMatchObject([{ node: 'n2', firstIndex: 10, lastIndex: 20, hasDiverged: true }])
  })
})

describe('the longest list of terms', () => {
  const large = 2 ** 48 - 1000
  const terms = Array.from({ length: termStartsMax }, (_, at) => ({
    index: large + at,
    term: large + at,
    time: large,
    id: large,
  }))

  it('passes through a hello', () => {
    const history = { terms, hasLeader: true, hasDiverged: false }
    const addresses = { http: '', peer: '', raft: '' }
    const identity = { node: 'n1', generation: 1, boot: 'b', clusterName: 'c', clusterId: null, promised: null }
    const peer = { ...identity, addresses, version: '1', directory: '1'.repeat(16), commitIndex: 1, history }
    const hello = encodeHello({
      versions: wireVersions,
      nonce: new Uint8Array(32),
      kind: 'raft',
      lane: 'ctl',
      peer,
    } as never)
    const { type, payload } = encodeHandshakeMessage({ kind: 'dialer-hello', hello })
    expect(payload.length).toBeLessThan(16 * 1024)
    expect(decodeHandshakeMessage(type, payload).hello.hello.peer.history).toEqual(history)
  })

  it('passes through the offer of a snapshot', () => {
    const snapshot = {
      index: 5,
      term: 2,
      time: 1,
      configuration: makeConfiguration('c' as never, ['n1'] as never),
      terms,
    }
    const offer = { kind: 'snapshot-offer', transfer: 1, term: 2, termId: 7, snapshot, size: 10 } as const
    const { type, payload } = encodeSnapshotMessage(offer)
    expect(decodeSnapshotMessage(type, payload)).toEqual(offer)
  })
})

it.each([
  [
    [
      [2, 2, 0, 1],
      [2, 3, 0, 1],
    ],
  ],
  [
    [
      [2, 2, 0, 1],
      [3, 2, 0, 1],
    ],
  ],
  [[[2, 2, 0]]],
  [[7]],
  ['text'],
])('%j is no list of terms', (value) => expect(decodeTermStarts(value)).toBeUndefined())
