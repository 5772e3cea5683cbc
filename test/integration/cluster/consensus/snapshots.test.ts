import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, describe, expect, it, vi } from 'vitest'
import type { LogStore } from '../../../../src/cluster/storage/log-store.ts'
import { LevelLogStore } from '../../../../src/cluster/storage/level-log-store.ts'
import { MemoryDisk, MemoryLogStore } from '../../../doubles/memory-log-store.ts'
import { MemorySnapshotStore, MemorySnapshots } from '../../../doubles/memory-snapshot-store.ts'
import { SnapshotFileStore } from '../../../../src/cluster/storage/snapshot-file-store.ts'
import type { SnapshotStore } from '../../../../src/cluster/storage/snapshot-store.ts'
import type { NodeId } from '../../../../src/model/ids.ts'
import { frameTypes } from '../../../../src/net/wire/frame-types.ts'
import { snapshotBytesMax } from '../../../../src/net/wire/limits.ts'
import { decodeSnapshotMessage, encodeSnapshotMessage } from '../../../../src/cluster/consensus/snapshot-codec.ts'
import { useVirtualTime } from '../../../virtual-time.ts'
import { waitFor } from '../../../wait.ts'
import { LoopCluster, change, stopClusters } from '../../../cluster/consensus/loop-cluster.ts'
import type { Lifetime } from '../../../cluster/consensus/loop-cluster.ts'
import { socketTransport } from '../../../cluster/consensus/socket-transport.ts'
import { leaderOf, propose, write } from '../../../cluster/consensus/test-cluster.ts'
import type { LoopNode } from '../../../cluster/consensus/test-cluster.ts'

const [n1, n2, n3] = ['n1', 'n2', 'n3'] as [NodeId, NodeId, NodeId]

const undo: (() => Promise<void>)[] = []
useVirtualTime()
afterEach(async () => {
  await stopClusters()
  for (const step of undo.splice(0).toReversed()) await step()
})

async function folder(): Promise<string> {
  const made = await mkdtemp(path.join(tmpdir(), 'quorate-snapshots-'))
  undo.push(() => rm(made, { recursive: true }))
  return made
}

/** Writes commands concurrently, and waits for all of them. */
async function writeMany(
  node: LoopNode,
  count: number,
  text: (at: number) => string = (at) => `w${at}`,
): Promise<void> {
  const before = node.recorder.commands().length
  let sent = 0
  await waitFor(
    `${count} writes`,
    () => {
      const done = node.recorder.commands().length - before
      for (; sent < Math.min(count, done + 500); sent += 1) propose(node, text(sent))
      return done === count
    },
    60_000,
  )
}

const raftOf = (node: LoopNode): NonNullable<NonNullable<LoopNode['recorder']['last']>['raft']> => {
  const raft = node.recorder.last?.raft
  if (!raft) throw new Error('it has no status')
  return raft
}

describe('a local snapshot', () => {
  it('is requested after enough entries, and not again until it arrives', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, snapshotEntries: 20 })
    const node = await cluster.start(n1)
    node.recorder.takesSnapshots = false
    await leaderOf([node])
    await writeMany(node, 50)
    expect(node.recorder.wanted).toBe(1)
    await writeMany(node, 50)
    expect(node.recorder.wanted).toBe(1)
    expect(cluster.files.get(n1)?.whole.size).toBe(0)
    const index = node.recorder.applied
    node.recorder.saveSnapshot()
    await waitFor('the snapshot', () => raftOf(node).snapshotIndex === index)
    await waitFor('the next wish', () => node.recorder.wanted === 2)
    expect(raftOf(node).firstIndex).toBeGreaterThan(index - 20)
    node.recorder.saveSnapshot()
    await write(node, 'one more', [node])
    expect(node.recorder.wanted).toBe(2)
  })

  it('is requested after enough bytes', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, logBytesMax: 1024 * 1024 })
    const node = await cluster.start(n1)
    await leaderOf([node])
    await writeMany(node, 4, () => 'x'.repeat(100_000))
    expect(node.recorder.wanted).toBe(0)
    await writeMany(node, 2, () => 'x'.repeat(100_000))
    await waitFor('the snapshot', () => raftOf(node).snapshotIndex > 0)
  })

  it('lets the node write more bytes than the log can hold', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, logBytesMax: 1024 * 1024 })
    const node = await cluster.start(n1)
    await leaderOf([node])
    for (let at = 0; at < 40; at += 1) await write(node, `${at} `.padEnd(100_000, 'x'), [node])
    expect(raftOf(node).logBytes).toBeLessThan(1024 * 1024)
  })

  it('is dropped if it is too large, and requested again after another interval', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, snapshotEntries: 20 })
    const node = await cluster.start(n1)
    node.recorder.takesSnapshots = false
    await leaderOf([node])
    await writeMany(node, 25)
    node.recorder.consensus?.saveSnapshot({ index: node.recorder.applied, bytes: new Uint8Array(snapshotBytesMax) })
    expect(node.recorder.lines.map(({ event }) => event)).toContain('snapshot-too-large')
    expect([node.recorder.wanted, raftOf(node).snapshotIndex]).toEqual([1, 0])
    await writeMany(node, 20)
    await waitFor('the next wish', () => node.recorder.wanted === 2)
    node.recorder.saveSnapshot()
    await waitFor('the snapshot', () => raftOf(node).snapshotIndex > 0)
  })

  it('is requested again when the disk has space for it', async () => {
    const cluster = new LoopCluster(
      { bootstrapExpect: 1, logBytesMax: 1024 * 1024, reserveBytes: 1000 },
      { hurry: (ms) => ms === 1000 },
    )
    const node = await cluster.start(n1)
    await leaderOf([node])
    const setFreeBytes = async (freeBytes: number): Promise<void> => {
      cluster.free.set(n1, freeBytes)
      await waitFor('it to know', () => node.recorder.last?.counters.diskFreeBytes === freeBytes)
    }
    // Above the reserve, so writes are accepted, but too little for a snapshot of half a MiB.
    await setFreeBytes(100_000)
    const isRefused = (): boolean => node.recorder.lines.some(({ event }) => event === 'snapshot-without-room')
    for (let at = 0; !isRefused(); at += 1) await write(node, `${at} `.padEnd(50_000, 'x'), [node])
    await setFreeBytes(1e12)
    await waitFor('a snapshot', () => raftOf(node).snapshotIndex > 0)
  })

  it('is restored at a restart, followed by the later entries', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, snapshotEntries: 20 })
    const node = await cluster.start(n1)
    await leaderOf([node])
    await writeMany(node, 90)
    const { snapshotIndex, commitIndex } = await waitFor(
      'a snapshot',
      () => raftOf(node).snapshotIndex > 0 && raftOf(node),
    )
    const commands = node.recorder.commands()
    await cluster.stop(node)
    const again = await cluster.start(n1)
    await leaderOf([again])
    await waitFor('all of it', () => again.recorder.applied > commitIndex)
    expect(again.recorder.commands()).toEqual(commands)
    expect(again.recorder.restores).toHaveLength(1)
    expect(again.recorder.restores[0]?.index).toBeGreaterThanOrEqual(snapshotIndex)
    expect(again.recorder.restores[0]?.time).toBeGreaterThan(1_500_000_000_000)
    expect(again.recorder.entries[0]?.index).toBe((again.recorder.restores[0]?.index ?? 0) + 1)
    expect(again.recorder.last?.clusterId).toMatch(/^[0-9a-f-]{36}$/)
  })

  it('bounds the log in memory and on disk over 50,000 writes', async () => {
    vi.useRealTimers()
    const dataDir = await folder()
    const cluster = new LoopCluster(
      { bootstrapExpect: 1, snapshotEntries: 2000, logBytesMax: 4 * 1024 * 1024 },
      { store: () => new LevelLogStore(dataDir), snapshots: () => new SnapshotFileStore(dataDir) },
    )
    const node = await cluster.start(n1)
    node.recorder.forgets = true
    await leaderOf([node])
    const bytes = 'x'.repeat(256)
    await writeMany(node, 50_000, () => bytes)
    const readCounters = node.recorder.statuses.flatMap(({ raft }) => (raft === null ? [] : [raft]))
    expect(Math.max(...readCounters.map(({ logBytes }) => logBytes))).toBeLessThan(4 * 1024 * 1024)
    expect(Math.max(...readCounters.map(({ firstIndex, lastIndex }) => lastIndex - firstIndex))).toBeLessThan(7000)
    await cluster.stop(node)
    const files = await readdir(path.join(dataDir, 'snapshots'))
    expect(files.length).toBeLessThanOrEqual(2)
    let onDisk = 0
    for (const file of await readdir(path.join(dataDir, 'raft')))
      onDisk += (await stat(path.join(dataDir, 'raft', file))).size
    // 18 MB were written in total, and the log holds 1 MB at the end.
    expect(onDisk).toBeLessThan(8 * 1024 * 1024)
    const store = new LevelLogStore(dataDir)
    const stored = await store.open({ nodeId: n1 })
    expect(stored.entries.length).toBeLessThan(7000)
    await store.close()
  })

  it('stops the node when it cannot be written', async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, snapshotEntries: 20 })
    const node = await cluster.start(n1)
    await leaderOf([node])
    const files = cluster.files.get(n1)
    if (files !== undefined) files.failure = new Error('ENOSPC')
    for (let at = 0; at < 30; at += 1) propose(node, `w${at}`)
    const failure = await waitFor('the failure', () => node.recorder.failures[0])
    expect(failure.code).toBe('storage-failed')
    expect(node.recorder.failures).toHaveLength(1)
  })
})

describe('a follower that needs compacted entries', () => {
  it("gets the leader's snapshot and then the log, and converges", async () => {
    const cluster = new LoopCluster({ snapshotEntries: 20 })
    const nodes = await cluster.startAll([n1, n2, n3])
    await write(await leaderOf(nodes), 'before', nodes)
    const [lagging] = nodes
    if (lagging === undefined) throw new Error('three nodes were started')
    await cluster.stop(lagging)
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 200)
    const back = await cluster.start(lagging.id)
    await waitFor('the rest', () => back.recorder.commands().length === 201)
    expect(back.recorder.restores.length).toBeGreaterThanOrEqual(1)
    await write(leader, 'after', cluster.nodes)
    expect(back.recorder.commands()).toEqual(leader.recorder.commands())
    await waitFor('one file each', () => [...cluster.files.values()].every(({ whole }) => whole.size === 1))
    expect(cluster.nodes.flatMap(({ recorder }) => recorder.failures)).toEqual([])
  })

  it('discards a corrupt download and fetches it again', async () => {
    let damaged = 0
    const cluster = new LoopCluster(
      { snapshotEntries: 20, electionTimeoutMs: 200 },
      {
        sends({ type, payload }, pass) {
          const message = decodeSnapshotMessage(type, payload)
          if (damaged > 0 || 'malformed' in message || message.kind !== 'snapshot-chunk') return pass()
          damaged += 1
          const bytes = new Uint8Array(message.bytes)
          bytes[bytes.length - 2] = (bytes[bytes.length - 2] ?? 0) ^ 1
          return pass(encodeSnapshotMessage({ ...message, bytes }).payload)
        },
      },
    )
    const nodes = await cluster.startAll([n1, n2, n3])
    await leaderOf(nodes)
    await cluster.stop(cluster.node(n3))
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 100)
    const back = await cluster.start(n3)
    await waitFor('the rest', () => back.recorder.commands().length === 100)
    expect(damaged).toBe(1)
    expect(back.recorder.lines).toContainEqual(expect.objectContaining({ event: 'snapshot-damaged' }))
    expect(leader.recorder.lines).toContainEqual(expect.objectContaining({ event: 'snapshot-not-sent' }))
  })

  it("gets a new snapshot when the leader's is corrupt", async () => {
    const cluster = new LoopCluster({ snapshotEntries: 20, electionTimeoutMs: 200 })
    const nodes = await cluster.startAll([n1, n2, n3])
    await leaderOf(nodes)
    await cluster.stop(cluster.node(n3))
    const leader = await leaderOf(cluster.nodes)
    await writeMany(leader, 100)
    await waitFor('the newest alone', () => cluster.files.get(leader.id)?.whole.size === 1)
    for (const bytes of cluster.files.get(leader.id)?.whole.values() ?? [])
      bytes[bytes.length - 2] = (bytes[bytes.length - 2] ?? 0) ^ 1
    const back = await cluster.start(n3)
    await waitFor('the rest', () => back.recorder.commands().length === 100)
    expect(leader.recorder.lines).toContainEqual(expect.objectContaining({ event: 'damage-found' }))
  })

  it('gets the offered snapshot once, however many the leader takes meanwhile', async () => {
    let held: (() => void)[] | null = []
    const cluster = new LoopCluster(
      { snapshotEntries: 20, electionTimeoutMs: 1000 },
      {
        sends({ type }, pass) {
          if (held === null || type !== frameTypes['snapshot-chunk']) return pass()
          held.push(() => void pass())
          return true
        },
      },
    )
    const nodes = await cluster.startAll([n1, n2, n3])
    await leaderOf(nodes)
    await cluster.stop(cluster.node(n3))
    const leader = await leaderOf(cluster.nodes)
    const files = (): string[] => [...(cluster.files.get(leader.id)?.whole.keys() ?? [])]
    await writeMany(leader, 100)
    await waitFor('the newest alone', () => files().length === 1)
    const back = await cluster.start(n3)
    await waitFor('the chunk', () => held?.length === 1)
    const offered = files()
    let filesMost = 0
    for (let writes = 100; writes < 300; writes += 10) {
      await writeMany(leader, 10)
      filesMost = Math.max(filesMost, files().length)
    }
    await waitFor('a newer one', () => files().length > 1)
    expect(files()).toEqual(expect.arrayContaining(offered))
    // The one being sent, the log's base, and one being written.
    expect(filesMost).toBeLessThanOrEqual(3)
    const chunks = held
    held = null
    for (const release of chunks) release()
    await waitFor('the rest', () => back.recorder.commands().length === 300)
    expect(back.recorder.restores).toHaveLength(1)
    expect(leader.recorder.lines.map(({ event }) => event)).not.toContain('snapshot-not-sent')
    await waitFor('one file each', () => [...cluster.files.values()].every(({ whole }) => whole.size === 1))
  })

  it('resumes after a broken connection, over real sockets and files', async () => {
    vi.useRealTimers()
    const dataDir = await folder()
    const offsets: number[] = []
    const sentAlthoughReceived: number[] = []
    let received = 0
    let cuts = 0
    const cluster: LoopCluster = new LoopCluster(
      { snapshotEntries: 20, electionTimeoutMs: 600 },
      {
        snapshots: (id) => new SnapshotFileStore(path.join(dataDir, id)),
        makeTransport: (id, link) => {
          const transport = socketTransport(link)
          const send = transport.send.bind(transport)
          transport.send = (to, lane, type, payload) => {
            const isChunk = type === frameTypes['snapshot-chunk']
            if (type === frameTypes['snapshot-resume'])
              received = Math.max(received, decodeSnapshotMessage(type, payload).offset)
            if (isChunk) offsets.push(decodeSnapshotMessage(type, payload).offset)
            if (isChunk && offsets.at(-1) < received) sentAlthoughReceived.push(offsets.at(-1))
            const left = send(to, lane, type, payload)
            if (isChunk && (offsets.length === 5 || offsets.length === 11)) {
              cuts += 1
              transport.disconnect(to)
            }
            return left
          }
          return transport
        },
      },
    )
    const leader = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([leader])
    await writeMany(leader, 50, (at) => `${at} `.padEnd(100_000, 'x'))
    await waitFor('a snapshot', () => raftOf(leader).snapshotIndex > 20)
    const joiner = await cluster.start(n2, { bootstrapExpect: null })
    await change(leader, { kind: 'add-learner', node: n2, promote: false }, ({ configuration }) =>
      configuration.learners.includes(n2),
    )
    await waitFor('the rest', () => joiner.recorder.commands().length === 50, 20_000)
    expect(joiner.recorder.commands()).toEqual(leader.recorder.commands())
    expect(cuts).toBe(2)
    expect(new Set(offsets).size).toBeGreaterThan(12)
    // A whole window of chunks may be in flight when the connection breaks. Only those are sent again.
    expect(received).toBeGreaterThan(0)
    expect(sentAlthoughReceived).toEqual([])
  })
})

/** Wraps a store so that its process is killed before or after the call that `when` selects. */
function killedAt<Port extends object>(
  port: Port,
  lifetime: Lifetime,
  when: (name: string, parameters: unknown[]) => 'before' | 'after' | null,
): Port {
  return new Proxy(port, {
    get: (target, name) => {
      const member: unknown = Reflect.get(target, name)
      if (typeof member !== 'function') return member
      return async (...parameters: unknown[]): Promise<unknown> => {
        const place = when(String(name), parameters)
        if (place === 'before') lifetime.kill()
        if (lifetime.isOver) return new Promise(() => undefined)
        const answer: unknown = await Reflect.apply(member, target, parameters)
        if (place === 'after') lifetime.kill()
        return answer
      }
    },
  })
}

const isInstall = (name: string, [batch]: unknown[]): boolean =>
  name === 'write' && (batch as { install?: object | null }).install !== null && 'hardState' in (batch as object)
const isCompact = (name: string, [batch]: unknown[]): boolean =>
  name === 'write' && 'compact' in (batch as object) && (batch as { compact?: object | null }).compact !== null

type Step = { readonly port: 'log' | 'snapshots'; readonly is: (name: string, parameters: unknown[]) => boolean }
const installSteps: Record<string, Step> = {
  'the offer': { port: 'snapshots', is: (name) => name === 'receivedOffset' },
  'a chunk': { port: 'snapshots', is: (name) => name === 'receive' },
  'the batch that installs it': { port: 'log', is: isInstall },
  'its way to the state machine': { port: 'snapshots', is: (name) => name === 'read' },
  'the deletion of older ones': { port: 'snapshots', is: (name) => name === 'prune' },
}
const ownSteps: Record<string, Step> = {
  'its file': { port: 'snapshots', is: (name) => name === 'write' },
  'the batch that compacts': { port: 'log', is: isCompact },
  'the deletion of older ones': { port: 'snapshots', is: (name) => name === 'prune' },
}
const places = ['before', 'after'] as const
const rows = (steps: Record<string, Step>) =>
  Object.entries(steps).flatMap(([name, step]) => places.map((place) => [place, name, step] as const))

/** A cluster in which, once armed, the victim is killed at its first call of the step. */
function crashingCluster(victim: NodeId, step: Step, place: 'before' | 'after') {
  const state = { armed: false, kills: 0 }
  const when = (name: string, parameters: unknown[]): 'before' | 'after' | null => {
    if (!state.armed || !step.is(name, parameters)) return null
    state.armed = false
    state.kills += 1
    return place
  }
  const files = new MemorySnapshots()
  const disk = new MemoryDisk()
  const cluster = new LoopCluster(
    { snapshotEntries: 20 },
    {
      store: (id, lifetime): LogStore | undefined => {
        if (id !== victim) return undefined
        // The killed process no longer holds the lock.
        disk.held = false
        const store = new MemoryLogStore(disk)
        return step.port === 'log' ? killedAt(store, lifetime, when) : store
      },
      snapshots: (id, lifetime): SnapshotStore | undefined => {
        if (id !== victim) return undefined
        const store = new MemorySnapshotStore(files)
        return step.port === 'snapshots' ? killedAt(store, lifetime, when) : store
      },
    },
  )
  return { cluster, state, files }
}

describe('a crash', () => {
  it.each(rows(installSteps))(
    '%s %s of an install leaves a node that restarts and catches up',
    async (place, _, step) => {
      const { cluster, state, files } = crashingCluster(n3, step, place)
      const nodes = await cluster.startAll([n1, n2, n3])
      await write(await leaderOf(nodes), 'before', nodes)
      await cluster.stop(cluster.node(n3))
      const leader = await leaderOf(cluster.nodes)
      await writeMany(leader, 100)
      // It reads nothing at startup, because it has no snapshot.
      state.armed = true
      await cluster.start(n3)
      await waitFor('the crash', () => state.kills === 1 && !cluster.nodes.some(({ id }) => id === n3))
      await writeMany(leader, 30)
      const again = await cluster.start(n3)
      await waitFor('the rest', () => again.recorder.commands().length === 131)
      await write(leader, 'after', cluster.nodes)
      expect(again.recorder.commands()).toEqual(leader.recorder.commands())
      await waitFor('one file', () => files.whole.size === 1)
      expect(cluster.nodes.flatMap(({ recorder }) => recorder.failures)).toEqual([])
    },
  )

  it.each(rows(ownSteps))('%s %s of a local snapshot leaves a node that restarts', async (place, _, step) => {
    const { cluster, state, files } = crashingCluster(n1, step, place)
    const node = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([node])
    await writeMany(node, 50)
    await waitFor('a snapshot', () => raftOf(node).snapshotIndex > 0 && files.whole.size === 1)
    state.armed = true
    for (let at = 0; state.kills === 0 && at < 200; at += 1) {
      propose(node, `w${at}`)
      await new Promise((resume) => setImmediate(resume))
    }
    await waitFor('the crash', () => state.kills === 1 && cluster.nodes.length === 0)
    const known = node.recorder.commands()
    const again = await cluster.start(n1, { bootstrapExpect: 1 })
    await leaderOf([again])
    await write(again, 'after', [again])
    expect(again.recorder.commands().slice(0, known.length)).toEqual(known)
    await writeMany(again, 60)
    await waitFor('one file', () => files.whole.size === 1)
    expect(again.recorder.failures).toEqual([])
  })
})

describe('a start', () => {
  it("without the log's base snapshot is a quarantine that a single node cannot end", async () => {
    const cluster = new LoopCluster({ bootstrapExpect: 1, snapshotEntries: 20 })
    const node = await cluster.start(n1)
    await leaderOf([node])
    await writeMany(node, 50)
    await waitFor('a snapshot', () => raftOf(node).firstIndex > 1)
    await cluster.stop(node)
    cluster.files.delete(n1)
    for (const start of ['first', 'second']) {
      const again = await cluster.start(n1)
      const { waitingFor, quarantine } = await waitFor(`the ${start} status`, () => again.recorder.last)
      expect(quarantine).toMatchObject({ isOver: false, why: expect.stringMatching(lostSnapshot) as string })
      expect(waitingFor).toContain('the log of n1 is lost')
      expect([again.recorder.commands(), again.recorder.failures]).toEqual([[], []])
      await cluster.stop(again)
    }
  })
})

const lostSnapshot = /^the snapshot of entries 1 to \d+, which the log depends on, is lost: it is missing$/
