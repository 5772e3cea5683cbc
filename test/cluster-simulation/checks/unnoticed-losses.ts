/** The two cases in which docs/reference/guarantees.md lets a process's state be lost without a notice. */
import { levelOf } from '../../../src/model/feature-level.ts'
import type { Stage } from '../stage.ts'
import { outages } from '../troubles.ts'

/** A caller's first process began without a majority, and a node stopped before one had returned to record it. */
function wasNeverRecorded({ cluster: { machines }, troubles }: Stage, { client, ended }): boolean {
  const lacksMajority = (at: number): boolean =>
    2 * machines.filter(({ id }) => troubles.between(at, at, outages, id)).length >= machines.length
  const writes = client.calls.filter((call) => call.tool === 'put' && !call.error && call.ended <= ended)
  return writes.every((write) => lacksMajority(write.ended)) && troubles.between(ended, Infinity, ['down'])
}

/** A cluster that was not yet upgraded served a session on both sides of a partition. */
function wasSplitBeforeUpgrade({ cluster, troubles }: Stage, { client, began, ended }): boolean {
  const raised = cluster.lines.find(
    ({ event, fields }) => event === 'feature-level-raised' && fields.featureLevel >= levelOf.userProcesses,
  )
  return client.kind === 'editor' && ended < (raised?.at ?? Infinity) && troubles.between(began, ended, ['cut'])
}

export function mayGoUnnoticed(stage: Stage, write): boolean {
  return write.client.state !== 'durable' && (wasNeverRecorded(stage, write) || wasSplitBeforeUpgrade(stage, write))
}
