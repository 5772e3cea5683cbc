/**
 * The memory of a workflow, from level 8: the keys that `once` has handled, and the values of `remember`. All runs of a
 * stored workflow share it, and it outlives them.
 *
 * A task claims its key in its first commit, and the state machine gives the key to the first claim. The task acts only
 * after its owner has read that verdict (core/memory/once.ts). The commit that ends a run settles its keys: each is
 * freed, done, or kept as failed (keys.ts).
 *
 * A run gets a copy of the values when it is admitted. The commit that makes it succeed stores the new ones, unless the
 * stored ones have changed since that copy (values.ts).
 */
import { table } from '../../../../state/machine/module.ts'

const ofWorkflow = { holderOf: (key: string): string => key.slice(0, key.indexOf('/')) }

export const memoryTables = {
  /** By `WORKFLOW/STEP/HASH`. */
  onceKeys: table<OnceKey>({ ...ofWorkflow, expiresAt: ({ until }) => until ?? null }),
  /** The keys that a failure has kept, by the same ids. They never expire. */
  failedKeys: table<FailedKey>(ofWorkflow),
  /** By workflow. */
  memories: table<Memory>(),
}

export type OnceKey = {
  readonly run: string
  readonly task: string
  readonly keepMs: number
  /** Its run has not ended since it claimed the key. */
  readonly isOpen?: true | undefined
  /** A retry has started the task anew, so its record no longer shows all that was done under the key. */
  readonly isRepeated?: true | undefined
  /** Since feature level 9. Its text holds the placeholder of a value that one of these servers has masked. */
  readonly maskedBy?: readonly string[]
  /**
   * Since feature level 9. The hash of the first key that has matched it with the masked value in place of the
   * placeholder.
   */
  readonly shownAs?: string
  /** Set once the key is done. */
  readonly until?: number | undefined
}

export type FailedKey = { readonly run: string; readonly task: string; readonly at: number }

/** What one iteration does with keys. */
export type KeyChange =
  | ({ readonly kind: 'claim'; readonly id: string } & Pick<OnceKey, 'task' | 'keepMs' | 'maskedBy'>)
  | { readonly kind: 'renew'; readonly id: string; readonly keepMs: number }
  | { readonly kind: 'show'; readonly id: string; readonly shownAs: string }
  | { readonly kind: 'free'; readonly id: string }

export type RememberedValues = {
  /** A JSON object, which is sealed if its run was. */
  readonly text: string
  /** The names whose values contain a secret input. */
  readonly secretNames?: readonly string[] | undefined
  /** Since feature level 9. They hold the placeholder of a value that one of these servers has masked. */
  readonly maskedBy?: readonly string[]
  /** Since feature level 11. They hold the `[redacted]` placeholder, whatever its source. */
  readonly hasPlaceholder?: true
  /** Set if the run's values were private: whose they are, or null without authentication. */
  readonly privateTo?: string | null | undefined
}

export type Memory = RememberedValues & {
  /** The log index of its last change. Without a record, it is 0. */
  readonly revision: number
  /** The run that has stored it, and when. */
  readonly run?: string | undefined
  readonly at?: number | undefined
}

export const emptyMemory: Memory = { text: '{}', revision: 0 }

export const lostMemoryText = 'the workflow was deleted with its memory after this run began'

export const keyPrefix = (workflow: string, step?: string): string =>
  step === undefined ? `${workflow}/` : `${workflow}/${step}/`
