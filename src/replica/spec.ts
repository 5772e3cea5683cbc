/** What a replica is asked to run, and when two such requests need different processes. */
import type { LookupFunction } from 'node:net'
import type { LinkSource } from '../mcp/upstream/connection/link.ts'
import { filtersAlike } from '../mcp/upstream/listings/filters.ts'
import type { ConfiguredServer } from '../model/server/configured-server.ts'
import { isPersonal } from '../model/server/credential-references.ts'
import type { Amounts } from '../model/server/routing-policy.ts'
import { keyPaths, partOf } from '../model/server/server-keys.ts'
import { hasSameOwners } from '../model/server/sharing.ts'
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

/** Whether no process could tell the two definitions apart. */
export function runsAlike(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return a === b || sameValue(processPartOf(a), processPartOf(b))
}

const processParts = new WeakMap<ConfiguredServer, unknown>()

function processPartOf(server: ConfiguredServer): unknown {
  if (processParts.has(server)) return processParts.get(server)
  // The digest also covers settings of a volume or a package. Only a personal server's connections look values up by
  // it.
  const part = partOf({ ...server, recipient: isPersonal(server) && server.recipient }, (rule) => rule.needsNewProcess)
  return processParts.set(server, [part, server.sandbox && asksForGpu(server)]).get(server)
}

/** A sandbox has the node's GPUs only if the replica or one of its tools reserves some. */
export function asksForGpu({ placement, tools }: ConfiguredServer): boolean {
  return [placement, ...Object.values(tools)].some(({ resources }) => (resources['gpu'] ?? 0) > 0)
}

/**
 * Whether a start that has failed with one definition would also fail with the other. Any setting except `placement`
 * counts, because a limit or a timeout may be the cause.
 */
export function startsAlike(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return a === b || sameValue({ ...a, placement: null }, { ...b, placement: null })
}

/** Whether a health check that passes under one definition passes under the other. */
export function probesAlike({ healthCheck: a }: ConfiguredServer, { healthCheck: b }: ConfiguredServer): boolean {
  return !b.enabled || (a.enabled && a.method === b.method && a.path === b.path && a.timeoutMs <= b.timeoutMs)
}

/** The definition of a replaced process, with the values of `newer` for the keys that need no new process. */
export function withLiveSettings(server: ConfiguredServer, newer: ConfiguredServer): ConfiguredServer {
  const isLive = ([key]: [string, unknown]): boolean => liveFields.has(key)
  const fields = [...Object.entries(server).filter((each) => !isLive(each)), ...Object.entries(newer).filter(isLive)]
  return Object.fromEntries(fields) as ConfiguredServer
}

const liveFields = new Set(keyPaths.flatMap(({ path, rule }) => (rule.needsNewProcess ? [] : path.join('.'))))

/** Whether only the value of a named credential has changed. */
export function differsBySecrets(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return !sameValue(a.secrets, b.secrets) && runsAlike({ ...a, secrets: {} }, { ...b, secrets: {} })
}

/** Whether `next` adds a sandbox. The old process must then not stay as a fallback. */
export function confinesMore(old: ConfiguredServer, next: ConfiguredServer): boolean {
  return Boolean(next.sandbox) && !old.sandbox
}

/**
 * A replaced process keeps the filters that were written for its tools, so it keeps no sessions once those have
 * changed.
 */
export function grantsAlike(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return filtersAlike(a, b) && sameValue(a.sandbox, b.sandbox) && hasSameRoots(a, b)
}

/** A process keeps the roots that it was given. */
function hasSameRoots(a: ConfiguredServer, b: ConfiguredServer): boolean {
  return sameValue(a.roots ?? null, b.roots ?? null)
}

/**
 * Whether each user's old process may serve until the new one runs. A changed filter, other roots or a tighter sandbox
 * apply at once.
 */
export function keepsUsers(old: ConfiguredServer, next: ConfiguredServer): boolean {
  return hasSameOwners(old, next) && filtersAlike(old, next) && hasSameRoots(old, next) && !confinesMore(old, next)
}
