/**
 * For tests that look inside the nodes. They must use these copies of classes and tables, which are the ones that the
 * nodes run.
 */
import { operationContext } from '../../../src/operations/registry.ts'
import type { Cluster } from './cluster.ts'
import type { Machine } from './machine.ts'

export { StuckRuns } from '../../../src/features/observability/alerts/core/stuck-runs.ts'
export { principalOfClaims, profileOfClaims } from '../../../src/features/security/access/core/claims.ts'
export { JwtVerifier } from '../../../src/features/security/access/jwt.ts'
export { SignerKeys } from '../../../src/features/security/access/signer-keys.ts'
export { openCall } from '../../../src/features/security/approvals/stored-call.ts'
export { approvalsState } from '../../../src/features/security/approvals/state.ts'
export { historiesState } from '../../../src/features/cluster/membership/histories/state.ts'
export { peopleState } from '../../../src/features/security/people/state.ts'
export { volumesState } from '../../../src/features/servers/volumes/state.ts'
export { registryState } from '../../../src/features/servers/registry/state/registry.ts'
export { userVolumesState } from '../../../src/features/servers/volumes/per-user/state.ts'
export { limits, quota } from '../../../src/features/workflows/base/limits.ts'
export { workflowState } from '../../../src/features/workflows/state/module.ts'
export { OperatingError } from '../../../src/model/operating-error.ts'
export { parseExact, stringifyExact } from '../../../src/std/json/exact-json.ts'

/** The machines whose nodes have started and are not frozen. */
export function runningMachines({ machines }: Cluster): Machine[] {
  return machines.filter(({ node, process }) => node !== null && process.state === 'running')
}

/** The node that leads in the highest term. */
export function leaderOf(cluster: Cluster): Machine | undefined {
  const raftOf = ({ parts }: Machine) => parts.consensus.status().raft
  const leaders = runningMachines(cluster).filter((machine) => raftOf(machine)?.role === 'leader')
  return leaders.toSorted((a, b) => raftOf(b).term - raftOf(a).term)[0]
}

/** Returns a function that gives the parts of the node that has applied the most. They outlive a kill of all nodes. */
export function newestParts(cluster: Cluster) {
  let newest = null
  return () => {
    for (const { parts } of cluster.machines)
      if (parts !== null && parts.cluster.state.appliedIndex >= (newest?.cluster.state.appliedIndex ?? 0))
        newest = parts
    return newest
  }
}

/**
 * Calls an operation as the library does, which takes no time to arrive. It never settles if the node is killed
 * meanwhile.
 */
export function invoke({ parts }: Machine, name: string, input: object, { principal = null, ...context } = {}) {
  return parts.operations.invoke(
    { name },
    input,
    operationContext({ request: { principal }, via: 'library', ...context }),
  )
}

/** Calls the listener with the parts of every present and future run of a node. */
export function onEveryRun(cluster: Cluster, listener: (parts, machine: Machine) => void): void {
  cluster.onAttach.push(listener)
  for (const machine of cluster.machines) if (machine.parts !== null) listener(machine.parts, machine)
}

/** Calls the listener once for each command of a module, when the first node has applied it. */
export function onCommand(cluster: Cluster, { name: module }, listener): void {
  let seen = 0
  onEveryRun(cluster, (parts) => {
    const { state } = parts.cluster
    const apply = state.apply.bind(state)
    state.apply = (entry) => {
      const result = apply(entry)
      const { index, command: envelope } = entry
      if (index <= seen) return result
      seen = index
      if (envelope?.command.module !== module) return result
      const { name, input } = envelope.command
      listener({ name, input: JSON.parse(input), bytes: input.length, result: result.value, index })
      return result
    }
  })
}

/** Changes the commands of a module as the nodes apply them, to store what an earlier release would have stored. */
export function rewriteCommands(cluster: Cluster, module: string, rewrite): void {
  onEveryRun(cluster, (parts) => {
    const { state } = parts.cluster
    const apply = state.apply.bind(state)
    state.apply = (entry) => {
      const command = entry.command?.command
      if (command?.module !== module) return apply(entry)
      const given = { name: command.name, input: JSON.parse(command.input) }
      const { name, input } = rewrite(given) ?? given
      return apply({
        ...entry,
        command: { ...entry.command, command: { ...command, name, input: JSON.stringify(input) } },
      })
    }
  })
}

/** Drops a field from the commands of a module, at any depth, as if they came from a release that lacks it. */
export function dropField(cluster: Cluster, module: string, field: string): void {
  rewriteCommands(cluster, module, ({ name, input }) => ({
    name,
    input: JSON.parse(JSON.stringify(input), (key, value) => (key === field ? undefined : value)),
  }))
}

/** The keys of the blobs on a machine's disk. */
export function blobsOn({ disk: { system }, dataDir }: Machine): string[] {
  const files = system.find(`${dataDir}/blobs`) ? [...system.walk(`${dataDir}/blobs`)] : []
  return files.flatMap(([key, { kind }]) => (kind === 'file' ? [key] : [])).sort((a, b) => (a < b ? -1 : 1))
}

/** Returns a list that gets the events of a machine's running node from now on. */
export function eventsOn({ parts }: Machine): object[] {
  const [events, feed] = [[], parts.events.open()]
  const follow = async (): Promise<void> => {
    for (let taken = await feed.take(); taken?.length > 0; taken = await feed.take()) events.push(...taken)
  }
  follow().catch(() => undefined)
  return events
}
