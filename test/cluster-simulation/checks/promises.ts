/**
 * Three of the four promises, as functions of what the callers saw. A call has the `person` and `client` that made it, its
 * `tool` and `word`, its `text` or `error`, and the times at which it `began` and `ended`.
 */

/** The caller has not been told that the call had no effect. */
const openCodes = new Set([
  'outcome-unknown',
  'approval-pending',
  'connection-lost',
  'abandoned',
  'internal',
  'tool-error',
])

export const isOpen = ({ error }): boolean => openCodes.has(error?.code)

export const isLossNotice = ({ error, isNotice }) =>
  isNotice === true || /lost (?:\S+ ){1,3}state/.test(error?.message ?? '')

/** An acknowledged effect happened once, and a refused one never. */
export function wrongEffects(calls, effects: string[]): string[] {
  const counts = new Map<string, number>()
  for (const effect of effects) counts.set(effect, (counts.get(effect) ?? 0) + 1)
  return calls
    .filter(({ tool }) => tool === 'put')
    .flatMap(({ word, error }) => {
      const count = counts.get(word) ?? 0
      const allowed = error === undefined ? [1] : openCodes.has(error.code) ? [0, 1] : [0]
      return allowed.includes(count)
        ? []
        : [`${word} happened ${count} times, and its caller got ${JSON.stringify(error ?? 'a result')}`]
    })
}

/** A client reads its own writes, or is told that they are gone. */
export function lostWrites(calls, isExcused = (_write, _read) => false): string[] {
  // Each workflow run is a new client, so only a durable write is its own.
  const isPromised = ({ kind, state }) =>
    state === 'durable' || (state !== 'shared' && kind !== 'workflow' && kind !== 'one-off')
  const reads = calls.filter(({ tool, error, client }) => tool === 'get' && !error && isPromised(client))
  const byPerson = new Map()
  for (const call of calls) byPerson.set(call.client.person, [...(byPerson.get(call.client.person) ?? []), call])
  return reads.flatMap((read) => {
    const { client, text, began } = read
    const [own, words] = [byPerson.get(client.person), new Set(text.split(' '))]
    // Each client of a principal's process is told, but clients with the same `name` count as one. The notice is one call's
    // answer, so a client that got no answer to a call may have missed it.
    const notices = own.filter(
      (call) =>
        (isLossNotice(call) || ['abandoned', 'approval-pending', 'connection-lost'].includes(call.error?.code)) &&
        client.state !== 'durable' &&
        (call.client === client || (client.state === 'principal' && call.client.name === client.name)),
    )
    return own
      .filter((call) => call.client === client && call.tool === 'put' && !call.error && call.ended < began)
      .filter((write) => !words.has(write.word) && !notices.some(({ ended }) => ended > write.began))
      .filter((write) => !isExcused(write, read))
      .slice(0, 1)
      .map(({ word }) => `a ${client.kind} client with ${client.state} state lost ${word} and was not told`)
  })
}

/** Nothing that is marked with one person's name reaches another. */
export function leaks(sights: { mark: string; text: string }[]): string[] {
  return sights.flatMap(({ mark, text }) => {
    const foreign = text.match(/~[a-z]+\d*~/g)?.find((found) => found !== mark)
    return foreign === undefined ? [] : [`${mark} saw ${foreign} in ${text.slice(0, 300)}`]
  })
}
