/** A good version replaces the old one everywhere, and a bad one is rolled back. */
import type { History } from '../history.ts'
import type { Stage } from '../stage.ts'
import { changes, moves } from '../troubles.ts'
import { hadCaughtUp, wasConnected } from './contact.ts'
import { isExempt } from './exemptions.ts'

/**
 * A session may stay on its old process for `drainMs`, and a starved node needs a while to start every user's new one.
 */
const switchMs = 12_000

/** Checks a change that has just ended. Returns whether it had the server to itself and ended as it should. */
export function checkRollout(stage: Stage, { name, start }, { kind, beganAt, rollout }): boolean {
  const { troubles, cluster } = stage
  const isAlone = troubles.all(changes, name).filter(({ to }) => to >= beganAt).length === 1
  if (!isAlone || rollout === undefined) return false
  if (rollout.status === (kind === 'bad-update' ? 'rolled-back' : 'complete')) return true
  const mustSucceed = kind !== 'bad-update' && start !== 'one-machine' && !stage.hasHadFaults
  if (mustSucceed && (stage.plan.isQuiet || !troubles.between(beganAt, Infinity, moves)))
    cluster.violate('version', `the rollout of ${name} after "${kind}" is ${rollout.status}: ${rollout.reason}`)
  return false
}

/** Whether a process of the server was serving, on a node in touch with the others, when the update was sent. */
function wasWorking(history: History, { server, began }): boolean {
  return history.calls.some(
    ({ process, ended }) =>
      process?.server === server &&
      ended < began &&
      Math.min(process.closedAt, process.exitedAt) > began &&
      wasConnected(history, process.node, began, began),
  )
}

/** Whether a node that knows of the update's end launches the bad version, before another change could ask for it. */
function isStillLaunched(history: History, { server, began, ended }): boolean {
  const others = history.troubles
    .all(changes, server)
    .filter(({ kind, from, to }) => to >= began && !(kind === 'bad-update' && from === began))
  const nextChangeAt = Math.min(...others.map(({ from }) => from))
  return history.processes
    .filter((process) => process.server === server && process.version?.startsWith('bad'))
    .some(({ node, openedAt }) => openedAt < nextChangeAt && hadCaughtUp(history, node, ended, openedAt))
}

/** The launched programs show whether a bad version has passed. The rollout's status can accuse, but never excuse. */
export function passedBadVersions(history: History): string[] {
  return history.badRollouts
    .filter(
      (update) => update.status === 'complete' || (wasWorking(history, update) && isStillLaunched(history, update)),
    )
    .filter((rollout) => !isExempt(history, 'badVersion', rollout))
    .map(
      ({ server, began }) =>
        `the version of ${server} from ${began / 1000} s does not start, but has replaced the working one`,
    )
}

/** Only an update gives a server a newer release of its package. */
export function unwantedReleases(history: History): string[] {
  return history.processes
    .filter((process) => process.isUnwanted && !isExempt(history, 'newerRelease', process))
    .map(({ server }) => `${server} runs a release that nobody has asked for`)
}

/** Checks the calls before any fault. A call has the `version` that was due when it began. */
export function staleAnswers({ calls, troubles }: History): string[] {
  const isStale = ({ client: { server }, tool, version, process, began, ended }) =>
    tool !== 'repeat' &&
    version !== null &&
    process?.server === server &&
    process.version !== version &&
    !troubles.between(began - switchMs, ended, changes, server)
  return calls
    .filter(isStale)
    .map(
      ({ process, version, began }) =>
        `at ${began / 1000} s, ${process.server} answered with version ${process.version} instead of ${String(version)}`,
    )
}
