/**
 * The network of one sandbox.
 *
 * A sandbox has a network namespace with only a loopback device. Before the server starts, a helper opens sockets in
 * that namespace and hands them to the node, which then serves them from outside: an HTTP proxy, a name server, and a
 * listener for each forwarded port. No relay process remains.
 *
 * A program that follows `HTTP_PROXY` names its host to the proxy. Any other program resolves the name, gets a loopback
 * address that stands for it, and connects to a listener there. Both ways end in `Egress`, which alone decides. The
 * rest of loopback is the sandbox's own.
 *
 * A listener has one port, so only ports that are known at the start are forwarded (see `planNetwork`). The kernel
 * refuses the others, and the node learns of that from its counters.
 */
import { Socket as DatagramSocket } from 'node:dgram'
import { Server, type Socket } from 'node:net'
import { hostAndPortOf, namesLoopback, splitHostPattern, type HostAndPort } from '../../model/hosts.ts'
import type { Refusal } from '../../model/server/refusal.ts'
import { loopbackAdvice } from '../../model/server/sandbox.ts'
import type { Clock, Timer } from '../../std/clock.ts'
import { EgressProxy, type EgressProxyOptions } from './egress-proxy.ts'
import { hostRefusal, likelyHost, nameRefusal, refusalOf } from './egress-rules.ts'
import { Egress, type EgressOptions, type Protocol } from './egress.ts'
import { FailedConnections } from './failed-connections.ts'
import { NameServer } from './name-server.ts'
import { proxyAddress, type NetworkPlan } from './network-plan.ts'

export type NetworkOptions = EgressOptions &
  Pick<EgressProxyOptions, 'authorities'> & {
    readonly plan: NetworkPlan
    readonly mentioned: readonly HostAndPort[]
    readonly clock: Clock
    /** Receives a sentence for the server's log. */
    readonly onNote: (text: string) => void
  }

const connectionsMax = 256
const checkEveryMs = 1000
const unusedNamesMax = 8
const unseenKeptMs = 5000

export class SandboxNetwork {
  readonly #options: NetworkOptions
  readonly #egress: Egress
  readonly #proxy: EgressProxy
  readonly #names: NameServer
  readonly #resources: { close(): void }[]
  readonly #connections = new Set<Socket>()
  /** Names that were resolved, and not connected to since. */
  readonly #unusedNames = new Set<string>()
  #failures: FailedConnections | null = null
  #unseen: { readonly refusals: readonly Refusal[]; readonly at: number } = { refusals: [], at: 0 }
  #timer: Timer | null = null
  #isClosed = false

  constructor(options: NetworkOptions) {
    const { policy, mentioned, onRefused } = options
    this.#options = options
    this.#egress = new Egress(options)
    this.#proxy = new EgressProxy({ ...options, egress: this.#egress })
    this.#names = new NameServer({
      refusal: (name) => (namesLoopback(name) ? null : nameRefusal(name, policy, mentioned)),
      addressOf: (name) => this.#addressOf(name),
      onRefused: (name, reason) => onRefused(name, reason, refusalOf(likelyHost(name, mentioned), policy)),
    })
    this.#resources = [this.#proxy, this.#names]
  }

  /** Takes over a socket that is bound in the sandbox's namespace. */
  adopt(socket: unknown): void {
    if (!(socket instanceof Server || socket instanceof DatagramSocket)) return
    if (this.#isClosed) return void socket.close()
    this.#resources.push(socket)
    if (socket instanceof DatagramSocket) return this.#names.serve(socket)
    // A failed accept affects only that connection.
    socket.on('error', () => undefined).on('connection', (connection) => this.#accept(connection))
  }

  /** Starts to look for connections that the kernel refuses. `pid` is a process in the namespace. */
  watch(pid: number): void {
    if (this.#isClosed) return
    try {
      this.#resources.push((this.#failures = new FailedConnections(pid)))
    } catch {
      return
    }
    const tick = (): void => {
      this.checkFailures()
      this.#timer = this.#options.clock.after(checkEveryMs, tick)
    }
    tick()
  }

  checkFailures(): void {
    if (this.#failures === null || this.#isClosed) return
    const { isUnrouted, isUnanswered } = this.#failures.take()
    if (!isUnrouted && !isUnanswered) return
    const { onNote, mentioned, policy, clock } = this.#options
    const refusals: Refusal[] = []
    const guess = (note: string, advice: string): void => {
      onNote(note)
      refusals.push({ kind: 'host', target: null, advice, isAllowable: false })
    }
    const allow = (pattern: string): string => `add ${pattern} to sandbox.allowHosts`
    if (isUnrouted)
      guess(
        `the sandbox refused a connection to an IP address: ${allow('ADDRESS:PORT')}`,
        `for an IP address, ${allow('ADDRESS:PORT')}`,
      )
    for (const name of isUnanswered ? this.#unusedNames : [])
      guess(
        `the sandbox refused a port of ${name} that the entry does not name: ${allow(`${name}:PORT`)}`,
        `for a port that the entry does not name, ${allow('HOST:PORT')}`,
      )
    if (isUnanswered && this.#unusedNames.size === 0) {
      const local = mentioned.filter(({ name }) => namesLoopback(name))
      const example = `localhost:${local.length === 1 ? local[0]?.port : 'PORT'}`
      const advice =
        policy.isRegistered === true
          ? loopbackAdvice(example)
          : `a sandbox has a localhost of its own; for a service on the node, ${allow(example)}`
      guess(`a connection found no listener: ${advice}`, advice)
    }
    if (isUnanswered) this.#unusedNames.clear()
    this.#unseen = { refusals, at: clock.monotonic() }
  }

  /**
   * What the kernel has just refused. A server also probes its own helpers that way, so these count only when a call
   * fails.
   */
  unseenRefusals(): readonly Refusal[] {
    this.checkFailures()
    return this.#options.clock.monotonic() - this.#unseen.at <= unseenKeptMs ? this.#unseen.refusals : []
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    for (const resource of this.#resources.splice(0)) resource.close()
    for (const connection of this.#connections) connection.destroy()
  }

  #addressOf(name: string): string {
    if (namesLoopback(name)) return '127.0.0.1'
    if (this.#unusedNames.size === unusedNamesMax) this.#unusedNames.clear()
    this.#unusedNames.add(name)
    return this.#options.plan.names.addressOf(name)
  }

  #accept(client: Socket): void {
    const { localAddress, localPort } = client
    if (this.#connections.size === connectionsMax)
      this.#options.onNote(`the sandbox refused a connection, because ${connectionsMax} are open`)
    if (this.#connections.size === connectionsMax || localAddress === undefined) return void client.destroy()
    this.#connections.add(client)
    client.on('error', () => undefined).once('close', () => this.#connections.delete(client))
    if (localPort === proxyAddress.port) return this.#proxy.accept(client)
    client.allowHalfOpen = true
    // The filter has reported why. A reset keeps the program from taking the failure for an empty answer.
    this.#forward(client, this.#hostAt(localAddress, String(localPort))).catch(() => reset(client))
  }

  #hostAt(address: string, port: string): HostAndPort {
    const { plan, policy } = this.#options
    const name = plan.names.nameAt(address)
    if (name !== undefined) return { name, port }
    const literal = hostAndPortOf(`http://${address.includes(':') ? `[${address}]` : address}:${port}`)
    if (address !== '127.0.0.1' && address !== '::1') return literal
    // The program may have used any name of loopback, so the one that the entry allows counts.
    const spellings = [...policy.trusted, ...policy.registered].map((each) => ({ ...splitHostPattern(each), port }))
    return spellings.find((host) => namesLoopback(host.name) && hostRefusal(host, policy) === null) ?? literal
  }

  async #forward(client: Socket, host: HostAndPort): Promise<void> {
    this.#unusedNames.delete(host.name)
    const protocol: Protocol = host.port === '80' ? 'http' : host.port === '443' ? 'https' : 'other'
    const abandoned = new AbortController()
    const abandon = (): void => abandoned.abort()
    client.once('close', abandon)
    const route = await this.#egress.route(host, protocol)
    // Proxies take requests for port 80, but usually no tunnels.
    if (route.proxy !== null && protocol === 'http') return this.#proxy.accept(client, `http://${host.name}`)
    const target = await this.#egress.connect(host, route, abandoned.signal)
    client.off('close', abandon)
    if (client.destroyed) return void target.destroy()
    target.on('error', () => reset(client))
    // After an orderly end, the target still gets what is buffered for it.
    client.once('close', () => (client.readableEnded && target.readableEnded ? target.end() : target.destroy()))
    client.setNoDelay(true).pipe(target).pipe(client)
  }
}

function reset(socket: Socket): void {
  // A socket that is shutting down cannot be reset.
  if (socket.writableEnded) socket.destroy()
  else if (!socket.destroyed) socket.resetAndDestroy()
}
