/**
 * Decides which addresses and ports the node listens on inside a sandbox. A listener grants nothing: the filter
 * decides.
 */
import { bareHost, isLinkLocal, namesLoopback, parseIp, splitHostPattern } from '../../model/hosts.ts'
import type { HostAndPort } from '../../model/hosts.ts'
import { hostRefusal, nameRefusal, type EgressPolicy } from './egress-rules.ts'

export type ListenAddress = { readonly address: string; readonly port: number }

export type NetworkPlan = {
  readonly forwarded: readonly ListenAddress[]
  /** Names whose addresses are fixed in advance, because listeners are bound to them. */
  readonly names: AddressBook
  /** Address ranges outside loopback that have to be routed to the listeners. */
  readonly routes: readonly string[]
  /** Whether all of the node's loopback is allowed, which only the proxy can offer. */
  readonly proxiesLoopback: boolean
  /** How many listeners were left out because of the limit. */
  readonly omitted: number
}

/** The proxy's port is above the ephemeral range, and unlikely to be a server's choice. */
export const proxyAddress: ListenAddress = { address: '127.0.0.1', port: 63_128 }
export const nameServerAddress: ListenAddress = { address: '127.0.0.53', port: 53 }
export const forwardedMax = 256

const anyAddress = '0.0.0.0'
const webPorts = ['80', '443']
/** SSH, mail and LDAP. A server's own helpers do not listen on such ports, so nothing collides with them. */
const servicePorts = ['22', '465', '587', '636', '993']

/** `serverPort` is left free, because the server itself listens there. */
export function planNetwork(policy: EgressPolicy, mentioned: readonly HostAndPort[], serverPort?: number): NetworkPlan {
  const patterns = [...policy.trusted, ...policy.registered].map(splitHostPattern)
  const portless = patterns.filter(({ port }) => port === '')
  // A mention of a refused address gets a listener too, so that the filter can say why. Loopback may be the server's
  // own.
  const isWorthListening = (host: HostAndPort): boolean =>
    namesLoopback(host.name)
      ? hostRefusal(host, policy) === null
      : parseIp(host.name) !== null || nameRefusal(host.name, policy) === null
  const hosts = [
    ...webPorts.map((port) => ({ name: '*', port })),
    ...(portless.length > 0 ? servicePorts.map((port) => ({ name: '*', port })) : []),
    ...patterns.filter(({ port }) => port !== ''),
    ...portless
      .filter(({ name }) => name.startsWith('['))
      .flatMap(({ name }) => webPorts.map((port) => ({ name, port }))),
    ...mentioned.filter(isWorthListening),
  ].filter(
    ({ port }) => Number(port) > 0 && Number(port) < 65_536 && ![proxyAddress.port, serverPort].includes(Number(port)),
  )

  const names = new AddressBook()
  const addressesOf = (name: string): string[] => {
    if (name.startsWith('*')) return [anyAddress]
    if (namesLoopback(name)) return [/^127\.[\d.]+$/.test(name) ? name : '127.0.0.1', '::1']
    return [parseIp(name) === null ? names.fix(name) : name.startsWith('[') ? '::' : name]
  }
  const all = hosts.flatMap(({ name, port }) => addressesOf(name).map((address) => ({ address, port: Number(port) })))
  const unique = new Map(all.map((each) => [`${each.address} ${each.port}`, each]))
  const forwarded = [...unique.values()].filter(({ address, port }) => {
    const any = address.includes(':') ? '::' : anyAddress
    return address === any || !unique.has(`${any} ${port}`)
  })

  const literals = [...patterns, ...hosts].map(({ name }) => name).filter(isRoutable)
  const hasIpv4 = patterns.some(({ name }) => name === '*') || literals.some((name) => !name.startsWith('['))
  const ipv6 = literals.filter((name) => name.startsWith('[')).map((name) => `${bareHost(name)}/128`)
  return {
    forwarded: forwarded.slice(0, forwardedMax),
    names,
    routes: [...(hasIpv4 ? ['0.0.0.0/0'] : []), ...new Set(ipv6)],
    proxiesLoopback: portless.some(({ name }) => namesLoopback(name)),
    omitted: Math.max(0, forwarded.length - forwardedMax),
  }
}

function isRoutable(name: string): boolean {
  return parseIp(name) !== null && !namesLoopback(name) && !isLinkLocal(name)
}

const namesMax = 16_384
const addressCount = 2 ** 22

/**
 * Gives each name a loopback address of its own in 127.64.0.0/10, so that the address of a connection tells its host.
 */
export class AddressBook {
  readonly #fixed = new Map<string, string>()
  /** The least recently used name comes first. */
  readonly #learned = new Map<string, string>()
  readonly #names = new Map<string, string>()
  #last = 0

  /** The name is never forgotten. */
  fix(name: string): string {
    const address = this.#fixed.get(name) ?? this.#assign(name)
    this.#fixed.set(name, address)
    return address
  }

  addressOf(name: string): string {
    const fixed = this.#fixed.get(name)
    if (fixed !== undefined) return fixed
    const address = this.#learned.get(name) ?? this.#assign(name)
    this.#learned.delete(name)
    this.#learned.set(name, address)
    for (const [oldest, released] of this.#learned) {
      if (this.#learned.size <= namesMax) break
      this.#learned.delete(oldest)
      this.#names.delete(released)
    }
    return address
  }

  nameAt(address: string): string | undefined {
    return this.#names.get(address)
  }

  #assign(name: string): string {
    for (;;) {
      const index = (this.#last = (this.#last + 1) % addressCount)
      const address = `127.${64 + (index >> 16)}.${(index >> 8) & 255}.${index & 255}`
      if (this.#names.has(address)) continue
      this.#names.set(address, name)
      return address
    }
  }
}
