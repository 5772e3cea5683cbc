import { describe, expect, it } from 'vitest'
import type { CommandResult } from '../../../src/state/machine/result.ts'
import { ClusterState } from '../../../src/features/cluster-state/state.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import { kvBytesMax } from '../../../src/model/cluster/kv-limits.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { snapshotBytesMax } from '../../../src/net/wire/limits.ts'
import { KvStore } from '../../../src/features/kv/store.ts'

const storeOf = (state, answer) => new KvStore({ state, proposeOnce: async () => answer }, () => Infinity)

describe('a write that had no effect', () => {
  it.each<[CommandResult, string, string]>([
    [{ kind: 'revision-mismatch', revision: 7 }, 'revision-mismatch', 'the key "k" has revision 7 now'],
    [{ kind: 'revision-mismatch', revision: 0 }, 'revision-mismatch', 'the key "k" does not exist'],
    [{ kind: 'not-found' }, 'not-found', 'key "k" not found'],
    [{ kind: 'refused', reason: 'it is so' }, 'bad-request', 'the key "k": it is so'],
  ])('%j is reported as %s: %s', async (answer, code, message) => {
    const kv = storeOf(new ClusterState(), answer)
    const limits = { expect: null, idempotencyKey: null, timeoutMs: 1000, signal: new AbortController().signal }
    const thrown = await kv.put('k', asJsonText('1'), limits).catch((error: unknown) => error)
    expect(thrown).toBeInstanceOf(OperatingError)
    expect(thrown).toMatchObject({ code, message })
  })
})

describe('a put', () => {
  it('is refused where the state would outgrow its snapshots, unless it makes the key smaller', async () => {
    const known = { key: 'k', value: asJsonText('12'), revision: 1 }
    const state = { kvBytes: kvBytesMax, kvGet: () => known } as unknown as ClusterState
    const kv = storeOf(state, { kind: 'done', revision: 2 })
    const limits = { expect: null, idempotencyKey: null, timeoutMs: 1000, signal: new AbortController().signal }
    await expect(kv.put('k', asJsonText('123'), limits)).rejects.toMatchObject({ code: 'overloaded' })
    expect(await kv.put('k', asJsonText('1'), limits)).toEqual({ revision: 2 })
    expect(await kv.delete('k', limits)).toEqual({ revision: 2 })
  })

  it('leaves space in a snapshot for everything that it accepts, and for the rest of the state', () => {
    expect(kvBytesMax).toBeLessThanOrEqual(0.75 * snapshotBytesMax)
  })
})
