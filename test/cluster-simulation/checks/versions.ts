/** A good version replaces the old one everywhere, and a bad one is rolled back. */
import { versionOf } from '../scripts.ts'
import type { Stage } from '../stage.ts'
import { changes, moves } from '../troubles.ts'

/** A session may stay on its old process for `drainMs`, and a starved node needs a while to start every user's new one. */
const switchMs = 12_000

/** Judges a change that has just ended. Returns whether it had the server to itself and ended as it should. */
export function checkRollout(stage: Stage, { name, start, credential }, { kind, beganAt, rollout }): boolean {
  const { troubles, cluster } = stage
  const isAlone = troubles.all(changes, name).filter(({ to }) => to >= beganAt).length === 1
  if (!isAlone || rollout === undefined) return false
  if (rollout.status === (kind === 'bad-update' ? 'rolled-back' : 'complete')) return true
  // Only an active user's process can prove a personal server.
  const isProven = start !== 'one-machine' && credential !== 'personal'
  if (isProven && !stage.areFlawsOn && !troubles.between(beganAt, Infinity, moves))
    cluster.violate('version', `the rollout of ${name} after "${kind}" is ${rollout.status}: ${rollout.reason}`)
  return false
}

/** A call has the `version` that was due when it began. */
export function staleAnswers({ calls, troubles }: Stage): string[] {
  const isStale = ({ client: { server }, tool, version, process, began, ended }) =>
    tool !== 'repeat' &&
    version !== null &&
    process?.server === server &&
    versionOf(process) !== version &&
    !troubles.between(began - switchMs, ended, changes, server) &&
    troubles.wasCalm(began, ended)
  return calls
    .filter(isStale)
    .map(
      ({ process, version, began }) =>
        `at ${began / 1000} s, ${process.server} answered with version ${versionOf(process)} instead of ${String(version)}`,
    )
}
