import type { Socket } from 'node:dgram'
import { Resolver } from 'node:dns/promises'
import { decode, encode, RECURSION_AVAILABLE, RECURSION_DESIRED, type Answer, type Question } from 'dns-packet'

/**
 * Answers the DNS queries of one sandbox. An allowed name gets a loopback address on which the node listens. A refused
 * name does not exist, and no query for it leaves the node.
 */
export class NameServer {
  readonly #options: NameServerOptions
  #resolver: Resolver | null = null
  #lookups = 0

  constructor(options: NameServerOptions) {
    this.#options = options
  }

  serve(socket: Socket): void {
    socket.on('error', () => undefined)
    socket.on('message', (query, { address, port }) => {
      // A malformed query gets no answer, and the socket may have closed meanwhile.
      this.respond(query)
        .then((response) => socket.send(response, port, address))
        .catch(() => undefined)
    })
  }

  /** Rejects if the query is malformed. */
  async respond(query: Buffer): Promise<Buffer> {
    if (query.length > queryBytesMax) throw new Error('the query is too long')
    const { id, type, questions: [question] = [] } = decode(query)
    if (type !== 'query' || question === undefined) throw new Error('not a query')
    const result = await this.#answer(question)
    const flags = RECURSION_DESIRED | RECURSION_AVAILABLE | (typeof result === 'number' ? result : 0)
    const answers = typeof result === 'number' ? [] : result
    return encode({ type: 'response', id, flags, questions: [question], answers })
  }

  close(): void {
    this.#resolver?.cancel()
  }

  /** The records, or a response code. */
  async #answer({ name, type }: Question): Promise<Answer[] | number> {
    const { refusal, onRefused, addressOf } = this.#options
    const isRelayed = type === 'SRV' || type === 'TXT' || type === 'MX'
    const host = name.toLowerCase().replace(type === 'SRV' ? /^_[a-z-]{1,15}\._(?:tcp|udp)\./ : /^$/, '')
    if (!/^(?:[\w-]+\.)*[\w-]*[a-z_-][\w-]*$/.test(host) || host.endsWith('.arpa')) return noSuchName
    const reason = refusal(host)
    if (reason !== null) {
      // Resolvers ask for both families at once.
      if (type === 'A' || isRelayed) onRefused(host, reason)
      return noSuchName
    }
    if (type === 'A') return [{ name, type, ttl, data: addressOf(host) }]
    return isRelayed ? this.#relay(name, type) : []
  }

  /**
   * Drivers find their hosts through such records, as for `mongodb+srv://`. The hosts in them are filtered like any
   * other.
   */
  async #relay(name: string, type: 'SRV' | 'TXT' | 'MX'): Promise<Answer[] | number> {
    if (this.#lookups === lookupsMax) return serverFailure
    const resolver = (this.#resolver ??= new Resolver({ timeout: lookupTimeoutMs, tries: 2 }))
    this.#lookups += 1
    try {
      if (type === 'TXT') return (await resolver.resolveTxt(name)).map((data) => ({ name, type, ttl, data }))
      if (type === 'SRV')
        return (await resolver.resolveSrv(name)).map(({ name: target, port, priority, weight }) => {
          return { name, type, ttl, data: { target, port, priority, weight } }
        })
      return (await resolver.resolveMx(name)).map(({ exchange, priority }) => {
        return { name, type, ttl, data: { exchange, preference: priority } }
      })
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      return code === 'ENODATA' ? [] : code === 'ENOTFOUND' ? noSuchName : serverFailure
    } finally {
      this.#lookups -= 1
    }
  }
}

export type NameServerOptions = {
  /** Why no port of the host is allowed, or null. */
  readonly refusal: (name: string) => string | null
  readonly onRefused: (name: string, reason: string) => void
  readonly addressOf: (name: string) => string
}

const serverFailure = 2
const noSuchName = 3
const ttl = 60
const queryBytesMax = 512
const lookupsMax = 16
const lookupTimeoutMs = 2000
