import { deflateRawSync, inflateRawSync } from 'node:zlib'
import type { Catalog } from '../../../../mcp/routing/catalog.ts'
import { instanceOf, markedOffer } from '../../../../mcp/routing/personal-servers.ts'
import type { Accounts } from '../../../../mcp/upstream/server/accounts.ts'
import type { Offer } from '../../../../model/offer.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/principal.ts'
import type { Replica } from '../../../../model/replica.ts'
import type { Sealer } from '../../../../state/sealer.ts'
import type { Log } from '../../../../std/log/log.ts'
import type { OwnListings } from '../../identity/own-listings.ts'
import type { CatalogSource } from '../../../servers/registry/catalog-source.ts'
import type { PersonalCredentials } from './personal-credentials.ts'

/**
 * What each account's connections have listed. It is replicated, so that every node answers a list from its own state, and
 * sealed, because resource names are the user's data. Only that account's catalog ever shows it.
 */
export class PersonalListings {
  readonly #ports: PersonalListingPorts
  /** For each cluster catalog, the catalogs of accounts by what they list, least recently used first. */
  readonly #catalogs = new WeakMap<Catalog, Map<string, Catalog>>()
  /** The write in progress, by account and server. */
  readonly #writes = new Map<string, Promise<void>>()
  #ownLists: OwnListings['of'] = () => undefined

  constructor(ports: PersonalListingPorts) {
    this.#ports = ports
    ports.personal.state.watch(({ keys }) => keys.offers.size > 0 && ports.catalog.changed())
  }

  /** Adds what the connections of single clients list. */
  include(own: Pick<OwnListings, 'of'>): void {
    this.#ownLists = (context) => own.of(context)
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
    const ownDigests = Array.from(lists ?? [], ([server, { digest }]) => `${server} ${digest}`)
    const signature = [...digests.values(), ...ownDigests].join()
    const built = known.get(signature) ?? this.#build(digests, lists)
    known.delete(signature)
    const [oldest] = known.keys()
    if (oldest !== undefined && known.size >= catalogsMax) known.delete(oldest)
    this.#catalogs.set(whole, known.set(signature, built))
    return built
  }

  /** Writes of one account and server take turns, so that the newest listings win. */
  publish(account: string, listed: Listed): Promise<void> {
    const key = `${account}/${listed.server}`
    const write = (this.#writes.get(key) ?? Promise.resolve())
      .then(() => this.#write(account, listed))
      .catch((error: unknown) => this.#ports.log.warn('personal-listings-not-stored', { server: listed.server, error }))
      .finally(() => this.#writes.get(key) === write && this.#writes.delete(key))
    this.#writes.set(key, write)
    return write
  }

  async #write(account: string, { server, instance, offer }: Listed): Promise<void> {
    const { personal, sealer, runningInstances } = this.#ports
    const text = JSON.stringify(offer)
    await sealer.prepare()
    const digest = sealer.sign(text, `listings/${server}`)
    const stored = personal.state.tables.offers.get(`${account}/${server}`)
    if (stored?.digest === digest && runningInstances(server).includes(stored.instance)) return
    const sealed = await sealer.seal(deflateRawSync(text).toString('base64'), `listings/${digest}`)
    if ((await personal.state.propose('publish', { account, name: server, digest, instance, sealed })) === 'full')
      throw new OperatingError('too-large', 'the stored listings of personal servers have reached their limit')
  }

  #build(digests: ReadonlyMap<string, string>, lists: ReturnType<OwnListings['of']>): Catalog {
    const offers = new Map([...digests].map(([server, digest]) => [server, this.#open(digest)]))
    return this.#ports.catalog.withReplicas((replica): Replica => {
      // The server may have stopped being personal.
      const isPersonal = instanceOf(replica.offer?.initialize) !== undefined
      const offer = (isPersonal ? offers.get(replica.server) : undefined) ?? replica.offer
      const parts = lists?.get(replica.server)?.parts
      if (offer === null || (offer === replica.offer && parts === undefined)) return replica
      return { ...replica, offer: { ...offer, ...parts } }
    })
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
  readonly catalog: Pick<CatalogSource, 'current' | 'withReplicas' | 'changed'>
  /** The starts of the server that are ready now. */
  readonly runningInstances: (server: string) => readonly string[]
  readonly sealer: Pick<Sealer, 'seal' | 'open' | 'sign' | 'prepare'>
  readonly log: Log
}

type Listed = Parameters<Required<Accounts>['publish']>[1]

const catalogsMax = 256
