/** The two cases in which docs/reference/guarantees.md lets a process's state be lost without a notice. */
import { levelOf } from '../../../src/model/feature-level.ts'
import type { Stage } from '../stage.ts'
import { outages } from '../troubles.ts'
import { isLossNotice } from './promises.ts'

/** For the nodes to start, link and elect a leader. */
const recordingMs = 10_000

/**
 * A node served the call without a majority, and stopped before one had returned to record that. The process had only such calls, or
 * the client had meanwhile been told on the other side that the process was gone.
 */
function wasNeverRecorded({ cluster: { machines, lines }, troubles }: Stage, { client, ended, process }): boolean {
  const isRole = ({ node, event }): boolean => node === process?.machine.id && event === 'raft-role'
  const lacksMajority = (at: number): boolean =>
    lines.findLast((line) => line.at <= at && isRole(line))?.fields.leader === null ||
    2 * machines.filter(({ id }) => troubles.between(at, at, outages, id)).length >= machines.length
  const served = client.calls.filter((call) => call.process === process && call.ended <= ended)
  const stops = troubles.all(['down'], process?.machine.id).map(({ from }) => Math.max(from, ended))
  const stoppedAt = Math.min(
    ...stops.filter((at) => troubles.between(at, at, ['down'], process?.machine.id)),
    // The notice would come with a later call, which a revoked key does not make.
    client.person.revokedAt ?? Infinity,
  )
  const hasReturnedBy = (at: number): boolean =>
    !lacksMajority(at) &&
    !troubles.between(at - recordingMs, at, outages, process?.machine.id) &&
    !lacksMajority(at - recordingMs)
  if (stoppedAt === Infinity) return false
  for (let at = ended + recordingMs; at < stoppedAt; at += 500) if (hasReturnedBy(at)) return false
  const isToldElsewhere = (call): boolean =>
    isLossNotice(call) && call.ended > served[0].ended && call.ended < ended && lacksMajority(call.ended)
  return (
    served.every((call) => lacksMajority(call.ended)) || (lacksMajority(ended) && client.calls.some(isToldElsewhere))
  )
}

/** A cluster that was not yet upgraded served a session on both sides of a partition. */
function wasSplitBeforeUpgrade({ cluster, troubles }: Stage, { client, began, ended }): boolean {
  const raised = cluster.lines.find(
    ({ event, fields }) => event === 'feature-level-raised' && fields.featureLevel >= levelOf.userProcesses,
  )
  return client.kind === 'editor' && ended < (raised?.at ?? Infinity) && troubles.between(began, ended, ['cut'])
}

export function mayGoUnnoticed(stage: Stage, write, read): boolean {
  if (write.client.state === 'durable') return false
  return wasNeverRecorded(stage, write) || wasNeverRecorded(stage, read) || wasSplitBeforeUpgrade(stage, write)
}
