import { describe, expect, it } from 'vitest'
import { snapshotBytesPerSecond, snapshotChunkBytes } from '../../../src/cluster/consensus/limits.ts'
import { SnapshotReceiver } from '../../../src/cluster/consensus/snapshot-receiver.ts'
import { SnapshotSender } from '../../../src/cluster/consensus/snapshot-sender.ts'
import { newCounters } from '../../../src/cluster/consensus/status-report.ts'
import { StateFeed } from '../../../src/cluster/consensus/state-feed.ts'
import type { MemberProgress, SnapshotMeta } from '../../../src/cluster/raft/effects.ts'
import { MemorySnapshotStore } from '../../doubles/memory-snapshot-store.ts'
import { windowBytesMax } from '../../../src/net/flow/delay-window.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import type { SnapshotMessage } from '../../../src/cluster/consensus/snapshot-codec.ts'
import { entry, n2, snapshotOf } from '../../fixtures/log-batches.ts'
import { waitFor } from '../../wait.ts'
import { ManualClock } from './manual-clock.ts'

const n3 = 'n3' as NodeId
const electionTicks = 10
type Of<Kind extends SnapshotMessage['kind']> = SnapshotMessage & { kind: Kind }

/** A sender with a snapshot of the given size. The test plays its peers. */
async function sender(bytes: number) {
  const clock = new ManualClock()
  const store = new MemorySnapshotStore()
  const snapshot = snapshotOf(10, 2)
  await store.write(snapshot, new Uint8Array(bytes))
  const sent: { to: NodeId; message: SnapshotMessage }[] = []
  const failed: NodeId[] = []
  const lines: string[] = []
  const counters = newCounters()
  let state: MemberProgress['state'] = 'snapshot'
  const sending = new SnapshotSender({
    store,
    clock,
    electionTicks,
    send: (to, message) => void sent.push({ to, message }),
    progressOf: (node) => ({ node, match: 0, state, isActive: true, isRecovering: false, isDiskFull: false }),
    failed: (peer) => void failed.push(peer),
    counters,
    log: (_, event) => void lines.push(event),
  })
  const sentTo = <Kind extends SnapshotMessage['kind']>(to: NodeId, kind: Kind): Of<Kind>[] =>
    sent.flatMap((each) => (each.to === to && each.message.kind === kind ? [each.message as Of<Kind>] : []))
  /** Waits for this many offers to the peer, and returns the last. */
  const offer = (to: NodeId, count = 1): Promise<Of<'snapshot-offer'>> =>
    waitFor(`offer ${count}`, () => {
      const offers = sentTo(to, 'snapshot-offer')
      return offers.length === count && offers.at(-1)
    })
  return {
    clock,
    store,
    snapshot,
    sending,
    failed,
    lines,
    counters,
    sentTo,
    offer,
    chunks: (to: NodeId, count: number) =>
      waitFor(`chunk ${count}`, () => sentTo(to, 'snapshot-chunk').length === count && sentTo(to, 'snapshot-chunk')),
    resume: (to: NodeId, transfer: number, offset: number): void => {
      sending.received(to, { kind: 'snapshot-resume', transfer, offset })
      clock.advance(0)
    },
    ticks: (count: number): void => {
      for (let at = 0; at < count; at += 1) sending.tick()
    },
    raftSays: (next: MemberProgress['state']): void => {
      state = next
    },
  }
}

describe('an outgoing snapshot', () => {
  it('is offered with its size, and sent in chunks from the requested offset', async () => {
    const { sending, snapshot, offer, resume, chunks, sentTo, store, lines, clock, counters } = await sender(600_000)
    sending.send(n2, 5, snapshot)
    const { transfer, term, size, snapshot: offered } = await offer(n2)
    expect([term, offered]).toEqual([5, snapshot])
    expect(size).toBe((await store.readChunk(snapshot, 0, 0)).size)
    resume(n2, transfer, 0)
    await chunks(n2, 1)
    resume(n2, transfer, snapshotChunkBytes)
    clock.advance(100)
    const [first, second] = await chunks(n2, 2)
    expect([first?.offset, first?.bytes.length]).toEqual([0, snapshotChunkBytes])
    expect(second?.offset).toBe(snapshotChunkBytes)
    sending.received(n2, { kind: 'snapshot-end', transfer })
    expect(lines).toEqual(['snapshot-sent'])
    expect(counters).toMatchObject({ snapshotsSent: 1, snapshotBytesSent: size })
    expect(sending.snapshots).toEqual([snapshot])
    expect(sentTo(n3, 'snapshot-offer')).toEqual([])
  })

  it('is sent as a growing window of chunks', async () => {
    const { sending, snapshot, offer, resume, sentTo, clock } = await sender(20 * snapshotChunkBytes)
    sending.send(n2, 5, snapshot)
    const { transfer } = await offer(n2)
    let offsets = [0]
    for (const count of [1, 2, 4, 8]) {
      const before = sentTo(n2, 'snapshot-chunk').length
      for (const offset of offsets) resume(n2, transfer, offset)
      for (let ms = 0; ms < 400; ms += 1) await new Promise((resolve) => setImmediate(resolve, clock.advance(1)))
      offsets = sentTo(n2, 'snapshot-chunk')
        .slice(before)
        .map(({ offset, bytes }) => offset + bytes.length)
      expect(offsets).toHaveLength(count)
    }
  })

  it('shares one rate limit across all peers', async () => {
    const { sending, snapshot, offer, resume, chunks, clock, sentTo } = await sender(4 * snapshotChunkBytes)
    sending.send(n2, 5, snapshot)
    sending.send(n3, 5, snapshot)
    const [one, other] = [await offer(n2), await offer(n3)]
    resume(n2, one.transfer, 0)
    await chunks(n2, 1)
    resume(n3, other.transfer, 0)
    const waitMs = (snapshotChunkBytes * 1000) / snapshotBytesPerSecond
    clock.advance(waitMs / 2)
    await new Promise((resolve) => setImmediate(resolve))
    expect(sentTo(n3, 'snapshot-chunk')).toEqual([])
    clock.advance(waitMs)
    await chunks(n3, 1)
  })

  it('is offered again after silence or when a lane opens, and responses to earlier offers are ignored', async () => {
    const { sending, snapshot, offer, resume, chunks, ticks, sentTo } = await sender(600_000)
    sending.send(n2, 5, snapshot)
    const first = await offer(n2)
    ticks(2 * electionTicks)
    expect(sentTo(n2, 'snapshot-offer')).toHaveLength(1)
    ticks(1)
    const second = await offer(n2, 2)
    sending.laneOpened(n2)
    const third = await offer(n2, 3)
    expect(new Set([first.transfer, second.transfer, third.transfer]).size).toBe(3)
    resume(n2, second.transfer, 0)
    expect(sentTo(n2, 'snapshot-chunk')).toEqual([])
    resume(n2, third.transfer, snapshotChunkBytes)
    expect((await chunks(n2, 1))[0]?.offset).toBe(snapshotChunkBytes)
  })

  it('fails after stalling for ten election timeouts, and Raft is told one timeout later', async () => {
    const { sending, snapshot, offer, ticks, failed, lines } = await sender(600_000)
    sending.send(n2, 5, snapshot)
    await offer(n2)
    ticks(10 * electionTicks + 1)
    expect([lines, failed]).toEqual([['snapshot-not-sent'], []])
    ticks(electionTicks)
    expect(failed).toEqual([])
    ticks(1)
    expect(failed).toEqual([n2])
    expect(sending.snapshots).toEqual([])
  })

  it('fails if it was delivered but never acknowledged as installed', async () => {
    const { sending, snapshot, offer, ticks, failed } = await sender(100)
    sending.send(n2, 5, snapshot)
    const { transfer } = await offer(n2)
    sending.received(n2, { kind: 'snapshot-end', transfer })
    ticks(11 * electionTicks + 2)
    expect(failed).toEqual([n2])
  })

  it('fails when the peer refuses it or it cannot be read', async () => {
    const { sending, snapshot, offer, ticks, failed, store } = await sender(100)
    sending.send(n2, 5, snapshot)
    const { transfer } = await offer(n2)
    sending.received(n2, { kind: 'snapshot-refuse', transfer, why: 'it is damaged' })
    await store.prune(snapshotOf(11, 2), [])
    sending.send(n3, 5, snapshot)
    await new Promise((resolve) => setImmediate(resolve))
    ticks(electionTicks + 1)
    expect(failed).toEqual([n2, n3])
  })

  it('ends when Raft no longer needs it, and leaves no timer', async () => {
    const { sending, snapshot, offer, resume, ticks, failed, clock, raftSays } = await sender(600_000)
    sending.send(n2, 5, snapshot)
    resume(n2, (await offer(n2)).transfer, 0)
    sending.send(n3, 5, snapshot)
    sending.received(n3, { kind: 'snapshot-resume', transfer: (await offer(n3)).transfer, offset: 0 })
    expect(clock.timers).toBe(1)
    raftSays('replicate')
    ticks(1)
    expect([sending.snapshots, clock.timers, failed]).toEqual([[], 0, []])
    ticks(100 * electionTicks)
    expect(failed).toEqual([])
  })
})

describe('an incoming snapshot', () => {
  async function receiver(options: { term?: number; commit?: number; roomBytes?: number } = {}) {
    const source = new MemorySnapshotStore()
    const snapshot = snapshotOf(10, 2)
    await source.write(snapshot, new Uint8Array(5000).fill(7))
    const { bytes, size } = await source.readChunk(snapshot, 0, 100_000)
    const store = new MemorySnapshotStore()
    const sent: SnapshotMessage[] = []
    const received: SnapshotMeta[] = []
    const counters = newCounters()
    const receiving = new SnapshotReceiver({
      store,
      send: (_, message) => void sent.push(message),
      term: () => options.term ?? 5,
      commitIndex: () => options.commit ?? 0,
      hasCompared: (termId) => options.hasCompared?.(termId) ?? true,
      received: (what) => void received.push(what.snapshot),
      hasSpaceFor: (bytes) => bytes <= (options.roomBytes ?? Infinity),
      counters,
      failed: (error) => {
        throw error
      },
      log: () => undefined,
    })
    const offer = (transfer: number, term = 5): Of<'snapshot-offer'> => ({
      kind: 'snapshot-offer',
      transfer,
      term,
      snapshot,
      size,
    })
    const chunk = (transfer: number, from: number, to: number): Of<'snapshot-chunk'> => ({
      kind: 'snapshot-chunk',
      transfer,
      offset: from,
      bytes: bytes.subarray(from, to),
    })
    const answers = (count: number) => waitFor(`answer ${count}`, () => sent.length === count && sent)
    return { receiving, offer, chunk, answers, sent, received, size, store, snapshot, counters }
  }

  it('is requested in chunks, and reported once complete', async () => {
    const { receiving, offer, chunk, answers, received, size, store, snapshot, counters } = await receiver()
    receiving.offered(n2, offer(1))
    expect(await answers(1)).toEqual([{ kind: 'snapshot-resume', transfer: 1, offset: 0 }])
    receiving.chunk(n2, chunk(1, 0, 3000))
    expect((await answers(2))[1]).toEqual({ kind: 'snapshot-resume', transfer: 1, offset: 3000 })
    expect(received).toEqual([])
    receiving.chunk(n2, chunk(1, 3000, size))
    expect((await answers(3))[2]).toEqual({ kind: 'snapshot-end', transfer: 1 })
    expect(received).toEqual([snapshot])
    expect(await store.read(snapshot)).toEqual(new Uint8Array(5000).fill(7))
    expect(counters).toMatchObject({ snapshotsReceived: 1, snapshotBytesReceived: size })
    receiving.offered(n2, offer(2))
    expect((await answers(4))[3]).toEqual({ kind: 'snapshot-end', transfer: 2 })
  })

  it('is not requested until Raft has compared its log with that of the sender', async () => {
    let compared = 6
    const { receiving, offer, answers, sent } = await receiver({ hasCompared: (termId) => termId === compared })
    receiving.offered(n2, { ...offer(1), termId: 7 })
    receiving.resume()
    await new Promise((resolve) => setImmediate(resolve))
    expect(sent).toEqual([])
    compared = 7
    receiving.resume()
    expect(await answers(1)).toEqual([{ kind: 'snapshot-resume', transfer: 1, offset: 0 }])
  })

  it('resumes after a new offer, and ignores unrequested chunks', async () => {
    const { receiving, offer, chunk, answers, sent } = await receiver()
    receiving.offered(n2, offer(1))
    await answers(1)
    for (const stray of [chunk(9, 0, 3000), chunk(1, 1000, 3000)]) receiving.chunk(n2, stray)
    receiving.chunk(n3, chunk(1, 0, 3000))
    receiving.chunk(n2, chunk(1, 0, 3000))
    receiving.chunk(n2, chunk(1, 0, 3000))
    await answers(2)
    receiving.offered(n2, offer(2))
    expect((await answers(3))[2]).toEqual({ kind: 'snapshot-resume', transfer: 2, offset: 3000 })
    expect(sent.filter(({ kind }) => kind !== 'snapshot-resume')).toEqual([])
  })

  it('keeps the chunks that arrive during a write, and acknowledges each', async () => {
    const { receiving, offer, chunk, answers, sent, size, store, snapshot } = await receiver()
    receiving.offered(n2, offer(1))
    await answers(1)
    for (const each of [chunk(1, 0, 1000), chunk(1, 1000, 3000), chunk(1, 1000, 3000), chunk(1, 3000, size)])
      receiving.chunk(n2, each)
    await waitFor('the end', () => sent.some(({ kind }) => kind !== 'snapshot-resume'))
    expect(sent.slice(1)).toMatchObject([{ offset: 1000 }, { offset: 3000 }, { kind: 'snapshot-end' }])
    expect(await store.read(snapshot)).toEqual(new Uint8Array(5000).fill(7))
  })

  it('keeps no more than a window of chunks', async () => {
    const { receiving, offer, answers } = await receiver()
    receiving.offered(n2, { ...offer(1), size: 2 * windowBytesMax })
    await answers(1)
    const bytes = new Uint8Array(windowBytesMax / 8)
    for (let at = 0; at < 12; at += 1)
      receiving.chunk(n2, { kind: 'snapshot-chunk', transfer: 1, offset: at * bytes.length, bytes })
    await answers(9)
    receiving.offered(n2, { ...offer(2), size: 2 * windowBytesMax })
    expect((await answers(10))[9]).toEqual({ kind: 'snapshot-resume', transfer: 2, offset: windowBytesMax })
  })

  it('is answered after the current write if it is offered during one', async () => {
    const { receiving, offer, chunk, answers } = await receiver()
    receiving.offered(n2, offer(1))
    await answers(1)
    receiving.chunk(n2, chunk(1, 0, 3000))
    receiving.offered(n2, offer(2))
    receiving.offered(n2, offer(3))
    expect((await answers(3)).slice(1)).toEqual([
      { kind: 'snapshot-resume', transfer: 1, offset: 3000 },
      { kind: 'snapshot-resume', transfer: 3, offset: 3000 },
    ])
    await receiving.end()
  })

  it('is refused if its term is over', async () => {
    const { receiving, offer, answers } = await receiver({ term: 6 })
    receiving.offered(n2, offer(1))
    expect(await answers(1)).toEqual([{ kind: 'snapshot-refuse', transfer: 1, why: 'term 5 is over' }])
  })

  it('resumes if there is space for the remainder', async () => {
    const room = { roomBytes: 6000 }
    const { receiving, offer, chunk, answers } = await receiver(room)
    receiving.offered(n2, offer(1))
    await answers(1)
    receiving.chunk(n2, chunk(1, 0, 4000))
    await answers(2)
    room.roomBytes -= 4000
    receiving.offered(n2, offer(2))
    expect((await answers(3))[2]).toEqual({ kind: 'snapshot-resume', transfer: 2, offset: 4000 })
  })

  it('is refused when there is no space for it', async () => {
    const { receiving, offer, answers, size } = await receiver({ roomBytes: 5000 })
    receiving.offered(n2, offer(1))
    const why = `not enough disk space for the remaining ${size} bytes`
    expect(await answers(1)).toEqual([{ kind: 'snapshot-refuse', transfer: 1, why }])
  })

  it('is skipped if everything that it covers is already committed', async () => {
    const { receiving, offer, answers, received } = await receiver({ commit: 10 })
    receiving.offered(n2, offer(1))
    expect(await answers(1)).toEqual([{ kind: 'snapshot-end', transfer: 1 }])
    expect(received).toHaveLength(1)
  })
})

describe('StateFeed', () => {
  function feed() {
    const reads: { snapshot: SnapshotMeta; done: ReturnType<typeof Promise.withResolvers<Uint8Array>> }[] = []
    const store = new MemorySnapshotStore()
    store.read = (snapshot) => {
      const done = Promise.withResolvers<Uint8Array>()
      reads.push({ snapshot, done })
      return done.promise
    }
    const heard: string[] = []
    const made = new StateFeed({
      store,
      events: {
        restore: ({ index }) => void heard.push(`restore ${index}`),
        committed: (entries) => void heard.push(entries.map(({ index }) => index).join()),
      },
      restored: () => void heard.push('restored'),
      failed: (error) => void heard.push(String(error)),
    })
    const read = async (at: number): Promise<void> => {
      reads[at]?.done.resolve(new Uint8Array())
      await new Promise((resolve) => setImmediate(resolve))
    }
    return { made, heard, read, reads }
  }

  it('delivers a snapshot, then the entries that arrived while it was read, then later ones', async () => {
    const { made, heard, read } = feed()
    made.apply([entry(1, 1)])
    made.restore(snapshotOf(5, 1))
    made.apply([entry(6, 1), entry(7, 1)])
    made.apply([entry(8, 1)])
    expect(heard).toEqual(['1'])
    await read(0)
    made.apply([entry(9, 1)])
    expect(heard).toEqual(['1', 'restore 5', '6,7,8', 'restored', '9'])
  })

  it('delivers only the newer of two snapshots, and the entries after it', async () => {
    const { made, heard, read } = feed()
    made.restore(snapshotOf(5, 1))
    made.apply([entry(6, 1)])
    made.restore(snapshotOf(9, 1))
    made.apply([entry(10, 1)])
    await read(0)
    expect(heard).toEqual([])
    await read(1)
    expect(heard).toEqual(['restore 9', '10', 'restored'])
  })

  it('does not fail when a superseded snapshot has been deleted', async () => {
    const { made, heard, read, reads } = feed()
    made.restore(snapshotOf(5, 1))
    made.restore(snapshotOf(9, 1))
    reads[0]?.done.reject(new Error('deleted'))
    await new Promise((resolve) => setImmediate(resolve))
    expect(made.isRestoring).toBe(true)
    await read(1)
    expect(heard).toEqual(['restore 9', 'restored'])
    expect(made.isRestoring).toBe(false)
  })

  it('delivers nothing after it ends', async () => {
    const { made, heard, read } = feed()
    made.restore(snapshotOf(5, 1))
    const ended = made.end()
    await read(0)
    await ended
    made.apply([entry(6, 1)])
    expect(heard).toEqual([])
  })

  it('fails when the snapshot cannot be read', async () => {
    const { made, heard, reads } = feed()
    made.restore(snapshotOf(5, 1))
    reads[0]?.done.reject(new Error('EIO'))
    await new Promise((resolve) => setImmediate(resolve))
    expect(heard).toEqual(['Error: EIO'])
  })
})
