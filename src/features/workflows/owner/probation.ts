/**
 * A run that crashes its node would crash each new owner in turn. So a run that has changed owner is on probation for a
 * while: the owner commits a record, called a probe, before each iteration, and closes it afterwards. A probe that
 * stays open points to the run. This file does the owner's part, and state/probation.ts has the rules.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { hasAbandonedProbe, type ProbeCommand, type ProbeTarget } from '../state/probation.ts'
import type { Run } from '../state/records.ts'
import { Blame } from './blame.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { repeatedSoon } from '../../../state/module-handle.ts'
import type { TurnPacer } from './turn-pacer.ts'

type Waiting = ProbeTarget & { readonly isSuspect: boolean; readonly settle: (round: number | null) => void }

/** More iterations than this share a probe, so that a large fail-over does not cost a commit per run. */
const aloneMax = 16
const batchMax = 5000
/** An iteration within the limits takes well under a second of processor time. */
const stallMs = 2000
const retryMs = 100
/** How long a suspect waits for its earlier owner to clear it: in all, and once that node is back. */
const hearingMs = { total: 60_000, afterReturn: 15_000 }

export class Probation {
  readonly #options: RuntimeOptions
  readonly #pacer: TurnPacer
  readonly #stopped: AbortSignal
  readonly #blame: Blame
  readonly #undecided = new Set<string>()
  #waiting: Waiting[] = []
  #ended: ProbeCommand['close'][number][] = []
  #round = 0
  #isBusy = false

  constructor(options: RuntimeOptions, pacer: TurnPacer, stopped: AbortSignal) {
    this.#pacer = pacer
    this.#options = options
    this.#stopped = stopped
    this.#blame = new Blame(options)
  }

  /** Calls `turn` once the probe is committed. Undefined: the run has moved on, or is quarantined. */
  async guard<Result>(target: ProbeTarget, turn: () => Result): Promise<Result | undefined> {
    const { state, clock } = this.#options
    const cpuMs = (): number => clock.cpuMs?.() ?? clock.monotonic()
    await this.#awaitEarlierOwner(target)
    const run = state.tables.runs.get(target.run)
    return new Promise((resolve, reject) => {
      const settle = (round: number | null): void => {
        if (round === null) return resolve(undefined)
        const startedAt = clock.monotonic()
        const cpuBefore = cpuMs()
        this.#blame.turnBegins(target.run)
        try {
          resolve(turn())
        } catch (error) {
          reject(error)
        }
        // An iteration during which the machine paused or starved this process is not the run's fault.
        const isStalled = Math.min(clock.monotonic() - startedAt, cpuMs() - cpuBefore) >= stallMs
        this.#blame.turnEnded(target.run, isStalled)
        this.#ended.push({ ...target, round, isStalled })
      }
      this.#waiting.push({ ...target, isSuspect: run !== undefined && hasAbandonedProbe(run), settle })
      this.#schedule()
    })
  }

  /**
   * A _suspect_ is a run whose earlier owner left a probe open. If no other run shared that probe, the next one would
   * quarantine it. So this waits for that owner, which closes the probe when it returns if it was only paused or cut
   * off.
   */
  async #awaitEarlierOwner({ run: id, epoch }: ProbeTarget): Promise<void> {
    const { state, clock, isReachable } = this.#options
    const deadline = clock.monotonic() + hearingMs.total
    let absentAt = clock.monotonic()
    while (!this.#stopped.aborted) {
      const run = state.tables.runs.get(id)
      if (run?.epoch !== epoch || run.quarantine !== undefined) return
      if (run.probe?.isAlone !== true || !hasAbandonedProbe(run)) return
      if (!isReachable(run.probe.node)) absentAt = clock.monotonic()
      if (clock.monotonic() >= Math.min(deadline, absentAt + hearingMs.afterReturn)) return
      await pause(retryMs, { clock, signal: this.#stopped })
    }
  }

  /** Closes a probe that an earlier process of this node left open, unless the run crashed that process (blame.ts). */
  observe(id: string, { probe }: Run): void {
    const { self } = this.#options
    this.#undecided.delete(id)
    if (probe?.isOpen !== true || probe.node !== self.node || probe.generation >= self.generation) return
    const verdict = this.#blame.evaluate(id)
    if (verdict === 'undecided') this.#undecided.add(id)
    if (verdict !== 'innocent') return
    this.#ended.push({ run: id, epoch: probe.epoch, round: probe.round, isStalled: false })
    this.#schedule()
  }

  tick(): void {
    for (const id of Array.from(this.#undecided)) {
      const run = this.#options.state.tables.runs.get(id)
      if (run === undefined) this.#undecided.delete(id)
      else this.observe(id, run)
    }
  }

  #schedule(): void {
    if (!this.#isBusy) this.#options.defer(() => void this.#work())
    this.#isBusy = true
  }

  async #work(): Promise<void> {
    const { state, log } = this.#options
    while (this.#waiting.length + this.#ended.length > 0) {
      const batch = this.#nextBatch()
      const open = batch.map(({ run, epoch }) => ({ run, epoch }))
      const round = ++this.#round
      const quarantined = await this.#propose({ round, close: this.#ended.splice(0, batchMax), open })
      for (const run of quarantined)
        log.warn('run-quarantined', { run, node: state.tables.runs.get(run)?.quarantine?.node })
      for (const { run: id, epoch, settle } of batch) {
        while (this.#pacer.resting !== undefined) await this.#pacer.resting
        const run = state.tables.runs.get(id)
        const isOpen = run?.probe?.epoch === epoch && run.probe.round === round
        // The run moved on before its iteration began. Left open, the probe would blame the run for it.
        if (isOpen && run.epoch !== epoch) this.#ended.push({ run: id, epoch, round, isStalled: false })
        settle(isOpen && run.epoch === epoch ? round : null)
      }
    }
    this.#isBusy = false
  }

  /** Suspects go last and one at a time, so that the others make progress and only the culprit is blamed. */
  #nextBatch(): Waiting[] {
    const others = this.#waiting.filter(({ isSuspect }) => !isSuspect)
    const batch = others.length > aloneMax ? others.slice(0, batchMax) : [others[0] ?? this.#waiting[0] ?? []].flat()
    const taken = new Set(batch)
    this.#waiting = this.#waiting.filter((each) => !taken.has(each))
    return batch
  }

  async #propose(command: ProbeCommand): Promise<readonly string[]> {
    const { state, traffic, defer, clock, log } = this.#options
    for (let isFirst = true; !this.#stopped.aborted; isFirst = false) {
      // A drain waits for a probe to be closed, but not for a lost quorum.
      if (isFirst) traffic.begin()
      try {
        return await state.propose('probe', command, repeatedSoon)
      } catch (error) {
        if (!(error instanceof OperatingError) || error.code === 'internal') log.error('run-probe-failed', { error })
      } finally {
        if (isFirst) defer(() => traffic.end())
      }
      await pause(retryMs, { clock, signal: this.#stopped })
    }
    return []
  }
}
