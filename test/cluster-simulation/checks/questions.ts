/** A server's questions and log messages reach only their own user, and no confirmation is skipped. */
import { describeProcess, type History } from '../history.ts'
import { usesAnsweringProcess } from '../options.ts'
import { leaks } from './promises.ts'

export function misdirectedMessages({ messages }: History): string[] {
  return leaks(messages)
}

/** A client that can answer never falls back to a process that was told otherwise. */
export function unaskedClients(history: History): string[] {
  return history.calls
    .filter(
      ({ client, process }) =>
        process?.mayAsk === false && usesAnsweringProcess(history.server(client.server), client.kind),
    )
    .map(({ client, process }) => `${describeProcess(process)} served ${client.person.mark}, and could not ask`)
}
