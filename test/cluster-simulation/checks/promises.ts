/**
 * The safety checks of effects, lost writes and leaks. A call has the `person` and `client` that
 * made it, its `tool` and `word`, its `text` or `error`, and the times at which it `began` and `ended`.
 */

/** The caller got no answer, or was told that the outcome is open. Any other error says that the call had no effect. */
const openCodes = new Set(['outcome-unknown', 'approval-pending', 'connection-lost', 'abandoned'])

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

/** The client got no answer, although a node may have sent one. */
export const isUnanswered = ({ error }): boolean => error?.code === 'abandoned' || error?.code === 'connection-lost'

/** Each client of a principal's process is told, but the cluster cannot tell clients with the same `name` apart. */
export function isSameClient(a, b): boolean {
  const hasSameProcess = a.state === 'principal' && a.person === b.person && a.server === b.server
  return a === b || (hasSameProcess && a.name === b.name)
}

/**
 * A read has every earlier write to its box that is durable. It also has the client's own writes to memory, unless the
 * client was told in between. Where answers name different processes, `lost-state.ts` checks the change instead.
 */
export function lostWrites(calls): string[] {
  // Each workflow run is a new client, so only a durable write is its own.
  const isPromised = ({ kind, state }) =>
    state === 'durable' || (state !== 'shared' && kind !== 'workflow' && kind !== 'one-off')
  const reads = calls.filter(({ tool, error, client }) => tool === 'get' && !error && isPromised(client))
  const writes = calls.filter(({ tool, error }) => tool === 'put' && !error)
  const notices = calls.filter((call) => isLossNotice(call) || isUnanswered(call))
  return reads.flatMap((read) => {
    const { client, box } = read
    const words = new Set(read.text.split(' '))
    const sharesBox = (write): boolean =>
      box !== undefined &&
      write.box === box &&
      write.client.person === client.person &&
      write.client.server === client.server
    const isToldAfter = (write): boolean =>
      notices.some(
        (call) =>
          call !== write &&
          (read.process === undefined || isLossNotice(call)) &&
          isSameClient(call.client, client) &&
          call.ended > write.began &&
          call.began < read.ended,
      )
    const isDue = (write): boolean =>
      client.state === 'durable'
        ? write.client === client || sharesBox(write)
        : write.client === client && write.process === read.process && !isToldAfter(write)
    const lost = writes.find((write) => write.ended < read.began && !words.has(write.word) && isDue(write))
    return lost ? `a ${client.kind} client with ${client.state} state lost ${lost.word} and was not told` : []
  })
}

/** Nothing that is marked with one person's name reaches another. */
export function leaks(sights: { mark: string; text: string }[]): string[] {
  return sights.flatMap(({ mark, text }) => {
    const foreign = text.match(/~[a-z]+\d*~/g)?.find((found) => found !== mark)
    return foreign === undefined ? [] : [`${mark} saw ${foreign} in ${text.slice(0, 300)}`]
  })
}
