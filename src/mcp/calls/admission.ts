import { callerKeys, quotaOwnerOf } from '../../model/identity/caller.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { detailsFor } from '../../model/failure-reason.ts'
import { defaultRoutingPolicy, type Amounts, type RoutingPolicy } from '../../model/server/routing-policy.ts'
import type { Clock } from '../../std/clock.ts'
import { jsonAt, toJsonText } from '../../std/json/json-text.ts'
import { withMeta } from '../protocol/modern.ts'
import { resultSize } from '../protocol/results.ts'
import { AdmissionQueue, type AdmissionClaim, type Waiter } from '../routing/admission-queue.ts'
import { calledToolPolicy, demandOf, isWork, shortfallOf } from '../routing/demand.ts'
import type { Call, CallListener, FreeSlot, Outcome } from './call.ts'
import type { CallUnits, NamedUnits } from './named-units.ts'
import { PipeTurns, type Turn } from './pipe-turns.ts'
import { isShortenedTimeout } from './verdict.ts'
import type { Stage } from '../../std/stage.ts'
import type { Execute } from './stages.ts'

/**
 * Limits how many calls a server runs at once. A call holds one of the server's `concurrencyMax` slots, and the
 * resources that it declares, until it ends. This runs on the executing node, so the limits hold whichever node a call
 * came through, and also after its client has disconnected.
 *
 * A call with named units, such as GPUs (named-units.ts), holds them until its server has finished, even if its caller
 * has given up. A call to a shared process also waits for its caller's turn (pipe-turns.ts). A later stage that holds
 * back the server's answer can free the slot early; see `CallListener.freeSlot`.
 */
export class Admission {
  readonly #options: AdmissionOptions
  readonly #queue: AdmissionQueue<QueuedCall>
  readonly #turns: PipeTurns
  /** The units that steps hold between their calls. */
  readonly #reservedUnits = new Set<{ readonly step: string | null; readonly units: CallUnits }>()
  /** By server, resolved when one of its slots is freed and no queued call takes it. */
  readonly #drained = new Map<string, PromiseWithResolvers<void>>()
  #refused = 0

  constructor(options: AdmissionOptions) {
    this.#options = options
    this.#queue = new AdmissionQueue(options.capacity)
    this.#turns = new PipeTurns(options.clock)
  }

  readonly admit: Stage<Execute> = (next) => (call, listener, cancelled) =>
    isWork(call.method) ? this.#run(next, call, listener, cancelled) : next(call, listener, cancelled)

  async #run(next: Execute, call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { clock, policyOf } = this.#options
    const policy = policyOf(call.server)
    const tool = calledToolPolicy(policy, call)
    const demand = demandOf(call, tool)
    const units = this.#unitsFor(call, demand)
    const { server } = call
    const { concurrencyMax } = policy
    const holder = quotaOwnerOf(call.context)
    const configuredMs = tool?.timeoutMs ?? policy.timeoutMs
    // A limit below the default is the server's real capacity, so no slot is kept free for other callers.
    const isLimited = concurrencyMax < defaultRoutingPolicy.concurrencyMax
    const sharer = holder !== '' && !isLimited ? holder : undefined
    const claim: CallClaim = { server, concurrencyMax, demand, units, sharer }
    let queuedAt: number | undefined
    if (!this.#queue.tryAcquire(claim)) {
      queuedAt = clock.monotonic()
      const refusal = await this.#wait(call, claim, policy, cancelled)
      if (refusal !== null) return refusal
    }
    const turn = holder !== '' && policy.sharesProcess ? this.#turns.take(server, holder) : undefined
    let outcome: Outcome | undefined
    let overrun: Promise<unknown> | undefined
    const execute: Execute = units === undefined ? next : untilAbandoned(next, (ended) => void (overrun = ended))
    let isHeld = true
    const free = (answer: Outcome | undefined): Promise<void> | null => {
      if (!isHeld) return null
      isHeld = false
      turn?.end(answer?.kind === 'result' ? resultSize(answer) : 0)
      if (overrun === undefined) return this.#release(claim)
      void overrun.finally(() => void this.#release(claim))
      return null
    }
    const own = isLimited || demand !== null ? withFreeSlot(listener, free) : listener
    try {
      if (turn?.isGranted === false) {
        queuedAt ??= clock.monotonic()
        const refusal = await this.#awaitTurn(call, turn, queuedAt + (call.timeoutMs ?? configuredMs), cancelled)
        if (refusal !== null) return refusal
      }
      const admitted = queuedAt === undefined ? call : shortened(call, clock.monotonic() - queuedAt)
      const told = this.#options.units === undefined ? admitted : this.#withUnits(admitted, units)
      if (admitted === call) return (outcome = await execute(told, own, cancelled))
      const sentAt = clock.monotonic()
      outcome = await execute(told, own, cancelled)
      const isCutShort = isShortenedTimeout(admitted, clock.monotonic() - sentAt, configuredMs)
      return outcome.kind === 'unknown' && isCutShort ? timedOutAfterQueueing(outcome.error) : outcome
    } finally {
      void free(outcome)
    }
  }

  /** Resolves with null once it is the call's turn, or with an outcome if it is cancelled or times out first. */
  #awaitTurn(call: Call, turn: Turn, untilMs: number, cancelled: AbortSignal): Promise<Outcome | null> {
    if (cancelled.aborted) return Promise.resolve({ kind: 'cancelled' })
    const { clock } = this.#options
    return new Promise((resolve) => {
      const settle = (outcome: Outcome | null): void => {
        timer.cancel()
        cancelled.removeEventListener('abort', onAbort)
        resolve(outcome)
      }
      const onAbort = (): void => settle({ kind: 'cancelled' })
      const timer = clock.after(Math.max(0, untilMs - clock.monotonic()), () =>
        settle(this.#overloaded(call, 'queue-timeout', "the call's time ran out behind its caller's earlier calls")),
      )
      cancelled.addEventListener('abort', onAbort)
      turn.onGranted = () => settle(null)
    })
  }

  /** Frees the claim and admits queued calls. Returns what `FreeSlot` in call.ts describes. */
  #release(claim: CallClaim): Promise<void> | null {
    const { server } = claim
    this.#queue.release(claim)
    const drained = this.#drained.get(server)
    if (this.#admitQueued().some((waiter) => waiter.server === server)) {
      const next = drained ?? Promise.withResolvers<void>()
      this.#drained.set(server, next)
      return next.promise
    }
    drained?.resolve()
    this.#drained.delete(server)
    return null
  }

  /**
   * Holds the call's resources, but no slot, until the returned function is called. It serves work that spans several
   * calls; those calls must override the amounts with 0. Any other result is the refusal.
   */
  async reserve(call: Call, cancelled: AbortSignal): Promise<(() => void) | Outcome> {
    const policy = this.#options.policyOf(call.server)
    const demand = demandOf(call, calledToolPolicy(policy, call))
    const units = this.#unitsFor(call, demand)
    const claim = { server: reservations, concurrencyMax: Infinity, demand, units }
    const refusal = this.#queue.tryAcquire(claim) ? null : await this.#wait(call, claim, policy, cancelled)
    if (refusal !== null) return refusal
    const reserved = units && { step: stepOf(call), units }
    if (reserved) this.#reservedUnits.add(reserved)
    let isHeld = true
    return () => {
      if (reserved) this.#reservedUnits.delete(reserved)
      if (isHeld) this.#queue.release(claim)
      isHeld = false
      this.#admitQueued()
    }
  }

  #unitsFor({ server }: Call, demand: Amounts | null): CallUnits | undefined {
    return demand === null ? undefined : this.#options.units?.claimForCall(server, demand)
  }

  /** Tells the server the call's units. A caller cannot name units itself. */
  #withUnits(call: Call, own: CallUnits | undefined): Call {
    const step = stepOf(call)
    const units =
      own ?? (step === null ? undefined : [...this.#reservedUnits].find((each) => each.step === step)?.units)
    if (units === undefined && jsonAt(call.params, ['_meta', unitsMember]) === undefined) return call
    const numbers = units?.gpuNumbers()
    const members = { [unitsMember]: units && toJsonText(units.names), [numbersMember]: numbers && toJsonText(numbers) }
    return { ...call, params: withMeta(call.params, members) }
  }

  /** Applies each server's current `concurrencyMax`, and the units that have become free, to the queued calls. */
  policiesChanged(): void {
    for (const waiter of this.#queue.waiting)
      if (waiter.server !== reservations)
        waiter.concurrencyMax = this.#options.policyOf(waiter.server as ServerName).concurrencyMax
    this.#admitQueued()
  }

  usage(): AdmissionUsage {
    const { inUse, active, waiting } = this.#queue
    return {
      capacity: this.#options.capacity,
      inUse,
      active: [...active.values()].reduce((total, count) => total + count, 0),
      queued: waiting.length,
      refused: this.#refused,
    }
  }

  #refusal(call: Call, { demand, units }: CallClaim): Outcome | null {
    const { node, capacity } = this.#options
    const shortfall = demand && shortfallOf(demand, capacity)
    if (shortfall === null && units?.obstacle) return this.#overloaded(call, 'units', units.obstacle)
    if (shortfall === null)
      return call.skipsQueue === true ? this.#overloaded(call, 'no-slot', 'no slot is free') : null
    const message = `cannot call server ${call.server}: node ${node} ${shortfall}; raise node.capacity or request less`
    return { kind: 'rejected', error: new OperatingError('bad-request', message) }
  }

  /** Resolves with null once the call holds its claim. */
  #wait(call: Call, claim: CallClaim, policy: RoutingPolicy, cancelled: AbortSignal): Promise<Outcome | null> {
    if (cancelled.aborted) return Promise.resolve({ kind: 'cancelled' })
    const refusal = this.#refusal(call, claim)
    if (refusal !== null) return Promise.resolve(refusal)
    const { queueMax } = policy
    const waitMs = call.timeoutMs ?? calledToolPolicy(policy, call)?.timeoutMs ?? policy.timeoutMs
    return new Promise((resolve) => {
      const leave = (outcome: Outcome): void => {
        this.#queue.remove(waiter)
        waiter.settle(outcome)
        this.#admitQueued()
      }
      const onAbort = (): void => leave({ kind: 'cancelled' })
      const timer = this.#options.clock.after(waitMs, () =>
        leave(
          this.#overloaded(call, 'queue-timeout', `the call waited ${Math.round(waitMs)} ms for a slot or resources`),
        ),
      )
      const waiter: QueuedCall = {
        ...claim,
        client: callerKeys.affinity(call.context) ?? call.origin?.session ?? '',
        settle(outcome) {
          timer.cancel()
          cancelled.removeEventListener('abort', onAbort)
          resolve(outcome)
        },
      }
      cancelled.addEventListener('abort', onAbort)
      this.#queue
        .enqueue(waiter, queueMax)
        ?.settle(this.#overloaded(call, 'queue-full', `its queue is full (queueMax is ${queueMax})`))
      this.#admitQueued()
    })
  }

  #admitQueued(): readonly QueuedCall[] {
    const admitted = this.#queue.admit()
    for (const waiter of admitted) waiter.settle(null)
    return admitted
  }

  #overloaded({ server }: Call, reason: 'no-slot' | 'queue-full' | 'queue-timeout' | 'units', cause: string): Outcome {
    if (reason !== 'no-slot') this.#refused += 1
    const message = `server ${server} is at capacity on node ${this.#options.node}: ${cause}; retry later`
    const details = reason === 'units' ? { limit: reason } : detailsFor(reason)
    const error = new OperatingError('overloaded', message, { retry: 'after', retryAfterMs: 1000, details })
    return { kind: 'rejected', error }
  }
}

function withFreeSlot(listener: CallListener, freeSlot: FreeSlot): CallListener {
  return {
    onEvent: (message, flow) => listener.onEvent(message, flow),
    get hasCaller() {
      return listener.hasCaller
    },
    freeSlot,
  }
}

/**
 * Resolves as soon as the call times out or is cancelled. The server may still be using the call's units then, so
 * `onOverrun` gets a promise that resolves when the server has finished.
 */
function untilAbandoned(next: Execute, onOverrun: (ended: Promise<Outcome>) => void): Execute {
  return async (call, listener, cancelled) => {
    const abandoned = Promise.withResolvers<Outcome>()
    let isAbandoned = false
    const own: CallListener = {
      onEvent(message, flow) {
        if (!isAbandoned) listener.onEvent(message, flow)
      },
      get hasCaller() {
        return !isAbandoned && listener.hasCaller
      },
      onAbandoned(outcome) {
        isAbandoned = true
        abandoned.resolve(outcome)
      },
      freeSlot: listener.freeSlot,
    }
    const ended = next(call, own, cancelled)
    const outcome = await Promise.race([abandoned.promise, ended])
    if (isAbandoned) onOverrun(ended)
    return outcome
  }
}

function shortened(call: Call, waitedMs: number): Call {
  return call.timeoutMs === null ? call : { ...call, timeoutMs: Math.max(1, Math.ceil(call.timeoutMs - waitedMs)) }
}

/** Tells the caller, and the calling node's breaker, that the server did not get the whole timeout. */
function timedOutAfterQueueing({ code, message, retry, details }: OperatingError): Outcome {
  const explained = `${message}; the call spent the rest of its timeout waiting for a slot or resources`
  const error = new OperatingError(code, explained, { retry, details: { ...detailsFor('queue-timeout'), ...details } })
  return { kind: 'unknown', error }
}

export type AdmissionOptions = {
  readonly node: NodeId
  readonly policyOf: (server: ServerName) => RoutingPolicy
  readonly capacity: Amounts
  /** Absent unless the node's capacity names units. */
  readonly units?: NamedUnits | undefined
  readonly clock: Pick<Clock, 'monotonic' | 'after'>
}

export type AdmissionUsage = {
  readonly capacity: Amounts
  readonly inUse: Amounts
  readonly active: number
  readonly queued: number
  /** Since the node started. */
  readonly refused: number
}

type CallClaim = AdmissionClaim & { readonly units: CallUnits | undefined }

const unitsMember = 'quorate/resources'
const numbersMember = 'quorate/cudaDevices'

function stepOf({ server, context }: Call): string | null {
  return context?.workflow === undefined ? null : `${server}/${context.workflow.run}/${context.workflow.step}`
}

type QueuedCall = Waiter & { concurrencyMax: number; settle(outcome: Outcome | null): void }

/** Reservations queue under a name that no server can have. */
const reservations = ''
