/** Fetches client ID metadata documents. Anyone can name the URL, so only public addresses are contacted by default. */
import { InvalidClientError } from '@modelcontextprotocol/sdk/server/auth/errors.js'
import { hostAndPortOf, isLinkLocal, matchesHost, parseIp } from '../../../model/hosts.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { fetchOnce } from '../../../net/http-client/fetch-once.ts'
import { refusedAddressCode } from '../../../net/http-client/proxy-guard.ts'
import type { Clock } from '../../../std/clock.ts'
import { ExpiringMap } from '../../../std/expiring-map.ts'
import { isObject } from '../../../std/is-object.ts'
import { sharedLookup } from '../../../std/os/shared-lookup.ts'
import { guardedLookup } from '../../servers/registry/guarded-lookup.ts'

export type DocumentGuard = {
  /** `registry.allowHosts`. These hosts may also have private addresses. */
  readonly allowHosts: readonly string[]
  /** Only this machine can reach the cluster, as during development. */
  readonly isLocal: boolean
}

/** Registering again would not help, because the client would send the same URL. */
export class UnusableDocumentError extends InvalidClientError {
  /** The host may answer later. */
  isPassing = false
}

export class ClientDocuments {
  readonly #guard: () => DocumentGuard
  readonly #cache: ExpiringMap<string, unknown>
  readonly #fetching = new Map<string, Promise<unknown>>()

  constructor(guard: () => DocumentGuard, clock: Clock) {
    this.#guard = guard
    this.#cache = new ExpiringMap({ clock, max: cachedMax, keptMs: cachedMs })
  }

  async read(url: string): Promise<unknown> {
    const known = this.#cache.get(url) ?? this.#fetching.get(url)
    if (known !== undefined) return known
    if (this.#fetching.size >= fetchingMax)
      throw new OperatingError('overloaded', 'too many client metadata documents are being fetched')
    const fetching = this.#fetch(url).finally(() => this.#fetching.delete(url))
    this.#fetching.set(url, fetching)
    return fetching
  }

  async #fetch(url: string): Promise<unknown> {
    const refuse = (reason: string, isPassing = false): never => {
      const error = new UnusableDocumentError(`the metadata document ${url.slice(0, urlLengthMax)} ${reason}`)
      throw Object.assign(error, { isPassing })
    }
    if (!isWellFormed(url)) refuse('must be an https URL with a path, and without a fragment, a user or dot segments')
    const isRefused = addressTest(url, this.#guard())
    const { name } = hostAndPortOf(url)
    if (parseIp(name) !== null && isRefused(name)) refuse(notPublic)
    const lookup = guardedLookup(sharedLookup, isRefused)
    const response = await fetchOnce(url, { purpose: 'OAuth', timeoutMs, bytesMax, lookup }).catch(
      ({ message }: Error) => {
        if (message.includes(refusedAddressCode)) return refuse(notPublic)
        if (message.includes('EXCEEDED_MAX_SIZE')) return refuse(`has more than ${bytesMax} bytes`)
        return refuse(`is unavailable: ${message}`, true)
      },
    )
    const { status } = response
    if (status !== 200) refuse(`was answered with HTTP status ${status}`, status >= 500 || status === 429)
    const document: unknown = await response.json().catch(() => null)
    if (!isObject(document) || document['client_id'] !== url)
      refuse('is not a JSON object with this URL as its client_id')
    if (!/no-store|no-cache|max-age=0/.test(response.headers.get('cache-control') ?? '')) this.#cache.set(url, document)
    return document
  }
}

/** Returns a test for the addresses to which the URL's host must not resolve. */
export function addressTest(url: string, { allowHosts, isLocal }: DocumentGuard): (address: string) => boolean {
  if (allowHosts.some((pattern) => matchesHost(pattern, hostAndPortOf(url)))) return isLinkLocal
  const ranges = isLocal && allowHosts.length === 0 ? ['unicast', 'loopback'] : ['unicast']
  return (address) => !ranges.includes(parseIp(address)?.range() ?? '')
}

const urlLengthMax = 512
const bytesMax = 16 * 1024
const timeoutMs = 5000
const fetchingMax = 16
const cachedMax = 256
const cachedMs = 300_000
const notPublic = 'is not at a public address; an operator can allow its host in registry.allowHosts'

function isWellFormed(text: string): boolean {
  if (text.length > urlLengthMax || !URL.canParse(text)) return false
  const { origin, pathname, search, protocol } = new URL(text)
  return protocol === 'https:' && pathname !== '/' && text === origin + pathname + search
}
