import { assert } from '../../std/assert.ts'
import type { SequenceValue } from '../../std/hash.ts'
import { isText, isWhole } from './fields.ts'
import { parseFrozen } from './frozen-json.ts'
import type { RecordChange, RecordCodec } from './records.ts'
import type { CommandResult } from './result.ts'

/**
 * The results of writes that had an idempotency key, so that a repeated write is applied once and gets the same result.
 *
 * A record is retained for `idempotencyWindowMs` of log time, up to `idempotencyRecordsMax` records. Both limits depend
 * only on the applied entries, so every node evicts at the same entry.
 */
export class Answers {
  /** In order of first application. Log time never decreases, so this is also expiry order. */
  #records = new Map<string, AnswerRecord>()
  readonly #changing: (key: string, change: RecordChange<AnswerRecord>) => void

  /** `onChange` is called before each record is added or removed, except by `restore`. */
  constructor(changing: (key: string, change: RecordChange<AnswerRecord>) => void) {
    this.#changing = changing
  }

  get size(): number {
    return this.#records.size
  }

  /** Evicts the records that have expired at this log time. */
  advance(time: number): void {
    for (const record of this.#records.values()) {
      if (record.time + answerWindowMs > time) return
      this.#forget(record)
    }
  }

  find(key: string): AnswerRecord | undefined {
    return this.#records.get(key)
  }

  /** Adds a record with a new key, and evicts the oldest if the cache is full. */
  add(record: AnswerRecord): void {
    assert(!this.#records.has(record.key), 'an idempotency key is recorded once')
    this.#changing(record.key, { before: undefined, after: record })
    this.#records.set(record.key, record)
    if (this.#records.size <= answersMax) return
    const [oldest] = this.#records.values()
    if (oldest !== undefined) this.#forget(oldest)
  }

  /** Oldest first. */
  all(): AnswerRecord[] {
    return [...this.#records.values()]
  }

  /** Replaces all records. They must be ordered oldest first. */
  restore(records: Map<string, AnswerRecord>): void {
    this.#records = records
  }

  #forget(record: AnswerRecord): void {
    this.#changing(record.key, { before: record, after: undefined })
    this.#records.delete(record.key)
  }
}

export type AnswerRecord = {
  readonly key: string
  /** Hash of the command, to detect a key that is reused for a different request. */
  readonly fingerprint: string
  readonly result: CommandResult
  /** Log time of the entry. */
  readonly time: number
}

/** How long a result is retained, in log time. */
export const answerWindowMs = 24 * 60 * 60 * 1000
/** Maximum results retained. A new one evicts the oldest. */
export const answersMax = 100_000

/** 1 to 255 visible ASCII characters. */
export function isIdempotencyKey(value: unknown): value is string {
  return typeof value === 'string' && /^[\x21-\x7e]{1,255}$/.test(value)
}

export const answerRecords: RecordCodec<AnswerRecord> = {
  section: 4,
  seed: 4,
  key: ({ key }) => key,
  fields: ({ key, fingerprint, time, result }) => [key, fingerprint, time, ...resultFields(result)],
  parse: answerOf,
}

/** Part of the state digest: never reword it. */
export const keyReusedReason = 'the idempotency key was used for another request; every request has a key of its own'

/** The list positions are stored on disk and never reused. */
const resultKinds = ['done', 'revision-mismatch', 'not-found', 'refused'] as const

function resultFields(result: CommandResult): SequenceValue[] {
  const kind = resultKinds.indexOf(result.kind)
  if (result.kind === 'not-found') return [kind]
  if (result.kind === 'done' && 'value' in result) return [kind, result.revision, JSON.stringify(result.value)]
  return [kind, result.kind === 'refused' ? result.reason : result.revision]
}

function answerOf(fields: readonly unknown[]): AnswerRecord | undefined {
  const [key, fingerprint, time, ...rest] = fields
  const result = resultOf(rest)
  if (!isIdempotencyKey(key) || !isText(fingerprint) || !isWhole(time) || result === undefined) return undefined
  return { key, fingerprint, time, result }
}

function resultOf([kindNumber, told, ...more]: readonly unknown[]): CommandResult | undefined {
  const kind = typeof kindNumber === 'number' ? resultKinds[kindNumber] : undefined
  const value = more.length === 1 ? parseFrozen(more[0]) : undefined
  if (kind === 'done' && isWhole(told) && value !== undefined) return { kind, revision: told, value }
  if (more.length > 0) return undefined
  switch (kind) {
    case 'done':
    case 'revision-mismatch':
      return isWhole(told) ? { kind, revision: told } : undefined
    case 'not-found':
      return told === undefined ? { kind } : undefined
    case 'refused':
      return typeof told === 'string' ? { kind, reason: told } : undefined
    case undefined:
      return undefined
  }
}
