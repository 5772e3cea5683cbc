/**
 * Some servers list a tool only to a client that can answer its questions. The cluster's catalog lacks such tools if it
 * comes from a process that serves other callers too. So with `questions: true`, the first list request of a client
 * that can answer starts a process with that client's abilities. Its lists are kept for all such clients, until the
 * server's shared listings change.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { Call } from '../../calls/call.ts'
import { ignoreRefusal } from '../../calls/ignore-refusal.ts'
import { notificationText } from '../../protocol/json-rpc.ts'
import { listingOwner, type Owner } from '../server/owners.ts'
import type { ServerUpstreams } from '../server/server-upstreams.ts'
import { allLists, changeOf, ownListWaitMs, type ListKind } from './listings.ts'

/** A list is missing or null if it equals the shared one. */
type Lists = Partial<Record<ListKind, JsonText | null>>
type Kept = { readonly lists: Promise<Lists>; until: number }

export class AnsweringListings {
  readonly #host: ServerUpstreams
  /** By the key of the process that has listed them. */
  readonly #kept = new Map<string, Kept>()

  constructor(host: ServerUpstreams) {
    this.#host = host
  }

  /** The list for a client that has no running process, or null if the shared list is right for it. */
  async list(call: Call, kind: ListKind): Promise<JsonText | null> {
    const { clients, clock, version, links, notifySession } = this.#host.options
    const askedAt = clock.monotonic()
    const session = call.origin?.session
    // The session may have begun on another node a moment ago.
    if (session !== undefined && clients.find(session) === undefined) await ignoreRefusal(clients.seek(session))
    const client = call.client ?? (session && clients.find(session))
    const abilities = client && clients.answerAbilitiesOf(client)
    if (!abilities || links.era === 'modern') return null
    const owner = listingOwner(abilities, version)
    const list = (await this.#listsOf(owner))[kind] ?? null
    // The node that asked may have stopped waiting, and given its client the shared list.
    const mayBeLate = clock.monotonic() - askedAt > ownListWaitMs / 2
    if (list !== null && mayBeLate && session !== undefined) notifySession(session, notificationText(changeOf(kind)))
    return list
  }

  outdate(): void {
    this.#kept.clear()
  }

  #listsOf(owner: Owner): Promise<Lists> {
    const { clock, limits } = this.#host.options
    const known = this.#kept.get(owner.key)
    if (known !== undefined && clock.monotonic() < known.until) return known.lists
    const retryLater = (): Lists => {
      kept.until = clock.monotonic() + limits.listPollMs
      return {}
    }
    const kept: Kept = { lists: this.#fetch(owner).then((lists) => lists ?? retryLater(), retryLater), until: Infinity }
    this.#kept.set(owner.key, kept)
    return kept.lists
  }

  /** Null if the process does not start. A list is no reason to evict another process. */
  async #fetch(owner: Owner): Promise<Lists | null> {
    const host = this.#host
    const process = host.options.table.use(host, owner, false, 'free')
    if (process instanceof OperatingError) return null
    const fetchAll = async (): Promise<Lists | null> => {
      await process.loop.open()
      const { connection } = process.loop
      if (connection === null) return null
      const entries = allLists.map(async (kind) => [kind, await host.lists.differing(connection, kind)] as const)
      return Object.fromEntries(await Promise.all(entries))
    }
    // No call will use it, and it may hold a lock that the client's own process needs.
    return process.during(fetchAll, () => void process.remove())
  }
}
