/** Calls with the same idempotency key get the same answer. `wrongEffects` sees to it that they run once. */
import type { Stage } from '../stage.ts'
import { moves } from '../troubles.ts'

export function wrongRepeats({ calls, storedAt, troubles }: Stage): string[] {
  return calls.flatMap(({ first, client, text, error, ended }) => {
    if (first === undefined) return []
    const what = `at ${ended / 1000} s, the repeat of a keyed ${client.server}__${first.tool} by a ${client.kind} client`
    if (error === undefined && first.word !== undefined && !storedAt.has(first.word)) return `${what} had no effect`
    if (first.error !== undefined) return []
    if (error === undefined) return text === first.text ? [] : `${what} got "${String(text)}" after "${first.text}"`
    const mayFail =
      !troubles.wasCalm(first.began, ended) ||
      troubles.between(first.began, ended, [...moves, 'policy']) ||
      client.person.revokedAt <= ended
    return mayFail ? [] : `${what} failed with ${error.code} (${error.message})`
  })
}
