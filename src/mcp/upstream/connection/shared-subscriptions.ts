import type { SessionId } from '../../../model/ids.ts'

/**
 * The resource subscriptions of the sessions that share a connection. The connection holds one subscription per URI for
 * as long as any session needs it.
 */
export class SharedSubscriptions {
  readonly #max: number
  readonly #byUri = new Map<string, Set<SessionId>>()
  readonly #bySession = new Map<SessionId, Set<string>>()
  #count = 0

  /** `max` limits the total number of (session, URI) pairs. */
  constructor(max: number) {
    this.#max = max
  }

  has(session: SessionId, uri: string): boolean {
    return this.#byUri.get(uri)?.has(session) ?? false
  }

  /** Returns false if the limit is reached. */
  add(session: SessionId, uri: string): boolean {
    if (this.has(session, uri)) return true
    if (this.#count >= this.#max) return false
    this.#byUri.set(uri, (this.#byUri.get(uri) ?? new Set()).add(session))
    this.#bySession.set(session, (this.#bySession.get(session) ?? new Set()).add(uri))
    this.#count += 1
    return true
  }

  remove(session: SessionId, uri: string): void {
    if (!this.has(session, uri)) return
    drop(this.#byUri, uri, session)
    drop(this.#bySession, session, uri)
    this.#count -= 1
  }

  /** Removes all of a session's subscriptions. Returns the URIs that are left without subscribers. */
  removeSession(session: SessionId): readonly string[] {
    const uris = [...(this.#bySession.get(session) ?? [])]
    for (const uri of uris) this.remove(session, uri)
    return uris.filter((uri) => !this.isWanted(uri))
  }

  isWanted(uri: string): boolean {
    return this.#byUri.has(uri)
  }

  uris(): readonly string[] {
    return [...this.#byUri.keys()]
  }

  /** The subscribers to notify of an update. The URI may name a sub-resource of the subscribed one. */
  subscribersOf(uri: string): readonly Subscriber[] {
    const subscribers: Subscriber[] = []
    const add = (subscribed: string): void => {
      for (const session of this.#byUri.get(subscribed) ?? []) subscribers.push({ session, uri: subscribed })
    }
    add(uri)
    if (uri.length > partLengthMax) return subscribers
    let depth = 0
    for (let end = uri.length - 1; end > 0 && depth < depthMax; end -= 1) {
      if (!separators.has(uri[end] ?? '')) continue
      depth += 1
      add(uri.slice(0, end))
      add(uri.slice(0, end + 1))
    }
    return subscribers
  }
}

export type Subscriber = { readonly session: SessionId; readonly uri: string }

/** Limits on the search for parent URIs, because each level costs time proportional to the URI's length. */
const partLengthMax = 16 * 1024
const depthMax = 64

/** Characters that can separate a parent URI from a sub-resource. */
const separators = new Set(['/', '?', '#'])

function drop<Key, Value>(map: Map<Key, Set<Value>>, key: Key, value: Value): void {
  const values = map.get(key)
  if (values?.delete(value) === true && values.size === 0) map.delete(key)
}
