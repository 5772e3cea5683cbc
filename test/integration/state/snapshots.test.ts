import { describe, expect, it } from 'vitest'
import { silentLog } from '../../../src/std/log/log.ts'
import { Snapshots } from '../../../src/state/snapshots.ts'
import { makeConfiguration } from '../../../src/cluster/raft/configuration.ts'
import { decodeSnapshot, encodeSnapshot } from '../../../src/features/cluster-state/snapshot.ts'
import { ClusterState } from '../../../src/features/cluster-state/state.ts'
import { realClock } from '../../../src/std/clock.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import * as record from '../../../src/cluster/storage/snapshot-record.ts'
import type { ClusterId, NodeId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { waitFor } from '../../wait.ts'

function stateOf(keys: number, valueLength: number): ClusterState {
  const state = new ClusterState()
  const value = asJsonText(`"${'x'.repeat(valueLength)}"`)
  for (let index = 1; index <= keys; index += 1) {
    const command = { kind: 'kv-set', key: `key/${index}`, value, expect: null } as const
    state.apply({ index, time: index, command: { command, idempotencyKey: null } })
  }
  return state
}

const configuration = makeConfiguration('c1' as ClusterId, ['n1' as NodeId, 'n2' as NodeId])

type Saved = { index: number; bytes: Uint8Array }

function makeSnapshots(
  state: ClusterState,
  settled = Promise.resolve(),
): { snapshots: Snapshots; saved: Saved[]; damages: OperatingError[] } {
  const saved: Saved[] = []
  const damages: OperatingError[] = []
  const snapshots = new Snapshots({
    encode: encodeSnapshot,
    settled: () => settled,
    damaged: (why) => damages.push(why),
    capture: () => state.capture(),
    position: () => (state.appliedIndex === 0 ? null : { term: 7, configuration }),
    save: (snapshot) => saved.push(snapshot),
    clock: realClock,
    log: silentLog,
  })
  return { snapshots, saved, damages }
}

describe('a snapshot of a running state', () => {
  it('captures the state at the request, ignores later entries, and yields to the event loop', async () => {
    const state = stateOf(100_000, 200)
    const { snapshots, saved } = makeSnapshots(state)
    snapshots.request()
    let turns = 0
    await waitFor('the snapshot', async () => {
      await new Promise((resolve) => setImmediate(resolve))
      turns += 1
      const command = { kind: 'kv-delete', key: `key/${turns}`, expect: null } as const
      const index = state.appliedIndex + 1
      state.apply({ index, time: index, command: { command, idempotencyKey: null } })
      return saved.length > 0
    })
    const [{ index, bytes }] = saved as [Saved]
    const image = decodeSnapshot(bytes)
    expect(index).toBe(100_000)
    expect('malformed' in image ? image.malformed : image.kv.length).toBe(100_000)
    expect(turns).toBeGreaterThan(2)
    expect(snapshots.stats).toMatchObject({ taken: 1, lastBytes: bytes.length })
  })

  it('ignores a second request while one is in progress', async () => {
    const { snapshots, saved } = makeSnapshots(stateOf(1000, 100))
    snapshots.request()
    snapshots.request()
    await waitFor('the snapshot', () => saved.length > 0)
    await snapshots.stop()
    expect(saved).toHaveLength(1)
  })

  it('waits for a restore in progress', async () => {
    const restored = Promise.withResolvers<void>()
    const state = stateOf(10, 1)
    const { snapshots, saved } = makeSnapshots(state, restored.promise)
    snapshots.request()
    await new Promise((resolve) => setImmediate(resolve))
    expect(saved).toEqual([])
    state.restore(stateOf(20, 1).capture())
    restored.resolve()
    await waitFor('the snapshot', () => saved.length > 0)
    expect(saved[0]?.index).toBe(20)
  })

  it('is withheld and reported when a record is corrupt in memory', async () => {
    const state = stateOf(100, 1)
    state.digest()
    Object.assign(state.kvGet('key/7') ?? {}, { revision: 8 })
    const { snapshots, saved, damages } = makeSnapshots(state)
    snapshots.request()
    await waitFor('the alarm', () => damages.length > 0)
    await snapshots.stop()
    expect(saved).toEqual([])
    expect(damages[0]).toMatchObject({ code: 'state-diverged', message: expect.stringContaining('at 100') })
  })

  it('is abandoned when the node stops, and no new one starts', async () => {
    const { snapshots, saved } = makeSnapshots(stateOf(50_000, 200))
    snapshots.request()
    await snapshots.stop()
    snapshots.request()
    await snapshots.stop()
    expect(saved).toEqual([])
  })
})

describe('a snapshot export', () => {
  it('is a complete file of the state at the request, whatever is applied while it streams', async () => {
    const state = stateOf(20_000, 100)
    const { snapshots } = makeSnapshots(state)
    const exported = await snapshots.export(new AbortController().signal)
    const parts: Uint8Array[] = []
    for await (const part of exported.parts) {
      parts.push(part)
      const command = { kind: 'kv-delete', key: `key/${parts.length}`, expect: null } as const
      const index = state.appliedIndex + 1
      state.apply({ index, time: index, command: { command, idempotencyKey: null } })
    }
    exported.close()
    const bytes = Buffer.concat(parts)
    expect(parts.length).toBeGreaterThan(10)
    expect(bytes.length).toBe(exported.bytes)
    const decoded = record.decodeSnapshot(bytes)
    if ('damage' in decoded) throw new Error(decoded.damage)
    expect(decoded.snapshot).toEqual({ index: 20_000, term: 7, time: 20_000, configuration })
    const image = decodeSnapshot(decoded.data)
    expect('malformed' in image ? image.malformed : image.kv.length).toBe(20_000)
  })

  it('runs one at a time, and the next can start after close', async () => {
    const { snapshots } = makeSnapshots(stateOf(1000, 100))
    const { signal } = new AbortController()
    const first = await snapshots.export(signal)
    await expect(snapshots.export(signal)).rejects.toMatchObject({ code: 'overloaded' })
    first.close()
    ;(await snapshots.export(signal)).close()
  })

  it('ends on cancellation or stop, and fails while there is no state', async () => {
    const { snapshots } = makeSnapshots(stateOf(1000, 1000))
    await expect(snapshots.export(AbortSignal.abort())).rejects.toMatchObject({ code: 'cancelled' })
    const { parts } = await snapshots.export(new AbortController().signal)
    const taken = (async () => {
      for await (const _ of parts) await snapshots.stop()
    })()
    await expect(taken).rejects.toMatchObject({ code: 'stopped' })
    const empty = makeSnapshots(stateOf(0, 0)).snapshots.export(new AbortController().signal)
    await expect(empty).rejects.toBeInstanceOf(OperatingError)
    await expect(empty).rejects.toMatchObject({ code: 'not-found' })
  })
})
