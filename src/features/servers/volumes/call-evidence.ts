/**
 * Tells from the times of a server's calls whether it has written a file that others could write too. The node knows
 * only the latest calls, so this remembers what earlier searches have seen.
 */
export class CallEvidence {
  readonly #wasInRecentCall: (time: number) => boolean
  /** Times of changes that fell within a call. */
  readonly #inCalls = new Map<number, true>()
  readonly #files = new Map<string, Seen>()

  constructor(wasInRecentCall: (time: number) => boolean) {
    this.#wasInRecentCall = wasInRecentCall
  }

  readonly wasInCall = (time: number): boolean => {
    const wasInCall = this.#inCalls.has(time) || this.#wasInRecentCall(time)
    if (wasInCall) remember(this.#inCalls, time, true)
    return wasInCall
  }

  /**
   * Notes the time of a file's last change, and returns whether somebody else seems to write it: it has changed while
   * the server was idle. The first change does not count, because a server may create its files when it starts. Nor does
   * the last, because its call may still be running.
   */
  readonly hasOtherWriter = (file: string, changedAt: number): boolean => {
    const seen = this.#files.get(file) ?? { changedAt, isFirst: true, hasOtherWriter: false }
    const isSame = seen.changedAt === changedAt
    const hasOtherWriter = seen.hasOtherWriter || (!isSame && !seen.isFirst && !this.wasInCall(seen.changedAt))
    remember(this.#files, file, { changedAt, isFirst: seen.isFirst && isSame, hasOtherWriter })
    return hasOtherWriter
  }
}

type Seen = { readonly changedAt: number; readonly isFirst: boolean; readonly hasOtherWriter: boolean }

const rememberedMax = 256

/** Forgets the entry that was used longest ago. */
function remember<Key, Value>(map: Map<Key, Value>, key: Key, value: Value): void {
  map.delete(key)
  map.set(key, value)
  if (map.size > rememberedMax) map.delete(map.keys().next().value as Key)
}
