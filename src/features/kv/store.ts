import type { JsonText } from '../../std/json/json-text.ts'
import { kvBytesMax } from '../../model/cluster/kv-limits.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Cluster } from '../cluster-state/cluster.ts'
import type { Command } from '../cluster-state/command.ts'
import type { Consistency } from '../../operations/fields.ts'
import type { KvWatch, WatchRequest } from './watches.ts'
import { largerHeap, type StoredLimits } from '../../model/cluster/stored-limits.ts'

/**
 * Reads and writes keys through the cluster. A write rejects with `no-leader`, `no-quorum`, `overloaded` or `stopped`
 * only if it never entered a log, with `revision-mismatch` or `not-found` if it had no effect, and otherwise with
 * `outcome-unknown`.
 */
export class KvStore {
  readonly #cluster: Cluster
  readonly #limits: StoredLimits

  constructor(cluster: Cluster, limits: StoredLimits) {
    this.#cluster = cluster
    this.#limits = limits
  }

  async get(key: string, { consistency, timeoutMs }: ReadOptions): Promise<StoredEntry | undefined> {
    if (consistency === 'linearizable') await this.#cluster.barrier(timeoutMs)
    return this.#cluster.known.kvGet(key)
  }

  async list(range: KeyRange, { consistency, timeoutMs }: ReadOptions): Promise<KeyPage> {
    if (consistency === 'linearizable') await this.#cluster.barrier(timeoutMs)
    const { known } = this.#cluster
    return { ...known.kvList(range), revision: known.appliedIndex }
  }

  put(key: string, value: JsonText, options: WriteOptions): Promise<{ revision: number }> {
    return this.#write({ kind: 'kv-set', key, value, expect: options.expect }, options)
  }

  delete(key: string, options: WriteOptions): Promise<{ revision: number }> {
    return this.#write({ kind: 'kv-delete', key, expect: options.expect }, options)
  }

  watch(options: WatchRequest): KvWatch {
    return this.#cluster.watchKv(options)
  }

  async #write(command: KvWrite, { idempotencyKey, timeoutMs }: WriteOptions): Promise<{ revision: number }> {
    if (command.kind === 'kv-set') this.#checkCapacity(command)
    const result = await this.#cluster.proposeOnce({ command, idempotencyKey }, timeoutMs)
    switch (result.kind) {
      case 'done':
        return { revision: result.revision }
      case 'revision-mismatch': {
        const { revision } = result
        const found = revision === 0 ? 'does not exist' : `has revision ${revision} now`
        throw new OperatingError('revision-mismatch', `the key ${JSON.stringify(command.key)} ${found}`, {
          details: { revision },
        })
      }
      case 'not-found':
        throw keyNotFound(command.key)
      case 'refused':
        throw new OperatingError('bad-request', `the key ${JSON.stringify(command.key)}: ${result.reason}`)
    }
  }

  /** A state that outgrows its snapshots could never compact its log, and in the end could not even apply a delete. */
  #checkCapacity({ key, value }: { readonly key: string; readonly value: JsonText }): void {
    const { state } = this.#cluster
    const bytesMax = Math.min(kvBytesMax, this.#limits('kv'))
    const fits = state.kvBytes + value.length <= bytesMax
    if (fits) return
    const oldLength = state.kvGet(key)?.value.length ?? 0
    if (value.length <= oldLength) return

    const orElse = bytesMax < kvBytesMax ? `, or ${largerHeap}` : ''
    const message = `the key-value store is full (${state.kvBytes} of ${bytesMax} bytes); delete some keys${orElse}`
    throw new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: 5000 })
  }
}

export function keyNotFound(key: string): OperatingError {
  return new OperatingError('not-found', `key ${JSON.stringify(key)} not found`)
}

export type StoredEntry = { readonly key: string; readonly value: JsonText; readonly revision: number }
export type KeyPage = {
  readonly entries: readonly StoredEntry[]
  readonly revision: number
  readonly next: string | null
}
type KeyRange = { readonly prefix: string; readonly after: string | null; readonly limit: number }
type ReadOptions = { readonly consistency: Consistency; readonly timeoutMs: number }
type WriteOptions = {
  readonly expect: number | null
  readonly idempotencyKey: string | null
  readonly timeoutMs: number
}
type KvWrite = Command & { readonly kind: 'kv-set' | 'kv-delete' }
