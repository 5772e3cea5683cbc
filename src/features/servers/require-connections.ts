import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Clock } from '../../std/clock.ts'
import { pause } from '../../std/pause.ts'
import type { LocalServers } from './local-servers.ts'
import type { RegistryEntry } from './registry/registry.ts'

/**
 * Implements `failFast.connect`: waits for the first connection to each server of this node's file, then throws one
 * error that names all that failed. Servers registered through the API are exempt, or a bad one could keep every node
 * down.
 */
export async function requireConnections(parts: Parts, signal: AbortSignal): Promise<void> {
  const { node, servers, clock } = parts
  const { registry, upstreams } = servers
  const self = { id: node, labels: { ...registry.config.node.labels, node } }
  const isRequired = (entry: RegistryEntry): boolean =>
    entry.source === 'file' && !entry.disabled && entry.exclusion(self) === null
  const pending = new Set([...registry.entries.values()].filter(isRequired))
  const failures: { server: string; message: string }[] = []
  const startedAt = clock.monotonic()
  while (pending.size > 0) {
    await pause(pollMs, { clock, signal })
    if (signal.aborted) throw new OperatingError('stopped', 'the node was stopped while it connected to its servers')
    const statuses = upstreams.statuses()
    for (const entry of pending) {
      const local = statuses.get(entry.name)
      // The upstream enforces its own start timeout. A placed server first needs an assignment, and so a quorum.
      const mayBeAssigned = clock.monotonic() - startedAt < entry.policy.startTimeoutMs && !isElsewhere(parts, entry)
      if (local === undefined ? mayBeAssigned : local.status === 'starting') continue
      pending.delete(entry)
      if (local?.status === 'failed') failures.push({ server: entry.name, message: local.reason })
    }
  }
  if (failures.length === 0) return
  const causes = failures.map(({ server, message }) => `${server} (${message})`).join(', ')
  const message = `cannot connect to ${causes}; set orchestration.failFast.connect to false to start anyway`
  throw new OperatingError('connection-failed', message, { details: { failures } })
}

type Parts = { readonly node: NodeId; readonly servers: LocalServers; readonly clock: Clock }

const pollMs = 25

function isElsewhere({ node, servers }: Parts, { name }: RegistryEntry): boolean {
  const assignments = servers.placement.tables.placements.get(name)?.assignments ?? []
  return assignments.length > 0 && assignments.every((assignment) => assignment.node !== node)
}
