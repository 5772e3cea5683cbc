/** Decides which connections may leave a sandbox. Resolves no names and opens no sockets. */
import {
  isLinkLocal,
  matchesHost,
  namesLoopback,
  parseIp,
  splitHostPattern,
  type HostAndPort,
} from '../../model/hosts.ts'

export type EgressPolicy = {
  /** Patterns from the node's own files: an entry there, or the settings of a launcher. They may name loopback. */
  readonly trusted: readonly string[]
  /** Patterns from a registered entry. */
  readonly registered: readonly string[]
  /** `registry.allowHosts`, which bounds `registered`. Empty allows any host. */
  readonly bounds: readonly string[]
  readonly denied: readonly string[]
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
  if (policy.denied.some(matches)) return 'it is listed in sandbox.denyHosts'
  if (policy.trusted.some(matches)) return null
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
  const meant = mentioned.filter((host) => host.name === name)
  return hostRefusal({ name, port: meant.length === 1 ? (meant[0]?.port ?? '443') : '443' }, policy)
}

/** Why the addresses of an allowed host are refused, or null. */
export function addressRefusal(
  host: HostAndPort,
  addresses: readonly string[],
  policy: EgressPolicy,
  surroundings: Surroundings,
): string | null {
  if (addresses.some(isLinkLocal)) return linkLocalRefusal
  if (isListener(host, addresses, surroundings)) return "the cluster's own listeners are never allowed"
  const names = (pattern: string): boolean => matchesHost(pattern, host)
  if (addresses.some(namesLoopback) && !(namesLoopback(host.name) && policy.trusted.some(names)))
    return 'loopback is allowed only if an entry in a configuration file names it in sandbox.allowHosts'
  const isPublic = addresses.every((address) => parseIp(address)?.range() === 'unicast')
  if (isPublic || [...policy.trusted, ...policy.registered].some(names)) return null
  return `"*" covers only public addresses; add ${suggestion(host)} to sandbox.allowHosts`
}

const linkLocalRefusal = 'link-local addresses are never allowed'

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
