/** Decides which connections may leave a sandbox. Resolves no names and opens no sockets. */
import {
  hostAndPortOf,
  isLinkLocal,
  matchesHost,
  namesLoopback,
  parseIp,
  splitHostPattern,
  type HostAndPort,
} from '../../model/hosts.ts'
import type { Refusal } from '../../model/server/refusal.ts'
import { loopbackAdvice } from '../../model/server/sandbox.ts'

export type EgressPolicy = {
  /** Patterns from the node's own files: an entry there, or the settings of a launcher. They may name loopback. */
  readonly trusted: readonly string[]
  /** Patterns from a registered entry. */
  readonly registered: readonly string[]
  /** `registry.allowHosts`, which bounds `registered`. Empty allows any host. */
  readonly bounds: readonly string[]
  readonly denied: readonly string[]
  /** Whether the entry was registered, so that what it allows goes into `registered`. */
  readonly isRegistered?: boolean
}

export type Surroundings = {
  /** `HOST:PORT` of the cluster's listeners. */
  readonly listeners: readonly string[]
  /** The addresses of this machine's interfaces. */
  readonly localAddresses: readonly string[]
}

/** Why the host is refused, or null. Runs before the name is resolved, because a DNS query can carry data out. */
export function hostRefusal(host: HostAndPort, policy: EgressPolicy): string | null {
  const matches = (pattern: string): boolean => pattern === '*' || matchesHost(pattern, host)
  if (isLinkLocal(host.name)) return linkLocalRefusal
  if (policy.denied.some(matches)) return deniedRefusal
  if (policy.trusted.some(matches)) return null
  if (!policy.registered.some(matches) && namesLoopback(host.name) && policy.isRegistered === true)
    return loopbackAdvice(`${host.name}:${host.port}`)
  if (!policy.registered.some(matches) && namesLoopback(host.name))
    return `the sandbox's own loopback needs no proxy; only if the server needs this port of the node, add ${host.name}:${host.port} to sandbox.allowHosts in a configuration file`
  if (!policy.registered.some(matches)) return `add ${suggestion(host)} to sandbox.allowHosts`
  const isInBounds = policy.bounds.length === 0 || policy.bounds.some((pattern) => matchesHost(pattern, host))
  return isInBounds ? null : `add ${suggestion(host)} to registry.allowHosts`
}

/** Why no port of the host is allowed, or null. A port in `mentioned` makes the advice exact. */
export function nameRefusal(name: string, policy: EgressPolicy, mentioned: readonly HostAndPort[] = []): string | null {
  const named = [...policy.trusted, ...policy.registered, ...policy.bounds].map((each) => splitHostPattern(each).port)
  const ports = new Set([...named, '443', '80'].filter((port) => port !== ''))
  if ([...ports].some((port) => hostRefusal({ name, port }, policy) === null)) return null
  return hostRefusal(likelyHost(name, mentioned), policy)
}

/** A DNS query has no port. */
export function likelyHost(name: string, mentioned: readonly HostAndPort[]): HostAndPort {
  const meant = mentioned.filter((host) => host.name === name)
  return { name, port: meant.length === 1 ? (meant[0]?.port ?? '443') : '443' }
}

/** Describes the refusal of a host. `reasonUnder` applies the rules that refused it to another policy. */
export function refusalOf(
  host: HostAndPort,
  policy: EgressPolicy,
  reasonUnder = (other: EgressPolicy): string | null => hostRefusal(host, other),
): Refusal {
  const target = suggestion(host)
  const list = policy.isRegistered === true ? 'registered' : 'trusted'
  const remaining = reasonUnder({ ...policy, [list]: [...policy[list], target] })
  const isBarred = policy.isRegistered === true && namesLoopback(host.name)
  const isIntended = remaining === linkLocalRefusal || remaining === listenerRefusal || remaining === deniedRefusal
  const advice = isBarred && !isIntended ? loopbackAdvice(target) : (remaining ?? undefined)
  return { kind: 'host', target, advice, isAllowable: advice === undefined, isIntended }
}

/**
 * A proxy variable of the entry replaces the sandbox's own. Null if there is none, or if the server may reach that
 * proxy.
 */
export function proxyRefusal(env: Readonly<Record<string, string>>, policy: EgressPolicy): Refusal | null {
  for (const [name, value] of Object.entries(env)) {
    const url = value.includes('://') ? value : `http://${value}`
    if (!/^(?:https?|all)_proxy$/i.test(name) || !URL.canParse(url)) continue
    const host = hostAndPortOf(url)
    if (hostRefusal(host, policy) === null) continue
    const advice = `remove the variable to use the node's own proxy, because through an allowed proxy the server reaches every host`
    return { ...refusalOf(host, policy), source: `env.${name}`, advice, isIntended: false }
  }
  return null
}

/** Why the addresses of an allowed host are refused, or null. */
export function addressRefusal(
  host: HostAndPort,
  addresses: readonly string[],
  policy: EgressPolicy,
  surroundings: Surroundings,
): string | null {
  if (addresses.some(isLinkLocal)) return linkLocalRefusal
  if (isListener(host, addresses, surroundings)) return listenerRefusal
  const names = (pattern: string): boolean => matchesHost(pattern, host)
  if (addresses.some(namesLoopback) && !(namesLoopback(host.name) && policy.trusted.some(names)))
    return 'loopback is allowed only if an entry in a configuration file names it in sandbox.allowHosts'
  const isPublic = addresses.every((address) => parseIp(address)?.range() === 'unicast')
  if (isPublic || [...policy.trusted, ...policy.registered].some(names)) return null
  return `"*" covers only public addresses; add ${suggestion(host)} to sandbox.allowHosts`
}

const linkLocalRefusal = 'link-local addresses are never allowed'
const listenerRefusal = "the cluster's own listeners are never allowed"
const deniedRefusal = 'it is listed in sandbox.denyHosts'

function isListener(host: HostAndPort, addresses: readonly string[], surroundings: Surroundings): boolean {
  const localAddresses = surroundings.localAddresses.map(canonical)
  const isLocal = (name: string): boolean => namesLoopback(name) || localAddresses.includes(name)
  const targets = [host.name, ...addresses].map(canonical)
  return surroundings.listeners.map(splitHostPattern).some(({ name, port }) => {
    if (port !== host.port) return false
    // A listener that is given by name may be on this machine, too.
    const mayBeLocal = parseIp(name) === null || isLocal(canonical(name))
    return targets.includes(canonical(name)) || (mayBeLocal && targets.some(isLocal))
  })
}

function canonical(name: string): string {
  return parseIp(name)?.toString() ?? name
}

function suggestion({ name, port }: HostAndPort): string {
  return port === '80' || port === '443' ? name : `${name}:${port}`
}
