import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { overlaidCatalog, type Catalog, type OwnOffer } from '../../../../mcp/routing/catalog.ts'
import { instanceOf, markedOffer } from '../../../../mcp/routing/personal-servers.ts'
import type { Accounts } from '../../../../mcp/upstream/server/accounts.ts'
import type { ServerName } from '../../../../model/ids.ts'
import type { Offer } from '../../../../model/server/offer.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { Sealer } from '../../../../state/sealer.ts'
import type { Log } from '../../../../std/log/log.ts'
import type { CatalogSource } from '../../../servers/registry/catalog-source.ts'
import type { PersonalCredentials } from './personal-credentials.ts'
import type { OwnListings } from '../../../clients/listings/own-listings.ts'

/**
 * A server that is called with each user's own credentials may list other tools, prompts and resources for each. This
 * class stores these listings by account. They are replicated, so that every node can answer a list request itself, and
 * encrypted, because resource names are the user's data. Only that account's catalog ever shows them.
 */
export class PersonalListings {
  readonly #ports: PersonalListingPorts
  /** For each cluster catalog, the catalogs of accounts by what they list, least recently used first. */
  readonly #catalogs = new WeakMap<Catalog, Map<string, Catalog>>()
  /** Opened listings by digest, least recently used first. */
  readonly #offers = new Map<string, Offer | undefined>()
  /** The write in progress, by account and server. */
  readonly #writes = new Map<string, Promise<void>>()
  /** The accounts of an HTTP API have one offer, which is compressed once. */
  readonly #compressed = new WeakMap<Offer, string>()
  #ownLists: OwnListings['of'] = () => undefined
  #built: (catalog: Catalog) => void = () => undefined

  constructor(ports: PersonalListingPorts) {
    this.#ports = ports
    ports.personal.state.watch(({ keys }) => keys.listings.forEach((digest) => this.#forgetIfDeleted(digest)))
  }

  /** Adds what the connections of single clients list. */
  include(own: Pick<OwnListings, 'of'>): void {
    this.#ownLists = (context) => own.of(context)
  }

  /** Calls the listener with each new catalog of a caller. */
  onBuilt(listener: (catalog: Catalog) => void): void {
    this.#built = listener
  }

  /** The cluster's catalog with the caller's own listings. It is the same object until either changes. */
  catalogOf(context: RequestContext | undefined): Catalog {
    const { personal, catalog } = this.#ports
    const { offers } = personal.state.tables
    const whole = catalog.current()
    const account = offers.size === 0 ? null : personal.owners.accountOf(context?.principal)
    const own = account === null ? [] : offers.entries({ prefix: `${account}/` })
    const lists = this.#ownLists(context)
    if (own.length === 0 && !lists?.size) return whole
    const digests = new Map(own.map(([key, { digest }]) => [key.slice(key.indexOf('/') + 1), digest]))
    const known = this.#catalogs.get(whole) ?? new Map<string, Catalog>()
    this.#catalogs.set(whole, known)
    const ownDigests = Array.from(lists ?? [], ([server, { digest }]) => `${server} ${digest}`)
    return recent(known, [...digests.values(), ...ownDigests].join(), () => this.#overlay(whole, digests, lists))
  }

  /** The listener gets a test for the callers whose listings have changed. Returns a function that unsubscribes. */
  onChanged(listener: (concerns: (context: RequestContext) => boolean) => void): () => void {
    const { state, owners } = this.#ports.personal
    return state.watch(({ keys }) => {
      const accounts = new Set(Array.from(keys.offers, (key) => key.slice(0, key.indexOf('/'))))
      if (accounts.size > 0) listener(({ principal }) => accounts.has(owners.accountOf(principal) ?? ''))
    })
  }

  /** Writes of one account and server take turns, so that the newest listings win. */
  publish(account: string, listed: Listed): Promise<void> {
    const key = `${account}/${listed.server}`
    const write = (this.#writes.get(key) ?? Promise.resolve())
      .then(() => this.#write(account, listed))
      .catch((error: unknown) => this.#ports.log.warn('personal-listings-not-stored', { server: listed.server, error }))
      .finally(() => {
        if (this.#writes.get(key) === write) this.#writes.delete(key)
      })
    this.#writes.set(key, write)
    return write
  }

  async #write(account: string, { server, instance, offer }: Listed): Promise<void> {
    const { personal, sealer, runningInstances } = this.#ports
    const text = JSON.stringify(offer)
    await sealer.prepare()
    const digest = sealer.sign(text, `listings/${server}`)
    const stored = personal.state.tables.offers.get(`${account}/${server}`)
    if (stored?.digest === digest && [instance, ...runningInstances(server)].includes(stored.instance)) return
    const compressed = this.#compressed.get(offer) ?? deflateRawSync(text).toString('base64')
    this.#compressed.set(offer, compressed)
    const sealed = await sealer.seal(compressed, `listings/${digest}`)
    if ((await personal.state.propose('publish', { account, name: server, digest, instance, sealed })) === 'full')
      throw new OperatingError('too-large', 'the stored listings of personal servers have reached their limit')
  }

  #forgetIfDeleted(digest: string): void {
    if (this.#ports.personal.state.tables.listings.has(digest) || !this.#offers.delete(digest)) return
    const known = this.#catalogs.get(this.#ports.catalog.current())
    for (const signature of known?.keys() ?? []) if (signature.includes(digest)) known?.delete(signature)
  }

  #overlay(whole: Catalog, digests: ReadonlyMap<string, string>, lists: ReturnType<OwnListings['of']>): Catalog {
    const ownOffer =
      (server: ServerName): OwnOffer =>
      (published) => {
        // The server may have stopped being personal.
        const digest = instanceOf(published?.initialize) === undefined ? undefined : digests.get(server)
        const offer = (digest && recent(this.#offers, digest, () => this.#open(digest))) || published
        const parts = lists?.get(server)?.parts
        return offer === null || parts === undefined ? offer : { ...offer, ...parts }
      }
    const servers = [...digests.keys(), ...(lists?.keys() ?? [])] as ServerName[]
    const own = overlaidCatalog(whole, new Map(servers.map((server) => [server, ownOffer(server)])))
    this.#built(own)
    return own
  }

  /** Undefined after a restore with `--discard-secrets`. */
  #open(digest: string): Offer | undefined {
    const { personal, sealer } = this.#ports
    const { sealed = '' } = personal.state.tables.listings.get(digest) ?? {}
    try {
      const text = inflateRawSync(Buffer.from(sealer.open(sealed, `listings/${digest}`), 'base64')).toString()
      return markedOffer(JSON.parse(text) as Offer, '')
    } catch (error) {
      if (error instanceof OperatingError) return undefined
      throw error
    }
  }
}

export type PersonalListingPorts = {
  readonly personal: Pick<PersonalCredentials, 'state' | 'owners'>
  readonly catalog: Pick<CatalogSource, 'current'>
  /** The starts of the server that are ready now. */
  readonly runningInstances: (server: string) => readonly string[]
  readonly sealer: Pick<Sealer, 'seal' | 'open' | 'sign' | 'prepare'>
  readonly log: Log
}

type Listed = Parameters<Required<Accounts>['publish']>[1]

/** The value under the key, which is made if it is missing. Beyond `recentMax`, the least recently used one goes. */
function recent<Value>(known: Map<string, Value>, key: string, make: () => Value): Value {
  const value = known.get(key) ?? make()
  known.delete(key)
  const [oldest] = known.keys()
  if (oldest !== undefined && known.size >= recentMax) known.delete(oldest)
  known.set(key, value)
  return value
}

const recentMax = 1024
