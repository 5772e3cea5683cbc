/**
 * The proposals of this node that have no outcome yet.
 *
 * A proposal that is refused because of a handover is held, and then submitted again. It cannot be applied twice,
 * because such a refusal proves that it has entered no log. Proposals also keep their order: new ones wait behind those
 * that are held, and one that a later proposal has overtaken fails with its refusal.
 */
import type { ConfigurationChange } from '../cluster/raft/configuration.ts'
import type { Term } from '../cluster/raft/entry.ts'
import type { ProposalContent, RefusalReason } from '../cluster/raft/messages.ts'
import type { ProposalId } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import type { Clock, Timer } from '../std/clock.ts'
import { CommitPace } from './commit-pace.ts'
import { handoverRetryMs, handoverWaitMs, type Handover } from './handover.ts'
import type { CommandResult } from './machine/result.ts'
import { refusal } from './refusal.ts'

export class Proposals {
  readonly pace: CommitPace
  readonly #ports: ProposalPorts
  readonly #submitted = new Map<ProposalId, Pending>()
  /** With the refusal that each fails with if it can wait no longer. */
  readonly #held = new Map<Pending, RefusalReason>()
  #retry: Timer | null = null
  #lastNumber = 0
  #lastAppliedNumber = 0

  constructor(ports: ProposalPorts) {
    this.#ports = ports
    this.pace = new CommitPace(ports.clock)
  }

  get size(): number {
    return this.#submitted.size + this.#held.size
  }

  propose({ content, title, change, timeoutMs }: Proposal): Promise<CommandResult> {
    if (this.size >= pendingMax) {
      const message = `${title}: ${pendingMax} writes are already pending on this node`
      return Promise.reject(new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: 1000 }))
    }
    const { clock } = this.#ports
    const pending: Pending = {
      content,
      title,
      change,
      number: (this.#lastNumber += 1),
      id: null,
      // The rest of the time is left for the commit.
      holdUntilMs: clock.monotonic() + Math.min(handoverWaitMs, timeoutMs / 2),
      settled: Promise.withResolvers<CommandResult>(),
      timer: clock.after(timeoutMs, () => this.#timeOut(pending, timeoutMs)),
    }
    if (this.#held.size > 0) this.#hold(pending, 'transferring')
    else this.#submit(pending)
    return pending.settled.promise
  }

  /** The entry with this id was applied. It may be another node's. */
  applied(id: ProposalId, term: Term, result: CommandResult): void {
    this.pace.ended(id, term)
    const pending = this.#submitted.get(id)
    if (pending === undefined) return
    this.#lastAppliedNumber = pending.number
    this.#remove(pending).resolve(result)
  }

  refused(id: ProposalId, why: RefusalReason): void {
    this.pace.ended(id, null)
    const pending = this.#submitted.get(id)
    if (pending === undefined) return
    this.#submitted.delete(id)
    const lacksLeader = why === 'no-leader' || why === 'not-leader'
    const isHandover = why === 'transferring' || (lacksLeader && this.#ports.handover.isRecent)
    if (isHandover) this.#hold(pending, why)
    else this.#remove(pending).reject(refusal(pending, why))
  }

  /** Those that are held have entered no log, so they fail with `why`. */
  stop(why: OperatingError): void {
    this.#retry?.cancel()
    for (const pending of this.#held.keys()) this.#remove(pending).reject(why)
    for (const pending of this.#submitted.values()) {
      const message = `${pending.title}: this node stopped before the outcome was known`
      this.#remove(pending).reject(new OperatingError('outcome-unknown', message))
    }
  }

  #submit(pending: Pending): void {
    const id = this.#ports.nextId()
    pending.id = id
    this.#submitted.set(id, pending)
    this.pace.proposed(id, this.#ports.term())
    this.#ports.submit(id, pending.content)
  }

  #hold(pending: Pending, why: RefusalReason): void {
    this.#held.set(pending, why)
    this.#retry ??= this.#ports.clock.after(handoverRetryMs, () => this.#submitHeld())
  }

  #submitHeld(): void {
    const nowMs = this.#ports.clock.monotonic()
    const held = [...this.#held].sort(([a], [b]) => a.number - b.number)
    const lastSubmitted = Math.max(0, ...Array.from(this.#submitted.values(), ({ number }) => number))
    this.#retry = null
    this.#held.clear()
    for (const [pending, why] of held) {
      const isOvertaken = pending.number < this.#lastAppliedNumber
      const mayBeOvertaken = pending.number < lastSubmitted
      if (isOvertaken || nowMs >= pending.holdUntilMs) this.#remove(pending).reject(refusal(pending, why))
      else if (mayBeOvertaken || this.#held.size > 0) this.#hold(pending, why)
      else this.#submit(pending)
    }
  }

  #timeOut(pending: Pending, timeoutMs: number): void {
    const why = this.#held.get(pending)
    const error =
      why === undefined
        ? new OperatingError('outcome-unknown', `${pending.title}: no outcome within ${timeoutMs} ms`)
        : refusal(pending, why)
    this.#remove(pending).reject(error)
  }

  #remove(pending: Pending): PromiseWithResolvers<CommandResult> {
    if (pending.id !== null) this.#submitted.delete(pending.id)
    this.#held.delete(pending)
    pending.timer.cancel()
    return pending.settled
  }
}

type ProposalPorts = {
  readonly submit: (id: ProposalId, content: ProposalContent) => void
  readonly nextId: () => ProposalId
  /** The term of the last applied entry. */
  readonly term: () => Term
  readonly handover: Pick<Handover, 'isRecent'>
  readonly clock: Clock
}

export type Proposal = {
  readonly content: ProposalContent
  /** Names the operation in error messages. */
  readonly title: string
  readonly change: ConfigurationChange['kind'] | null
  readonly timeoutMs: number
}

type Pending = Omit<Proposal, 'timeoutMs'> & {
  /** Its place in the order of this node's proposals. */
  readonly number: number
  /** The id of its latest submission. */
  id: ProposalId | null
  readonly holdUntilMs: number
  readonly settled: PromiseWithResolvers<CommandResult>
  readonly timer: Timer
}

/** Maximum pending proposals on this node. */
const pendingMax = 4096
