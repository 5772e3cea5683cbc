import type { LookupAddress } from 'node:dns'
import { once } from 'node:events'
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { request as httpsRequest } from 'node:https'
import { connect, isIP, type LookupFunction, type Socket } from 'node:net'
import { networkInterfaces } from 'node:os'
import { bareHost, matchesHost, namesLoopback, type HostAndPort } from '../../model/hosts.ts'
import type { Refusal } from '../../model/server/refusal.ts'
import { noProxyOf, proxyFor, proxyVariable, type Environment } from '../../net/http-client/proxy-settings.ts'
import { addressRefusal, hostRefusal, refusalOf, type EgressPolicy } from './egress-rules.ts'
import { proxyAdvice } from '../../net/http-client/proxy-advice.ts'

/**
 * The filter of one sandbox. Every connection that leaves the sandbox gets its route here, however the program asked
 * for it.
 */
export class Egress {
  readonly #options: EgressOptions

  constructor(options: EgressOptions) {
    this.#options = options
  }

  /** Reports and throws `EgressError` if the host is refused or unknown. */
  async route(host: HostAndPort, protocol: Protocol): Promise<Route> {
    const { policy, listeners, onRefused } = this.#options
    const enforce = (reasonUnder: (policy: EgressPolicy) => string | null): void => {
      const reason = reasonUnder(policy)
      if (reason === null) return
      onRefused(`${host.name}:${host.port}`, reason, refusalOf(host, policy, reasonUnder))
      throw new EgressError(`the sandbox refuses ${host.name}:${host.port}: ${reason}`, 403)
    }
    enforce((each) => hostRefusal(host, each))
    const found = await this.#resolve(host.name)
    const addresses = found.map(({ address }) => address)
    enforce((each) =>
      addressRefusal(host, addresses, each, { listeners: listeners(), localAddresses: localAddresses() }),
    )
    const proxy = this.#proxyFor(host, protocol, found.length > 0)
    if (proxy !== null) return { proxy }
    const [first] = found
    if (first === undefined) {
      this.#options.onFailed(`${host.name}:${host.port}`, 'the node cannot resolve the name')
      throw new EgressError(`cannot resolve ${host.name}`, 502)
    }
    // Connecting to the checked addresses defeats DNS rebinding.
    const lookup: LookupFunction = (_name, { all }, done) =>
      process.nextTick(() => (all === true ? done(null, found) : done(null, first.address, first.family)))
    return { proxy: null, lookup }
  }

  /** Opens a byte stream to the host. Reports a failure before it throws, unless `signal` caused it. */
  async connect(host: HostAndPort, route: Route, signal: AbortSignal): Promise<Socket> {
    const target = `${host.name}:${host.port}`
    try {
      if (route.proxy !== null) return await tunnel(new URL(route.proxy), target, signal)
      const address = { host: bareHost(host.name), port: Number(host.port), lookup: route.lookup }
      const socket = connect({ ...address, signal, allowHalfOpen: true, noDelay: true })
      await once(socket, 'connect')
      return socket
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      const cause = `${route.proxy === null ? '' : "through the node's proxy, "}${code ?? message}`
      if (!signal.aborted) this.#options.onFailed(target, cause + this.#adviceFor(target, route))
      throw error
    }
  }

  /** Empty unless the route uses a proxy from the node's variables. A launcher's settings may name another one. */
  #adviceFor(target: string, { proxy }: Route): string {
    const { env } = this.#options
    const urls = [`https://${target}`, `http://${target}`].filter((each) => URL.canParse(each))
    const url = proxy === null ? undefined : urls.find((each) => proxyFor(each, env) === proxy)
    return url === undefined ? '' : proxyAdvice(url, env)
  }

  #proxyFor(host: HostAndPort, protocol: Protocol, isResolved: boolean): string | null {
    const { env, launcher } = this.#options
    // Proxies usually refuse to tunnel other protocols. But in many networks only the proxy can resolve external names.
    if (protocol === 'other' && isResolved) return null
    const isRegistry = launcher.hosts.some((pattern) => matchesHost(pattern, host))
    if (isRegistry) return proxyIn({ ...env, ...launcher.proxy }, host, protocol)
    return proxyIn(env, host, protocol) ?? (isResolved ? null : proxyIn(launcher.proxy, host, protocol))
  }

  #resolve(name: string): Promise<LookupAddress[]> {
    const address = bareHost(name)
    if (isIP(address) !== 0) return Promise.resolve([{ address, family: isIP(address) }])
    return new Promise((resolve) =>
      this.#options.lookup(name, { all: true }, (error, found) =>
        resolve(error === null && Array.isArray(found) ? found : []),
      ),
    )
  }
}

export type EgressOptions = {
  readonly policy: EgressPolicy
  readonly listeners: () => readonly string[]
  readonly lookup: LookupFunction
  /** The node's environment, for its own proxy settings. */
  readonly env: Environment
  /** The launcher's registries, and the proxy variables that its settings on the node amount to. */
  readonly launcher: { readonly hosts: readonly string[]; readonly proxy: Environment }
  readonly onRefused: (host: string, reason: string, refusal: Refusal) => void
  /** An allowed host could not be reached. */
  readonly onFailed: (host: string, cause: string) => void
}

/** Selects among the node's proxies. */
export type Protocol = 'http' | 'https' | 'other'

export type Route = { readonly proxy: string } | { readonly proxy: null; readonly lookup: LookupFunction }

export class EgressError extends Error {
  readonly status: 403 | 502

  constructor(message: string, status: 403 | 502) {
    super(message)
    this.status = status
  }
}

async function tunnel(proxy: URL, target: string, signal: AbortSignal): Promise<Socket> {
  const credentials = Buffer.from(decodeURIComponent(`${proxy.username}:${proxy.password}`)).toString('base64')
  const headers = { host: target, ...(proxy.username !== '' && { 'proxy-authorization': `Basic ${credentials}` }) }
  const send = proxy.protocol === 'https:' ? httpsRequest : httpRequest
  const servername = isIP(bareHost(proxy.hostname)) === 0 ? proxy.hostname : ''
  const origin = `${proxy.protocol}//${proxy.host}`
  const request = send(origin, { method: 'CONNECT', path: target, headers, servername, agent: false, signal })
  const [{ statusCode }, socket, head] = (await once(request.end(), 'connect')) as [IncomingMessage, Socket, Buffer]
  if (statusCode !== 200) {
    socket.destroy()
    throw new Error(`status ${statusCode}`)
  }
  socket.allowHalfOpen = true
  socket.unshift(head)
  return socket
}

function localAddresses(): string[] {
  return Object.values(networkInterfaces()).flatMap((each = []) => each.map(({ address }) => address))
}

function proxyIn(env: Environment, host: HostAndPort, protocol: Protocol): string | null {
  const url = (protocol === 'http' ? '' : proxyVariable(env, 'https_proxy')) || proxyVariable(env, 'http_proxy')
  const bypasses = (entry: string): boolean => {
    const domain = entry.replace(/^\*?\./, '')
    return entry === '*' || matchesHost(domain, host) || matchesHost(`*.${domain}`, host)
  }
  if (url === '' || namesLoopback(host.name) || noProxyOf(env).some(bypasses)) return null
  return url.includes('://') ? url : `http://${url}`
}
