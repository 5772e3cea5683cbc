import { describe, expect, it, vi } from 'vitest'
import type { Clock } from '../../src/std/clock.ts'
import { realClock } from '../../src/std/clock.ts'
import { toJsonText } from '../../src/std/json/json-text.ts'
import type { ClusterId, NodeId, ProposalId } from '../../src/model/ids.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { lowestFeatureLevel } from '../../src/model/cluster/feature-level.ts'
import { featureLevelState } from '../../src/state/machine/feature-level.ts'
import { makeConfiguration } from '../../src/cluster/raft/configuration.ts'
import type { Entry } from '../../src/cluster/raft/entry.ts'
import type { ProposalContent, RefusalReason } from '../../src/cluster/raft/messages.ts'
import { silentLog } from '../../src/std/log/log.ts'
import { Cluster } from '../../src/features/cluster-state/cluster.ts'
import { encodeCommand } from '../../src/features/cluster-state/command.ts'
import type { Command } from '../../src/features/cluster-state/command.ts'
import { encodeSnapshot } from '../../src/features/cluster-state/snapshot.ts'

type Submitted = { id: ProposalId; content: ProposalContent }

function makeCluster({ isRaised = true, clock = realClock }: { isRaised?: boolean; clock?: Clock } = {}): {
  cluster: Cluster
  submitted: Submitted[]
  /** The requested read indexes. */
  asked: number[]
  /** The applied indexes reported to consensus. */
  applied: number[]
  failures: OperatingError[]
  commit: (n?: number) => void
} {
  const submitted: Submitted[] = []
  const asked: number[] = []
  const applied: number[] = []
  const failures: OperatingError[] = []
  let proposals = 0
  const cluster = new Cluster({
    reachLevel: () => Promise.reject(new Error('unexpected level check')),
    submit: (id, content) => submitted.push({ id, content }),
    requestReadIndex: (id) => asked.push(id),
    applied: (index) => applied.push(index),
    nextId: () => `n1.1.${(proposals += 1)}` as ProposalId,
    failed: (why) => failures.push(why),
    clock,
    log: silentLog,
  })
  // A real raise would take the first index.
  if (isRaised) vi.spyOn(cluster.state, 'featureLevel', 'get').mockReturnValue(lowestFeatureLevel)
  let index = 0
  return {
    cluster,
    submitted,
    asked,
    applied,
    failures,
    commit(n = submitted.length) {
      const entries = submitted.splice(0, n).map(({ id, content }): Entry => {
        index += 1
        const common = { index, term: 1, id, time: index * 10 }
        return content.kind === 'command'
          ? { ...common, kind: 'command', data: content.data }
          : { ...common, kind: 'configuration', data: new Uint8Array() }
      })
      cluster.committed(entries)
    },
  }
}

function set(key: string, value: unknown): Command {
  return { kind: 'kv-set', key, value: toJsonText(value), expect: null }
}

async function codeOf(promise: Promise<unknown>): Promise<string> {
  try {
    await promise
    return 'done'
  } catch (error) {
    return error instanceof OperatingError ? error.code : String(error)
  }
}

function emptySnapshot(): Uint8Array {
  return new Uint8Array(Buffer.concat([...encodeSnapshot(makeCluster().cluster.capture())]))
}

describe('the replicated state', () => {
  it('resolves each proposal with the result of its own entry', async () => {
    const { cluster, commit } = makeCluster()
    const first = cluster.propose(set('a', 1), 5000)
    const second = cluster.propose({ kind: 'kv-delete', key: 'missing', expect: null }, 5000)
    commit()
    expect(await first).toEqual({ kind: 'done', revision: 1 })
    expect(await second).toEqual({ kind: 'not-found' })
    expect(cluster.state.kvGet('a')).toEqual({ key: 'a', value: '1', revision: 1 })
  })

  it.each<[RefusalReason, string]>([
    ['no-leader', 'no-leader'],
    ['not-leader', 'no-leader'],
    ['overloaded', 'overloaded'],
    ['disk-full', 'disk-full'],
    ['too-large', 'too-large'],
    ['overwritten', 'outcome-unknown'],
  ])('maps the refusal %s to %s', async (why, code) => {
    const { cluster, submitted } = makeCluster()
    const outcome = codeOf(cluster.propose(set('a', 1), 5000))
    cluster.refused(submitted[0]?.id ?? ('' as ProposalId), why)
    expect(await outcome).toBe(code)
  })

  it('reports outcome-unknown, never a failure, on timeout or stop', async () => {
    const { cluster } = makeCluster()
    expect(await codeOf(cluster.propose(set('a', 1), 1))).toBe('outcome-unknown')
    const waiting = codeOf(cluster.propose(set('a', 1), 5000))
    cluster.stop()
    expect(await waiting).toBe('outcome-unknown')
    expect(await codeOf(cluster.propose(set('a', 1), 5000))).toBe('stopped')
  })

  it('counts pending proposals and reads', async () => {
    const { cluster, asked, commit } = makeCluster()
    const [first] = [cluster.propose(set('a', 1), 5000), cluster.propose(set('b', 1), 5000)]
    const read = cluster.barrier(5000)
    expect(cluster.queues).toEqual({ proposals: 2, reads: 1 })
    commit(1)
    await first
    cluster.readable(asked[0] ?? 0, 1)
    await read
    expect(cluster.queues).toEqual({ proposals: 1, reads: 0 })
    commit()
  })

  it('reports the applied index to consensus after each batch', () => {
    const { cluster, applied, commit } = makeCluster()
    for (const key of ['a', 'b', 'c']) void cluster.propose(set(key, 1), 5000)
    commit(2)
    commit()
    expect(applied).toEqual([2, 3])
    cluster.stop()
  })

  it('resolves a membership change with its own entry, and explains a refusal', async () => {
    const { cluster, submitted, commit } = makeCluster()
    const node = 'n4' as NodeId
    const added = cluster.change({ kind: 'add-learner', node, promote: true }, 5000)
    expect(submitted[0]?.content).toEqual({ kind: 'change', change: { kind: 'add-learner', node, promote: true } })
    commit()
    await added
    for (const why of ['change-under-way', 'change-refused'] as const) {
      const outcome = codeOf(cluster.change({ kind: 'promote', node }, 5000))
      cluster.refused(submitted.pop()?.id ?? ('' as ProposalId), why)
      expect(await outcome).toBe(why)
    }
    const removed = cluster.change({ kind: 'remove', node }, 5000)
    cluster.refused(submitted.pop()?.id ?? ('' as ProposalId), 'change-refused')
    await expect(removed).rejects.toThrow('remove n4: the node is not a member, or is the only voter')
    expect(cluster.stats.changes).toBe(4)
  })

  it('applies only the first write with an idempotency key, and gives repeats the same result', async () => {
    const { cluster, commit } = makeCluster()
    const write = (): Promise<unknown> => cluster.proposeOnce({ command: set('a', 1), idempotencyKey: 'k' }, 5000)
    const [first, again] = [write(), write()]
    commit()
    expect([await first, await again]).toEqual([
      { kind: 'done', revision: 1 },
      { kind: 'done', revision: 1 },
    ])
    expect(cluster.stats.answers).toBe(1)
  })

  it('refuses proposals when too many are pending', async () => {
    const { cluster } = makeCluster()
    const waiting = Array.from({ length: 4096 }, () => codeOf(cluster.propose(set('a', 1), 60_000)))
    expect(await codeOf(cluster.propose(set('a', 1), 60_000))).toBe('overloaded')
    cluster.stop()
    expect(new Set(await Promise.all(waiting))).toEqual(new Set(['outcome-unknown']))
  })

  it('skips an undecodable command, as every node does', () => {
    const { cluster } = makeCluster()
    const data = new Uint8Array([0xc1, 1, 2, 3])
    cluster.committed([{ index: 1, term: 1, kind: 'command', id: '' as ProposalId, time: 1, data }])
    expect(cluster.state.appliedIndex).toBe(1)
  })

  it('treats an out-of-order entry as an invariant violation', () => {
    const { cluster } = makeCluster()
    const entry: Entry = { index: 2, term: 1, kind: 'noop', id: '' as ProposalId, time: 1, data: new Uint8Array() }
    expect(() => cluster.committed([entry])).toThrow('out of order')
  })

  it('refuses reads before anything is applied', async () => {
    const { cluster, commit } = makeCluster()
    expect(() => cluster.known).toThrow('this node has not received the cluster state yet')
    const put = cluster.propose(set('a', 1), 5000)
    commit()
    await put
    expect(cluster.known.kvGet('a')?.revision).toBe(1)
  })

  it('restores a snapshot, and notifies pending reads, key watches and state watchers', async () => {
    const source = makeCluster()
    for (const key of ['a', 'b', 'c']) void source.cluster.propose(set(key, 1), 5000)
    source.commit()
    const bytes = new Uint8Array(Buffer.concat([...encodeSnapshot(source.cluster.capture())]))
    const { cluster, asked, applied } = makeCluster()
    const heard: unknown[] = []
    cluster.watch((change) => heard.push(change))
    const watch = cluster.watchKv({ pattern: '*', from: null })
    const reported = codeOf(watch.take())
    const read = cluster.barrier(5000)
    cluster.readable(asked[0] ?? 0, 3)
    cluster.restore({ ...at3, bytes })
    expect([cluster.isRestoring, cluster.state.appliedIndex]).toEqual([true, 0])
    await read
    await cluster.settled()
    expect(cluster.isRestoring).toBe(false)
    expect(await reported).toBe('compacted')
    expect(heard).toMatchObject([
      { kv: [], sessionsEnded: [], catalog: true, members: true, tokens: true, checks: true },
    ])
    expect(applied).toEqual([3])
    expect(cluster.state.kvGet('c')).toEqual({ key: 'c', value: '1', revision: 3 })
    const data = encodeCommand({ command: set('a', 2), idempotencyKey: null })
    cluster.committed([{ index: 4, term: 1, kind: 'command', id: '' as ProposalId, time: 40, data }])
    expect(cluster.state.kvGet('a')).toEqual({ key: 'a', value: '2', revision: 4 })
    source.cluster.stop()
  })

  it.each([
    ['an invalid snapshot', () => new Uint8Array([1, 2, 3]), 'no block begins at byte 0'],
    ['a snapshot of another index', () => emptySnapshot(), 'it contains the state at index 0'],
  ])('halts after %s, and applies nothing further', async (_, makeBytes, why) => {
    const { cluster, applied, failures } = makeCluster()
    const ends = [codeOf(cluster.barrier(5000)), codeOf(cluster.watchKv({ pattern: '*', from: null }).take())]
    cluster.restore({ ...at3, bytes: makeBytes() })
    cluster.committed([{ index: 4, term: 1, kind: 'noop', id: '' as ProposalId, time: 1, data: new Uint8Array() }])
    await cluster.settled()
    cluster.committed([{ index: 5, term: 1, kind: 'noop', id: '' as ProposalId, time: 1, data: new Uint8Array() }])
    expect(failures.map(({ code, message }) => [code, message])).toEqual([
      ['storage-failed', `restore the snapshot at 3: ${why}`],
    ])
    expect([cluster.state.appliedIndex, applied]).toEqual([0, []])
    expect(await Promise.all(ends)).toEqual(['storage-failed', 'storage-failed'])
    expect(() => cluster.known).toThrow('restore the snapshot at 3')
    expect(await codeOf(cluster.propose(set('a', 1), 5000))).toBe('storage-failed')
  })

  it('applies digest reports without waking watches, but advances their progress', async () => {
    const { cluster, commit } = makeCluster()
    const heard: unknown[] = []
    cluster.watch(({ kv, checks }) => heard.push([kv.length, checks]))
    const watch = cluster.watchKv({ pattern: '*', from: null })
    let reported = 0
    const taken = watch.take().then((events) => (reported = events.length))
    const node = 'n1' as NodeId
    const member = { node, generation: 1, addresses: { http: '', peer: '', raft: '' }, labels: {}, version: '' }
    void cluster.propose({ kind: 'member-set', member: { ...member, startedAt: 0 } }, 5000)
    commit()
    const data = new Uint8Array()
    const noops = Array.from({ length: 4095 }, (_, at): Entry => ({
      index: at + 2,
      term: 1,
      kind: 'noop',
      id: '' as ProposalId,
      time: 10,
      data,
    }))
    cluster.committed(noops)
    const report = encodeCommand({
      command: { kind: 'state-digest', node, index: 4096, digest: '0123456789abcdef' },
      idempotencyKey: null,
    })
    cluster.committed([{ index: 4097, term: 1, kind: 'command', id: '' as ProposalId, time: 10, data: report }])
    expect([watch.next, reported, cluster.stats.answers]).toEqual([4098, 0, 0])
    expect(heard.slice(1)).toEqual([
      [0, true],
      [0, true],
    ])
    watch.close()
    await taken
  })

  it('serves nothing once halted, and never reports a pending write as failed', async () => {
    const { cluster, commit } = makeCluster()
    const settled = cluster.propose(set('a', 1), 5000)
    commit()
    await settled
    const waiting = codeOf(cluster.propose(set('b', 1), 5000))
    cluster.end(new OperatingError('state-diverged', 'another state'))
    commit()
    expect(await waiting).toBe('outcome-unknown')
    expect(await codeOf(cluster.barrier(5000))).toBe('state-diverged')
    expect(() => cluster.known).toThrow('another state')
    expect(cluster.state.kvGet('b')).toBeUndefined()
  })

  it('ends reads, proposals and watches when it stops', async () => {
    const { cluster } = makeCluster()
    const ends = [codeOf(cluster.barrier(5000)), codeOf(cluster.watchKv({ pattern: '*', from: null }).take())]
    cluster.stop()
    expect(await Promise.all(ends)).toEqual(['stopped', 'stopped'])
    expect(() => cluster.watchKv({ pattern: '*', from: null })).toThrow('this node is stopping')
    expect(await codeOf(cluster.barrier(5000))).toBe('stopped')
  })

  it('stops without waiting for a restore', async () => {
    const source = makeCluster()
    for (const key of ['a', 'b', 'c']) void source.cluster.propose(set(key, 1), 5000)
    source.commit()
    const { cluster, applied } = makeCluster()
    cluster.restore({ ...at3, bytes: Buffer.concat([...encodeSnapshot(source.cluster.capture())]) })
    cluster.stop()
    await cluster.settled()
    expect([cluster.state.appliedIndex, applied]).toEqual([0, []])
  })
})

describe('below the lowest feature level', () => {
  it('submits a command only after the raise, and ahead of what a watcher then proposes', async () => {
    const { cluster, submitted, commit } = makeCluster({ isRaised: false })
    const results = [cluster.propose(set('a', 1), 1000), cluster.propose(set('b', 1), 1000)]
    const unwatch = cluster.module(featureLevelState).watch(() => {
      unwatch()
      results.push(cluster.propose(set('c', 1), 1000))
    })
    commit()
    expect([cluster.state.featureLevel, cluster.state.kvGet('a'), submitted.length]).toEqual([
      lowestFeatureLevel,
      undefined,
      3,
    ])
    commit()
    expect(await Promise.all(results)).toMatchObject([{ revision: 3 }, { revision: 4 }, { revision: 5 }])
  })

  it('says that a command had no effect if the outcome of the raise is unknown, and never submits it', async () => {
    const { cluster, submitted, commit } = makeCluster({ isRaised: false })
    expect(await codeOf(cluster.propose(set('a', 1), 5))).toBe('no-quorum')
    commit()
    expect([cluster.state.featureLevel, submitted]).toEqual([lowestFeatureLevel, []])
  })

  it('holds a change of the members too', async () => {
    const { cluster, submitted } = makeCluster({ isRaised: false })
    const changed = codeOf(cluster.change({ kind: 'remove', node: 'n2' as NodeId }, 1000))
    expect(submitted).toMatchObject([{ content: { kind: 'command' } }])
    cluster.refused(submitted[0].id, 'no-leader')
    expect(await changed).toBe('no-leader')
  })
})

const at3 = { index: 3, term: 1, time: 30, configuration: makeConfiguration('c1' as ClusterId, ['n1' as NodeId]) }
