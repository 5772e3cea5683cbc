import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import type { Clock } from '../../std/clock.ts'
import { pause } from '../../std/pause.ts'
import { readStat } from '../../std/os/process-tree.ts'
import type { ChildLimits } from './limits.ts'

/**
 * Inspects and terminates process groups. Zombies count as exited: they hold no resources, and reaping them is their
 * parent's job.
 */

/**
 * Distinguishes reuses of a pid: field 22 of /proc/PID/stat on Linux, `ps -o lstart=` elsewhere. Null if no such
 * process.
 */
export function startTimeOf(pid: number): string | null {
  if (onLinux) return readStat(pid)?.startTime ?? null
  return ps(['-o', 'lstart=', '-p', String(pid)])?.trim() || null
}

/** Whether any process of the group is alive, even if its leader has exited. */
export function isGroupAlive(group: number): boolean {
  return livingMember(group, group) !== null
}

/**
 * Returns a live process of the group, or null. Checks `known` first, because scanning all processes is slow. If the
 * scan fails, for example at the open-file limit, `known` is assumed to be alive.
 */
function livingMember(group: number, known: number): number | null {
  try {
    process.kill(-group, 0)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return null
  }
  if (!onLinux) {
    const isAlive = ps(['-A', '-o', 'pgid=', '-o', 'stat='])
      ?.split('\n')
      .some((line) => {
        const [pgid, state] = line.trim().split(/\s+/)
        return Number(pgid) === group && state?.startsWith('Z') === false
      })
    return isAlive === false ? null : known
  }
  const isMember = (pid: number): boolean => {
    const stat = readStat(pid)
    return stat?.group === group && !stat.isZombie
  }
  if (isMember(known)) return known
  try {
    return (
      readdirSync('/proc')
        .map(Number)
        .find((pid) => pid > 0 && isMember(pid)) ?? null
    )
  } catch {
    return known
  }
}

/** One step of a stop: the end of the process's input, or a signal. */
export type StopStep = {
  readonly isSignal: boolean
  /** Returns the process that it has frozen on purpose, if any. */
  readonly take: () => number | undefined
}

/** Lets the owner of a process choose the instant of a step, and inspect the process before it. */
export type StepTaker = (step: StopStep) => Promise<void>

export const takeAtOnce: StepTaker = ({ take }) => {
  take()
  return Promise.resolve()
}

export type EndGroupOptions = {
  readonly group: number
  readonly clock: Clock
  readonly limits: ChildLimits
  /** How long the group may take to exit before the first signal. */
  readonly graceMs: number
  /** Replaces SIGTERM to the whole group. */
  readonly terminate?: StopStep['take'] | undefined
  readonly takeStep?: StepTaker | undefined
}

/** Waits `graceMs`, then sends SIGTERM and SIGKILL to the group. Returns false if a process survives. */
export async function endGroup(options: EndGroupOptions): Promise<boolean> {
  const { group, clock, limits, takeStep = takeAtOnce } = options
  if (await isGoneWithin(options, options.graceMs)) return true
  await takeStep({ isSignal: true, take: options.terminate ?? (() => signalGroup(group, 'SIGTERM')) })
  if (await isGoneWithin({ group, clock }, limits.termGraceMs)) return true
  await takeStep({ isSignal: true, take: () => signalGroup(group, 'SIGKILL') })
  return isGoneWithin({ group, clock }, limits.killWaitMs)
}

export function signalGroup(group: number, signal: NodeJS.Signals): undefined {
  try {
    process.kill(-group, signal)
  } catch {
    // The group has exited or is no longer ours. Polling for its exit shows which.
  }
}

const onLinux = process.platform === 'linux'
const pollMinMs = 10
const pollMaxMs = 100

async function isGoneWithin({ group, clock }: { group: number; clock: Clock }, ms: number): Promise<boolean> {
  const deadline = clock.monotonic() + ms
  let member: number | null = group
  for (let pollMs = pollMinMs; ; pollMs = Math.min(pollMaxMs, pollMs * 2)) {
    const left = deadline - clock.monotonic()
    if (left <= 0 || !isAboutToBeReaped(member)) member = livingMember(group, member)
    if (member === null) return true
    if (left <= 0) return false
    await pause(Math.min(pollMs, left), { clock })
  }
}

/**
 * Whether the process is a group leader that has exited, and that this node has yet to reap. Its group usually ends
 * with it. Waiting for that avoids a scan of all processes, whose number grows with the users.
 */
function isAboutToBeReaped(pid: number): boolean {
  const stat = onLinux ? readStat(pid) : undefined
  return stat?.isZombie === true && stat.parent === process.pid && pid === stat.group
}

/** Null if `ps` fails, as it also does when no process matches. */
function ps(args: readonly string[]): string | null {
  try {
    return execFileSync('ps', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] })
  } catch {
    return null
  }
}
