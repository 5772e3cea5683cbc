/** On the leader: starts the runs of schedules that are due. */
import { OperatingError } from '../../../model/operating-error.ts'
import { clockToleranceMs } from '../../../std/agreed-clock.ts'
import { latestFiring, nextFiring, scheduleOf } from '../definition/schedule.ts'
import type { Schedule } from '../definition/schema.ts'
import type { NewRun, ScheduleState } from '../state/records.ts'
import type { RunServices } from '../owner/owned-run.ts'
import { quotaOwnerOf } from '../../../model/identity/caller.ts'
import type { FiringReport } from '../state/record/triggers.ts'

/** How often a firing that is still due is tried again. */
const recheckMs = 1000
/** Timers do not notice that the clock was corrected. */
const sleepMaxMs = 10_000
/** An outage may span millions of ticks, and each must be computed to be counted. */
const missedCountedMax = 100

export class Schedules {
  readonly #services: RunServices
  /** Records are immutable, and applying a definition replaces its schedule's record. */
  readonly #nextFirings = new WeakMap<ScheduleState, { readonly after: number; readonly at: number }>()
  readonly #reportedDeferrals = new WeakSet<ScheduleState>()

  constructor(services: RunServices) {
    this.#services = services
  }

  /** Whether its principal was removed. It is then paused until someone applies the workflow again. */
  isOrphaned({ context }: ScheduleState): boolean {
    return this.#services.options.bounds.isRemoved(context.principal)
  }

  /** Infinity: it is paused, or has no further firing. */
  nextAt(name: string, record: ScheduleState): number {
    if (record.isPaused || this.isOrphaned(record)) return Infinity
    const { options, tables } = this.#services
    const now = options.clock.now()
    const isPast = (time: number): boolean => time <= now + clockToleranceMs
    const known = this.#nextFirings.get(record)
    if (known !== undefined && isPast(known.after)) return known.at
    // `firedUntil` follows log time, which stays ahead after the clocks were set back. The schedule then goes on from
    // now.
    const after = isPast(record.firedUntil) ? record.firedUntil : now
    const schedule = this.#scheduleOf(name)
    const next = nextFiring(schedule, after)
    const hasFired = next !== null && next === tables.specs.get(record.lastRun ?? '')?.scheduledAt
    const at = (hasFired ? nextFiring(schedule, next) : next) ?? Infinity
    this.#nextFirings.set(record, { after, at })
    return at
  }

  /** Whether a firing is due, but the cluster has no capacity for another run. */
  isDeferred(name: string, record: ScheduleState): boolean {
    const { capacity, options } = this.#services
    const isFull = capacity.refusalOfStart(quotaOwnerOf(record.context)) !== null
    return isFull && this.nextAt(name, record) <= options.clock.now() && this.blockerOf(name, record) === undefined
  }

  /** Returns the time until the next firing. */
  async fireDue(): Promise<number | null> {
    const { isLeader, state, clock } = this.#services.options
    if (!isLeader() || state.tables.schedules.size === 0) return null
    let earliest = Infinity
    const firings = state.tables.schedules.entries().map(async ([name, record]) => {
      const at = this.nextAt(name, record)
      const now = clock.now()
      earliest = Math.min(earliest, at > now ? at : now + recheckMs)
      if (!record.isPaused && this.isOrphaned(record)) return this.#recordStall(name, record, 'orphaned')
      if (at > now) return
      await this.#services.capacity.makeRoom(quotaOwnerOf(record.context))
      if (this.isDeferred(name, record)) return this.#reportDeferral(name, record)
      const latest = latestFiring(this.#scheduleOf(name), at, now)
      const missed = missedFirings(this.#scheduleOf(name), at, latest)
      const { run, skip } = await this.#prepare(name, record, latest)
      // The state accepts only a time after `firedUntil`. It still refuses a second proposal that is based on the same
      // record.
      await state.propose('fire', { name, at: Math.max(latest, record.firedUntil + 1), run, report: { skip, missed } })
    })
    await Promise.all(firings)
    return earliest === Infinity ? null : Math.min(earliest - clock.now(), sleepMaxMs)
  }

  async #reportDeferral(workflow: string, record: ScheduleState): Promise<void> {
    const reason = this.#services.capacity.refusalOfStart(quotaOwnerOf(record.context))?.message
    if (!this.#reportedDeferrals.has(record)) this.#services.options.log.warn('schedule-deferred', { workflow, reason })
    this.#reportedDeferrals.add(record)
    await this.#recordStall(workflow, record, 'no-room')
  }

  async #recordStall(
    name: string,
    { firedUntil, context }: ScheduleState,
    reason: 'no-room' | 'orphaned',
  ): Promise<void> {
    const { state } = this.#services.options
    const record = state.tables.records.get(name)
    if (record !== undefined && record.stall?.reason !== reason)
      await state.propose('recordStall', { name, reason, firedUntil, principal: context.principal })
  }

  /** The unfinished run because of which a firing would be skipped now. */
  blockerOf(name: string, { lastRun }: ScheduleState): string | undefined {
    const isRunning = lastRun !== null && this.#services.tables.unfinished.has(lastRun)
    return isRunning && this.#scheduleOf(name).overlap === 'skip' ? lastRun : undefined
  }

  #scheduleOf(name: string): Schedule {
    const { definitions } = this.#services
    return scheduleOf(definitions.compiled(definitions.find(name)).definition) as Schedule
  }

  async #prepare(
    name: string,
    record: ScheduleState,
    scheduledAt: number,
  ): Promise<{ run: NewRun | null; skip?: FiringReport['skip'] }> {
    const { definitions, blobs, liveness, options } = this.#services
    const schedule = this.#scheduleOf(name)
    const blocker = this.blockerOf(name, record)
    if (blocker !== undefined) {
      options.log.info('schedule-overlapped', { workflow: name, run: blocker })
      return { run: null, skip: { reason: 'overlap', run: blocker } }
    }
    try {
      const { spec, inputs } = definitions.prepareRun(name, schedule.inputs ?? {}, 'trigger')
      const context = options.bounds.contextOfTrigger(record.context)
      options.admitStart?.(name, schedule.inputs ?? {}, context)
      const stored = await blobs.put(spec.id, JSON.stringify(inputs), spec.isSealed)
      const run = {
        spec: { ...spec, context, scheduledAt, inputs: stored },
        owner: liveness.ownerFor(spec.id),
      }
      return { run }
    } catch (error) {
      if (!(error instanceof OperatingError) || !['bad-request', 'denied'].includes(error.code)) throw error
      options.log.warn('schedule-skipped', { workflow: name, error })
      return { run: null, skip: { reason: error.code === 'denied' ? 'denied' : 'invalid' } }
    }
  }
}

/** The firings from `firstAt` on that come before `latest`. */
function missedFirings(schedule: Schedule, firstAt: number, latest: number): FiringReport['missed'] {
  if (firstAt >= latest) return undefined
  let count = 0
  let at = firstAt
  for (; at < latest && count < missedCountedMax; count++) at = nextFiring(schedule, at) ?? Infinity
  return { count, isAtLeast: at < latest || undefined, firstAt, lastAt: latestFiring(schedule, firstAt, latest - 1) }
}
