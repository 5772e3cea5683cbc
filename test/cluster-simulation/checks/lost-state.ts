/**
 * The promise about lost state. Every answer names its process. When that name changes for a client that has written,
 * the client must have been told by then, or after a fault once the nodes have reconnected. A lost-state notification
 * may be repeated only around a fault, and the repeats must end with it.
 */
import { describeProcess, type History } from '../history.ts'
import { isRun } from '../options.ts'
import { isExempt, trustsHint } from './exemptions.ts'
import { isLossNotice, isSameClient } from './promises.ts'

/**
 * `served` has the answers of the old process from the client's first write on, and `next` is the first answer of
 * another process. `between` has the calls that could have carried the lost-state notification, and `later` those after
 * them.
 */
type SilentChange = { served: object[]; next; between: object[]; later: object[] }

/** A repeat of a call with an idempotency key gets a stored answer, which says nothing about the present process. */
export const isFreshAnswer = ({ process, tool }): boolean => process !== undefined && tool !== 'repeat'

/** Each workflow run is a new client, which has nothing to lose. */
const lastingClients = ({ calls }: History) =>
  [...new Set(calls.map(({ client }) => client))].filter(({ kind }) => !isRun(kind))

export function silentLosses(history: History): string[] {
  return lastingClients(history)
    .filter(({ state }) => state === 'principal' || state === 'client')
    .flatMap((client) => silentChangesOf(history, client))
    .filter((change) => !isExempt(history, 'silentChange', change))
    .map(
      ({ served: [write], next: { began, client } }) =>
        `at ${began / 1000} s, a ${client.kind} client had lost ${write.word} with ${describeProcess(write.process)}, and was not told`,
    )
}

function silentChangesOf(history: History, client): SilentChange[] {
  const calls = history.calls.filter((call) => isSameClient(call.client, client))
  const found: SilentChange[] = []
  let served = []
  for (const next of calls.filter((call) => call.client === client && isFreshAnswer(call))) {
    const last = served.at(-1)
    if (last !== undefined) {
      const between = calls.filter((call) => call !== last && call.ended > last.began && call.began < next.ended)
      if (between.some(isLossNotice)) served = []
      else if (next.process !== last.process) {
        found.push({ served, next, between, later: calls.filter(({ began }) => began >= next.ended) })
        // The lost-state notification is still owed to the client's next call.
        if (trustsHint(history, next)) continue
        served = []
      }
    }
    if (served.length > 0 || next.tool === 'put') served.push(next)
  }
  return found
}

/** A client is told of lost state only if its process has changed. */
export function falseNotices(history: History): string[] {
  return lastingClients(history).flatMap((client) => {
    const own = history.calls.filter((call) => call.client === client && call.tool !== 'repeat')
    const earlier = []
    return own.flatMap((call, index) => {
      if (!isLossNotice(call) || call.hasLostSession) return []
      const before = own.slice(0, index).findLast((each) => each.process && !trustsHint(history, each))
      // A parallel call may have been served just before the loss, so it does not show that the process was kept.
      const after = own.slice(index).find((each) => each.process && (each === call || each.began >= call.ended))
      if (after === undefined || before?.process !== after.process) return []
      // The client had not read the first lost-state notification when it made this call.
      if (isLossNotice(before) && before.ended > call.began) return []
      const isExcused = isExempt(history, 'falseNotice', { call, before, earlier })
      earlier.push({ call, before })
      if (isExcused) return []
      return `at ${call.began / 1000} s, a ${client.kind} client was told of a loss, but kept ${describeProcess(after.process)}`
    })
  })
}
