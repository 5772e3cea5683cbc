/** A planned change makes no call wait for a start, and fails none but for one notice of lost state. */
import { isRun, lacksUserProcesses } from '../plan.ts'
import { slowStartMs } from '../scripts.ts'
import type { Stage } from '../stage.ts'
import { moves } from '../troubles.ts'
import { isLossNotice } from './promises.ts'
import { isRefusedByRule } from './status.ts'

/** The kinds of events that replace a process. */
const replacements = ['update', 'bad-update', 'reload', ...moves]

/** Judges the calls so far. No fault has happened yet. */
export function checkPlanned(stage: Stage): void {
  for (const client of new Set(stage.calls.map((call) => call.client))) {
    const server = stage.server(client.server)
    if (server.start === 'one-machine') continue
    const until = Math.min(client.person.revokedAt ?? Infinity, unprovenSince(stage, server.name))
    const calls = client.calls.filter(({ ended }) => ended < until)
    for (const [index, call] of calls.entries()) {
      // A call that a rule has refused does not keep a server awake.
      const lastUse = calls.slice(0, index).findLast((each) => !each.error || !isRefusedByRule(stage, each))
      const problem = failureOf(stage, call, calls[index - 1]) ?? waitOf(stage, call, lastUse)
      if (problem === null) continue
      const who = `a ${client.kind} client with ${client.state} state`
      stage.cluster.violate(
        'planned',
        `${problem}: ${who} called ${server.name}__${call.tool} at ${call.began / 1000} s`,
      )
      break
    }
  }
}

function failureOf(stage: Stage, call, previous): string | null {
  const { troubles } = stage
  const { sleep, room } = stage.server(call.client.server)
  if (isLossNotice(call)) {
    const mayHaveEnded = (sleep || room === 'tight') && !call.hasLostSession
    const since = (previous?.began ?? 0) - 30_000
    return mayHaveEnded || troubles.between(since, call.ended, replacements) ? null : 'state was lost without a change'
  }
  if (call.error === undefined || isRefusedByRule(stage, call)) return null
  // A held call goes on without its node, which tells the caller to collect the outcome from another.
  if (call.error.code === 'approval-pending' && troubles.between(call.began, call.ended, moves)) return null
  if (hasWaitedTooLong(stage, call)) return null
  return `a call failed with ${call.error.code} (${call.error.message})`
}

/** No account proves a personal server on the node to which it moves during its update. Returns when a call first met that. */
function unprovenSince({ calls, troubles }: Stage, server: string): number {
  const hasMoved = (at: number): boolean =>
    troubles
      .all(['bad-update'], server)
      .some(({ from, to }) => from <= at && troubles.between(from, Math.min(to, at), moves))
  const isBad = ({ client, error }): boolean =>
    client.server === server && /^cannot connect as .*unknown version/.test(error?.message)
  return calls.find((call) => isBad(call) && hasMoved(call.ended))?.ended ?? Infinity
}

/**
 * A call waits for a server that stops before it starts, but only until its timeout, or that of its node's drain. Several changes of a
 * slow one take longer.
 */
function hasWaitedTooLong(stage: Stage, { client, error, word, began, ended }): boolean {
  const { exclusive, volume, userVolumes, device, room, start } = stage.server(client.server)
  const changes = stage.troubles.all(replacements).filter(({ from, to }) => from <= ended && to >= began)
  const isCutOff =
    error.code === 'connection-lost' ||
    /was drained and ended the call|node stopped during the call/.test(error.message)
  const outlastsDrain =
    ended - began >= stage.cluster.config.node.drainTimeoutMs && stage.troubles.between(began, ended, moves)
  const isLate =
    error.code === 'abandoned' ||
    /did not start (?:in time|within)|no available replica.*is starting/.test(error.message)
  const isSlow = (exclusive || volume || userVolumes || device || room === 'tight') && start === 'slow'
  // An approved call is not refused for lack of room, but waits for it.
  if (isLate && room === 'tight' && stage.approvedAt.has(word)) return true
  return isSlow && ((isCutOff && outlastsDrain) || ((isCutOff || isLate) && changes.length > 2))
}

/** A server that is exclusive, or holds a device or a user's volume, must stop before it starts, and a first call, a waking one or that of an evicted user starts a process. */
function waitOf(stage: Stage, call, previous): string | null {
  const { exclusive, volume, userVolumes, device, sleep, start, replicas, room } = stage.server(call.client.server)
  // The first call of a new session starts that session's process.
  const isActive =
    previous !== undefined && !previous.hasLostSession && call.began - previous.ended < (sleep ? 4000 : 30_000)
  if (exclusive || volume || userVolumes || device || room === 'tight' || start !== 'slow' || !isActive) return null
  if (!stage.troubles.between(0, call.began + 500, replacements)) return null
  // Older nodes cannot be asked to start a user's process.
  if (lacksUserProcesses(stage.plan.heldAt) && stage.troubles.between(call.began - 30_000, call.ended, moves))
    return null
  // Calls without state wake a replica that has had none for a while: one of several, or one that waited for sessions to move.
  const hasOthers = replicas !== 1 || stage.troubles.between(call.began - 4000, call.began, moves)
  if (sleep && hasOthers && call.client.state === 'shared') return null
  // A process that is still starting during a change may get no successor.
  const hasWaited = previous.ended - previous.began >= slowStartMs
  if (hasWaited && stage.troubles.between(previous.began, previous.ended, replacements)) return null
  // So does the first that finds a replica whose shared process has given way to those of sessions.
  if (call.client.state === 'shared' && isFirstOnNode(stage, call, previous)) return null
  // A run has several writes of its own, which take seconds on a node that is short of CPU.
  const process = call.process ?? previous.process
  if (isRun(call.client.kind) && process?.openedAt + slowStartMs < call.began && process.closedAt > call.began)
    return null
  const ms = call.ended - call.began
  return ms >= slowStartMs ? `a call waited ${ms} ms for a start` : null
}

function isFirstOnNode({ calls, troubles }: Stage, { client, process, began }, previous): boolean {
  const there = calls.filter(
    (each) => each.client.server === client.server && each.process?.machine === process?.machine && each.ended <= began,
  )
  const hasOnlyOwners = there.length > 0 && there.every((each) => each.client.state !== 'shared')
  return hasOnlyOwners && !troubles.between(began - 30_000, began, moves, previous.process?.machine.id)
}
