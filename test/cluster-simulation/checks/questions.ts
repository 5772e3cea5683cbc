/** A server's questions and log messages reach only their own user, and no confirmation is skipped. */
import type { History } from '../history.ts'
import { leaks } from './promises.ts'

export function misdirectedMessages({ messages }: History): string[] {
  return leaks(messages)
}

export function unaskedClients({ unanswerable }: History): string[] {
  return unanswerable
    .filter(({ canAnswer }) => canAnswer)
    .map(({ mark }) => `a server learned that nobody can answer, during a call of the editor of ${mark}`)
}

/**
 * A call whose question was dismissed has not done its work, so its caller must not take it for a success. The same holds
 * for a step whose question was refused.
 */
export function unreportedDismissals({ calls }: History): string[] {
  return calls
    .filter(({ text }) => text?.startsWith('dismissed'))
    .map(({ client, began }) => `at ${began / 1000} s, a ${client.kind} client succeeded on a dismissed question`)
}
