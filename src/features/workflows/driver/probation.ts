/** Takes the turns of runs that are on probation, each between the opening and the closing of a probe. See state/probation.ts. */
import { OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import type { Signal } from '../../../std/signal.ts'
import { hasAbandonedProbe, type ProbeCommand, type ProbeTarget } from '../state/probation.ts'
import type { Run } from '../state/records.ts'
import type { RuntimeOptions } from './options.ts'
import type { TurnPacer } from './turn-pacer.ts'

type Waiting = ProbeTarget & { readonly isSuspect: boolean; readonly settle: (round: number | null) => void }

/** More turns than this share a probe, so that a large fail-over does not cost a commit per run. */
const aloneMax = 16
const batchMax = 5000
/** A turn within the limits takes well under a second. */
const stallMs = 2000
const retryMs = 100

export class Probation {
  readonly #options: RuntimeOptions
  readonly #pacer: TurnPacer
  readonly #stopped: Signal
  #waiting: Waiting[] = []
  #ended: ProbeCommand['close'][number][] = []
  #round = 0
  #isBusy = false

  constructor(options: RuntimeOptions, pacer: TurnPacer, stopped: Signal) {
    this.#pacer = pacer
    this.#options = options
    this.#stopped = stopped
    const { turnMarks, state } = options
    for (const id of turnMarks.keys()) if (state.tables.runs.get(id)?.progress.phase === 'done') turnMarks.delete(id)
  }

  /** Calls `turn` once the probe is committed. Undefined: the run has moved on, or is quarantined. */
  guard<Result>(target: ProbeTarget, turn: () => Result): Promise<Result | undefined> {
    const { state, clock, turnMarks } = this.#options
    const run = state.tables.runs.get(target.run)
    return new Promise((resolve, reject) => {
      const settle = (round: number | null): void => {
        if (round === null) return resolve(undefined)
        const startedAt = clock.monotonic()
        turnMarks.add(target.run)
        try {
          resolve(turn())
        } catch (error) {
          reject(error)
        }
        const isStalled = clock.monotonic() - startedAt >= stallMs
        if (!isStalled) turnMarks.delete(target.run)
        this.#ended.push({ ...target, round, isStalled })
      }
      this.#waiting.push({ ...target, isSuspect: run !== undefined && hasAbandonedProbe(run), settle })
      this.#schedule()
    })
  }

  /** Closes a probe that an earlier process of this node left open, unless that process ended within the turn. */
  observe(id: string, { probe }: Run): void {
    const { self, turnMarks } = this.#options
    if (probe?.isOpen !== true || probe.node !== self.node || probe.generation >= self.generation) return
    if (turnMarks.has(id)) return
    this.#ended.push({ run: id, epoch: probe.epoch, round: probe.round, isStalled: false })
    this.#schedule()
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
        // The run moved on before its turn began. Left open, the probe would blame the run for it.
        if (isOpen && run.epoch !== epoch) this.#ended.push({ run: id, epoch, round, isStalled: false })
        settle(isOpen && run.epoch === epoch ? round : null)
      }
    }
    this.#isBusy = false
  }

  /** Suspects go last and one at a time, so that the others get their turn and only the culprit is blamed. */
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
        return await state.propose('probe', command, { timeoutMs: 2000 })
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
