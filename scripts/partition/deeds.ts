/**
 * Groups a history of requests into logical operations ("deeds"). All attempts of one put or call form one. Reads are
 * never retried, so each is its own.
 */
import type { History, Operation } from './types.ts'

export type Deed = Pick<Operation, 'client' | 'kind' | 'key' | 'value' | 'expects' | 'outcome' | 'why'> & {
  /** In the order in which they were made. */
  readonly attempts: readonly Operation[]
  readonly calledUs: number
  /** When the first attempt was answered `ok`; null when none was. */
  readonly okUs: number | null
  /** From the first `ok` response. */
  readonly revision: number | null
}

export function deedsOf(history: History): Deed[] {
  let reads = 0
  const attempts = groupBy(history, ({ kind, key, value }) => {
    if (kind === 'call') return `call ${key}`
    return kind === 'kv-put' ? `put ${key} ${value}` : `read ${(reads += 1)}`
  })
  return [...attempts.values()].map((all) => deedOf(all.toSorted((a, b) => a.attempt - b.attempt)))
}

export function groupBy<T>(all: readonly T[], nameOf: (one: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>()
  for (const one of all) {
    const name = nameOf(one)
    const group = groups.get(name)
    if (group === undefined) groups.set(name, [one])
    else group.push(one)
  }
  return groups
}

function deedOf(attempts: readonly Operation[]): Deed {
  const [first] = attempts
  if (first === undefined) throw new Error('a deed has an attempt')
  const done = attempts.find(({ outcome }) => outcome === 'ok')
  // An attempt with an unknown outcome may take effect after any refused one.
  const last = done ?? attempts.find(({ outcome }) => outcome === 'unknown') ?? attempts.at(-1) ?? first
  const { client, kind, key, expects, calledUs } = first
  const { value, outcome, why } = last
  const okUs = done?.answeredUs ?? null
  return {
    client,
    kind,
    key,
    value,
    expects,
    outcome,
    why,
    attempts,
    calledUs,
    okUs,
    revision: done?.revision ?? null,
  }
}

/** Compare-and-set found another revision: the cluster works, and the write was not done. */
export function isMismatch({ outcome, why }: Pick<Operation, 'outcome' | 'why'>): boolean {
  return outcome === 'refused' && why !== null && why.startsWith('412')
}
