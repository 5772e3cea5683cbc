/** On the leader: starts the runs of schedules that are due. */
import { OperatingError } from '../../../model/operating-error.ts'
import { clockToleranceMs } from '../../../std/agreed-clock.ts'
import { latestFiring, nextFiring, scheduleOf } from '../definition/schedule.ts'
import type { Schedule } from '../definition/schema.ts'
import type { NewRun, ScheduleState } from '../state/records.ts'
import type { RunServices } from './owned-run.ts'
import { holderOf } from '../../../model/caller.ts'

/** How often a firing that is still due is tried again. */
const recheckMs = 1000
/** Timers do not notice that the clock was corrected. */
const sleepMaxMs = 10_000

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

  /** Whether a firing is due, but the cluster has no room for another run. */
  isDeferred(name: string, record: ScheduleState): boolean {
    const { room, options } = this.#services
    const isFull = room.refusalOfStart(holderOf(record.context)) !== null
    return isFull && this.nextAt(name, record) <= options.clock.now() && !this.#skipsOverlap(name, record)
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
      if (at > now) return
      await this.#services.room.makeRoom(holderOf(record.context))
      if (this.isDeferred(name, record)) return this.#reportDeferral(name, record)
      const latest = latestFiring(this.#scheduleOf(name), at, now)
      const run = await this.#prepare(name, record, latest)
      // The state accepts only a time after `firedUntil`. It still refuses a second proposal that is based on the same
      // record.
      await state.propose('fire', { name, at: Math.max(latest, record.firedUntil + 1), run })
    })
    await Promise.all(firings)
    return earliest === Infinity ? null : Math.min(earliest - clock.now(), sleepMaxMs)
  }

  #reportDeferral(workflow: string, record: ScheduleState): void {
    if (this.#reportedDeferrals.has(record)) return
    this.#reportedDeferrals.add(record)
    const reason = this.#services.room.refusalOfStart(holderOf(record.context))?.message
    this.#services.options.log.warn('schedule-deferred', { workflow, reason })
  }

  #skipsOverlap(name: string, { lastRun }: ScheduleState): boolean {
    return (
      lastRun !== null && this.#services.tables.unfinished.has(lastRun) && this.#scheduleOf(name).overlap === 'skip'
    )
  }

  #scheduleOf(name: string): Schedule {
    const { definitions } = this.#services
    return scheduleOf(definitions.compiled(definitions.find(name)).definition) as Schedule
  }

  /** Null skips the firing. */
  async #prepare(name: string, record: ScheduleState, scheduledAt: number): Promise<NewRun | null> {
    const { definitions, blobs, liveness, options } = this.#services
    const schedule = this.#scheduleOf(name)
    if (this.#skipsOverlap(name, record)) return null
    try {
      const { spec, inputs } = definitions.prepareRun(name, schedule.inputs ?? {}, 'trigger')
      const context = options.bounds.contextOfTrigger(record.context)
      options.admitStart?.(name, schedule.inputs ?? {}, context)
      const stored = await blobs.put(spec.id, JSON.stringify(inputs), spec.isSealed)
      return {
        spec: { ...spec, context, scheduledAt, inputs: stored },
        owner: liveness.ownerFor(spec.id),
      }
    } catch (error) {
      if (!(error instanceof OperatingError) || !['bad-request', 'denied'].includes(error.code)) throw error
      options.log.warn('schedule-skipped', { workflow: name, error })
      return null
    }
  }
}
