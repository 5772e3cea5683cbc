/** What a replica is asked to run, and when two such requests need different processes. */
import type { LookupFunction } from 'node:net'
import type { LinkSource } from '../mcp/upstream/connection/link.ts'
import type { ConfiguredServer } from '../model/configured-server.ts'
import type { Amounts } from '../model/routing-policy.ts'
import { sameValue } from '../std/same-value.ts'

/** Everything that decides whether a running process can stay. */
export type ReplicaSpec = {
  readonly server: ConfiguredServer
  readonly source: 'file' | 'api' | 'mounted'
  /** Those of an in-process server. */
  readonly links?: LinkSource | undefined
  /** Resolves the host names of an HTTP server. */
  readonly lookup?: LookupFunction | undefined
  readonly restartedAt: number
  /** The id of the rolling restart that has reached this node, or 0. */
  readonly rolledAt: number
  /** 0 unless the replica is exclusive. */
  readonly epoch: number
  /** What it reserves of the resources whose units this node names. Undefined: nothing. */
  readonly units?: Amounts | undefined
}

/** The spec of a server that runs outside a cluster. */
export function standalone(server: ConfiguredServer): ReplicaSpec {
  return { server, source: 'file', restartedAt: 0, rolledAt: 0, epoch: 0 }
}

/** Whether a process that was started for `current` needs no restart to match `wanted`. */
export function satisfies(current: ReplicaSpec, wanted: ReplicaSpec): boolean {
  if (wanted.restartedAt > current.restartedAt || wanted.rolledAt > current.rolledAt) return false
  const isSameOrigin =
    current.epoch === wanted.epoch && current.links === wanted.links && sameValue(current.units, wanted.units)
  return isSameOrigin && current.source === wanted.source && runsAlike(current.server, wanted.server)
}

/** These settings are read from the registry, so changing them needs no restart. */
const liveSettings = {
  placement: null,
  domains: null,
  capabilities: null,
  metadata: null,
  retry: null,
  rollout: null,
  affinity: null,
  fallback: null,
}

export function runsAlike(a: ConfiguredServer, b: ConfiguredServer): boolean {
  // A replica applies `affinity` to its endpoints by itself.
  if (a.endpoints.length > 1 && a.affinity !== b.affinity) return false
  return a === b || sameValue({ ...a, ...liveSettings }, { ...b, ...liveSettings })
}

/** Whether only the value of a named credential has changed. */
export function differsBySecrets(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return !sameValue(a.secrets, b.secrets) && runsAlike({ ...a, secrets: {} }, { ...b, secrets: {} })
}

/** Whether `next` adds a sandbox. The old process must then not stay as a fallback. */
export function confinesMore(old: ConfiguredServer, next: ConfiguredServer): boolean {
  return Boolean(next.sandbox) && !old.sandbox
}

/** A process enforces its own filters, so it keeps no sessions once those have changed. */
export function grantsAlike(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return sameValue([a.allow, a.deny, a.pinning, a.sandbox], [b.allow, b.deny, b.pinning, b.sandbox])
}

/** Whether each user's old process may serve until the new one runs. A changed filter or a tighter sandbox applies at once. */
export function keepsUsers(old: ConfiguredServer, next: ConfiguredServer): boolean {
  const filtersAlike = sameValue([old.allow, old.deny, old.pinning], [next.allow, next.deny, next.pinning])
  return old.isolation === next.isolation && filtersAlike && !confinesMore(old, next)
}
