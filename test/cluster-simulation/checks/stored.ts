/** What the cluster stores: values, settings, runs and the answers of calls with an idempotency key. */
import type { History } from '../history.ts'
import { isExempt } from './exemptions.ts'

/** A read finds every write that was acknowledged or read before it began, and none that was refused. */
export function wrongReads({ writes, reads }: History): string[] {
  const firstReadAt = new Map<string, number>()
  for (const { store, found, ended } of reads.toSorted((a, b) => b.ended - a.ended))
    for (const name of found) firstReadAt.set(`${store} ${name}`, ended)
  return reads.flatMap(({ store, only, found, via, began }) => {
    const names = new Set(found)
    const what = `at ${began / 1000} s, a read of ${store} through ${via}`
    return writes
      .filter((write) => write.store === store && write.name === (only ?? write.name))
      .flatMap(({ name, outcome, ended }) => {
        const isDue = (outcome === 'acknowledged' && ended < began) || firstReadAt.get(`${store} ${name}`) < began
        if (isDue && !names.has(name)) return `${what} lacks ${name}`
        return outcome === 'refused' && names.has(name) ? `${what} has ${name}, which was refused` : []
      })
  })
}

export function writesAppliedTwice({ writes }: History): string[] {
  return writes
    .filter(({ revisions }) => new Set(revisions).size > 1)
    .map(({ name, revisions }) => `the keyed write of ${name} has the revisions ${revisions.join(' and ')}`)
}

/** Calls with the same idempotency key get the same answer. `wrongEffects` checks that they run once. */
export function wrongRepeats(history: History): string[] {
  const { calls, storedAt } = history
  return calls.flatMap((call) => {
    const { first, client, text, error, ended } = call
    if (first === undefined) return []
    const what = `at ${ended / 1000} s, the repeat of a keyed ${client.server}__${first.tool} by a ${client.kind} client`
    if (error !== undefined) {
      if (first.error !== undefined || isExempt(history, 'refusedCall', call)) return []
      return isExempt(history, 'failedRepeat', call) ? [] : `${what} got ${JSON.stringify(error)} after an answer`
    }
    if (first.word !== undefined && !storedAt.has(first.word)) return `${what} had no effect`
    if (first.error !== undefined || text === first.text) return []
    return `${what} got "${String(text)}" after "${first.text}"`
  })
}
