import type { LookupAddress } from 'node:dns'
import { Agent } from 'node:http'
import { isIP, type LookupFunction, type Server as Listener } from 'node:net'
import { networkInterfaces } from 'node:os'
import { RequestError, Server, type PrepareRequestFunctionOpts, type PrepareRequestFunctionResult } from 'proxy-chain'
import { hostAndPortOf, matchesHost, namesLoopback, type HostAndPort } from '../../../model/hosts.ts'
import { noProxyOf, proxyVariable, type Environment } from '../../../net/http-client/proxy-settings.ts'
import { addressRefusal, hostRefusal, type EgressPolicy } from './egress-rules.ts'

/** The HTTP proxy of one sandbox, which is its only way to the network. */
export class EgressProxy {
  readonly #options: EgressProxyOptions
  readonly #proxy: Server
  /** A shared agent would reuse connections that were checked under other rules. */
  readonly #agent = new Agent()
  readonly #listener: Listener

  /** `listener` is bound in the sandbox's network namespace. */
  constructor(listener: Listener, options: EgressProxyOptions) {
    this.#options = options
    this.#listener = listener
    this.#proxy = new Server({ authRealm: 'Quorate', prepareRequestFunction: (request) => this.#prepare(request) })
    listener.maxConnections = connectionsMax
    listener.on('connection', (socket) => this.#proxy.server.emit('connection', socket))
    // A failed accept affects only that connection.
    listener.on('error', () => undefined)
  }

  close(): void {
    this.#listener.close()
    this.#proxy.closeConnections()
    this.#agent.destroy()
  }

  async #prepare({
    request,
    hostname,
    port,
    isHttp,
  }: PrepareRequestFunctionOpts): Promise<PrepareRequestFunctionResult> {
    const { policy, listeners, onRefused, env } = this.#options
    const target = request.url ?? ''
    const origin = `http://${hostname}:${port}`
    // Node's HTTP client throws on some targets, and proxy-chain does not catch that.
    if (!URL.canParse(origin) || /[^!-~]/.test(target) || (isHttp && hasCredentials(new URL(target))))
      throw new RequestError('invalid request target', 400)
    const host = hostAndPortOf(origin)
    const enforce = (reason: string | null): void => {
      if (reason === null) return
      onRefused(`${host.name}:${host.port}`, reason)
      throw new RequestError(`the sandbox refuses ${host.name}:${host.port}: ${reason}\n`, 403)
    }
    enforce(hostRefusal(host, policy))
    const upstreamProxyUrl = nodeProxyFor(host, isHttp, env)
    const found = await this.#resolve(host.name)
    const addresses = found.map(({ address }) => address)
    enforce(addressRefusal(host, addresses, policy, { listeners: listeners(), localAddresses: localAddresses() }))
    // In many networks only the node's proxy can resolve external names.
    if (upstreamProxyUrl !== null) return { upstreamProxyUrl, httpAgent: this.#agent }
    const [first] = found
    if (first === undefined) throw new RequestError(`cannot resolve ${host.name}\n`, 502)
    // Connecting to the checked addresses defeats DNS rebinding.
    const pinned: LookupFunction = (_name, { all }, done) =>
      process.nextTick(() => (all === true ? done(null, found) : done(null, first.address, first.family)))
    return { dnsLookup: pinned as never, httpAgent: this.#agent }
  }

  #resolve(name: string): Promise<LookupAddress[]> {
    const address = name.replaceAll(/^\[|\]$/g, '')
    if (isIP(address) !== 0) return Promise.resolve([{ address, family: isIP(address) }])
    return new Promise((resolve) =>
      this.#options.lookup(name, { all: true }, (error, found) =>
        resolve(error === null && Array.isArray(found) ? found : []),
      ),
    )
  }
}

export type EgressProxyOptions = {
  readonly policy: EgressPolicy
  readonly listeners: () => readonly string[]
  readonly lookup: LookupFunction
  /** The node's environment, for its own proxy settings. */
  readonly env: Environment
  readonly onRefused: (host: string, reason: string) => void
}

const connectionsMax = 256

// proxy-chain recognizes its errors by the name of this class, which the bundler changes.
Object.defineProperty(RequestError, 'name', { value: 'RequestError' })

function hasCredentials({ username, password }: URL): boolean {
  return username !== '' || password !== ''
}

function localAddresses(): string[] {
  return Object.values(networkInterfaces()).flatMap((each = []) => each.map(({ address }) => address))
}

function nodeProxyFor(host: HostAndPort, isHttp: boolean, env: Environment): string | null {
  const url = (isHttp ? '' : proxyVariable(env, 'https_proxy')) || proxyVariable(env, 'http_proxy')
  const bypasses = (entry: string): boolean => {
    const domain = entry.replace(/^\*?\./, '')
    return entry === '*' || matchesHost(domain, host) || matchesHost(`*.${domain}`, host)
  }
  if (url === '' || namesLoopback(host.name) || noProxyOf(env).some(bypasses)) return null
  return url.includes('://') ? url : `http://${url}`
}
