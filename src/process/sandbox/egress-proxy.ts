import { Agent, type IncomingMessage } from 'node:http'
import { Agent as SecureAgent } from 'node:https'
import { isIP, type Socket } from 'node:net'
import { connect as connectSecurely } from 'node:tls'
import { RequestError, Server, type PrepareRequestFunctionOpts, type PrepareRequestFunctionResult } from 'proxy-chain'
import { bareHost, hostAndPortOf, type HostAndPort } from '../../model/hosts.ts'
import { asNewTlsSocket } from '../../std/new-tls-socket.ts'
import { EgressError, type Egress, type Route } from './egress.ts'

/** The HTTP proxy of one sandbox, for programs that follow `HTTP_PROXY`. It reaches any port of an allowed host. */
export class EgressProxy {
  readonly #options: EgressProxyOptions
  readonly #proxy: Server
  /** A shared agent would reuse connections that were checked under other rules. */
  readonly #agent = new Agent()
  readonly #origins = new WeakMap<Socket, string>()

  constructor(options: EgressProxyOptions) {
    this.#options = options
    this.#proxy = new AnySchemeServer({ authRealm: 'Quorate', prepareRequestFunction: (each) => this.#prepare(each) })
    this.#proxy.server.prependListener('request', (request: IncomingMessage) => {
      const origin = this.#origins.get(request.socket)
      if (origin !== undefined && request.url?.startsWith('/') === true) request.url = origin + request.url
    })
  }

  /** With `origin`, the program believes that it talks to that origin, and so its requests name no host. */
  accept(socket: Socket, origin?: string): void {
    if (origin !== undefined) this.#origins.set(socket, origin)
    this.#proxy.server.emit('connection', socket)
  }

  close(): void {
    this.#agent.destroy()
  }

  async #prepare(options: PrepareRequestFunctionOpts): Promise<PrepareRequestFunctionResult> {
    const { request, hostname, port, isHttp } = options
    const target = request.url ?? ''
    const origin = `http://${hostname}:${port}`
    // Node's HTTP client throws on some targets, and proxy-chain does not catch that.
    if (!URL.canParse(origin) || /[^!-~]/.test(target) || (isHttp && hasCredentials(new URL(target))))
      throw new RequestError('invalid request target', 400)
    const host = hostAndPortOf(origin)
    const needsTls = isHttp && target.startsWith('https:')
    const route = await this.#options.egress.route(host, isHttp && !needsTls ? 'http' : 'https').catch(asResponse)
    if (needsTls) return { httpsAgent: await this.#secureAgent(host, route, request.socket) }
    if (route.proxy !== null) return { upstreamProxyUrl: route.proxy, httpAgent: this.#agent }
    return { dnsLookup: route.lookup as never, httpAgent: this.#agent }
  }

  /**
   * An agent for one request, with a connection that the filter has routed and whose certificate the node has verified.
   */
  async #secureAgent(host: HostAndPort, route: Route, client: Socket): Promise<SecureAgent> {
    const { egress, authorities, onFailed } = this.#options
    const abandoned = new AbortController()
    const abandon = (): void => abandoned.abort()
    if (client.destroyed) abandon()
    client.once('close', abandon)
    const socket = await egress.connect(host, route, abandoned.signal).catch(() => {
      throw new RequestError(`cannot reach ${host.name}:${host.port}\n`, 502)
    })
    socket.on('error', () => undefined).once('close', () => client.off('close', abandon))
    const name = bareHost(host.name)
    const identity = { host: name, ...(isIP(name) === 0 && { servername: name }), ca: authorities() }
    const createConnection = (): Socket =>
      asNewTlsSocket(connectSecurely({ socket, ...identity })).on(
        'error',
        ({ code, message }: NodeJS.ErrnoException) => {
          if (!abandoned.signal.aborted) onFailed(`${host.name}:${host.port}`, code ?? message)
        },
      )
    return Object.assign(new SecureAgent(), { createConnection })
  }
}

export type EgressProxyOptions = {
  readonly egress: Egress
  /** The certificate authorities that the server trusts, if they are not simply the node's. */
  readonly authorities: () => string[] | undefined
  readonly onFailed: (host: string, cause: string) => void
}

/** Some clients, such as axios before 1.16, send an https URL as a plain request and leave TLS to the proxy. */
class AnySchemeServer extends Server {
  override getHandlerOpts(request: IncomingMessage): ReturnType<Server['getHandlerOpts']> {
    const { url = '', method } = request
    if (method === 'CONNECT' || !url.startsWith('https://')) return super.getHandlerOpts(request)
    request.url = url.replace('https', 'http')
    const options = super.getHandlerOpts(request)
    request.url = url
    return { ...options, trgParsed: new URL(url) }
  }
}

// proxy-chain recognizes its errors by the name of this class, which the bundler changes.
Object.defineProperty(RequestError, 'name', { value: 'RequestError' })

function asResponse(error: unknown): never {
  throw error instanceof EgressError ? new RequestError(`${error.message}\n`, error.status) : error
}

function hasCredentials({ username, password }: URL): boolean {
  return username !== '' || password !== ''
}
