/**
 * Admits the calls of one replica by its published status, chooses the instance for each, and queues those that wait
 * for a start.
 */
import type { Call, CallListener, Outcome } from '../mcp/calls/call.ts'
import { toolNameOf } from '../mcp/routing/demand.ts'
import { timeOf } from '../mcp/upstream/server/call-time.ts'
import type { ServerName } from '../model/ids.ts'
import { OperatingError } from '../model/operating-error.ts'
import { detailsFor } from '../model/failure-reason.ts'
import { reasonForCallers, refusalOf } from '../model/server/replica.ts'
import { sharingOf } from '../model/server/sharing.ts'
import type { Clock } from '../std/clock.ts'
import { within } from '../std/within.ts'
import type { Instance } from './instance.ts'
import type { Replica } from './replica.ts'
import type { StartTurns } from '../process/start-turns.ts'

export class ReplicaCalls {
  readonly #replica: Replica
  readonly #clock: Clock
  readonly #startTurns: StartTurns
  #queued = 0

  constructor(replica: Replica, clock: Clock, startTurns: StartTurns) {
    this.#startTurns = startTurns
    this.#replica = replica
    this.#clock = clock
  }

  get hasQueue(): boolean {
    return this.#queued > 0
  }

  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const { state } = this.#replica
    const { current } = state
    const endsAt = call.timeoutMs === null ? null : this.#clock.monotonic() + call.timeoutMs
    const attempt = this.#admit(call, listener, cancelled) ?? this.#queue(call, listener, cancelled)
    return attempt.then((outcome) => {
      // The call still waited for its process when an update in place stopped the instance.
      const isUnsent = outcome.kind === 'not-sent' || outcome.kind === 'rejected'
      if (!isUnsent || outcome.error.code !== 'server-unavailable' || current?.phase !== 'stopping') return outcome
      const timeoutMs = endsAt === null ? null : Math.floor(endsAt - this.#clock.monotonic())
      if (state.current === null || (timeoutMs ?? 1) <= 0) return outcome
      return this.call({ ...call, timeoutMs }, listener, cancelled)
    })
  }

  /** Returns null if the call is accepted, but has to wait for the server to start. */
  #admit(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> | null {
    const { current, published, instances } = this.#replica.state
    if (current === null || published === null) return Promise.resolve(notHere(this.#replica.name))
    const refusal = refusalOf(published, 'serving')
    if (refusal !== null)
      return Promise.resolve(unavailable(reasonForCallers(refusal), published.status === 'starting'))
    if (this.#replica.isUserOnTrial(call)) return null
    const instance = instances.size === 1 ? current : this.#instanceFor(call, current)
    if (instance.phase === 'sleeping') {
      const answer = instance.traffic.connections?.answerClosed(call)
      if (answer) return answer
      if (!instance.isOpen) this.#replica.observe({ kind: 'needed', instance })
    }
    return instance.isConnected ? instance.traffic.call(call, listener, cancelled) : null
  }

  async #queue(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    const replica = this.#replica
    const clock = this.#clock
    const { name, state } = replica
    const timeoutMs = state.current === null ? 0 : timeOf(call, state.current.spec.server)
    const endsAt = clock.monotonic() + timeoutMs
    this.#queued += 1
    const endHurry = this.#startTurns.hurry(name)
    try {
      for (;;) {
        await within(replica.afterNextEvent(), { clock, ms: endsAt - clock.monotonic(), cancelled })
        if (cancelled.aborted) return { kind: 'cancelled' }
        const leftMs = Math.floor(endsAt - clock.monotonic())
        if (leftMs <= 0) return unavailable(`server ${name} did not start within ${timeoutMs} ms`)
        const shortened = call.timeoutMs === null ? call : { ...call, timeoutMs: leftMs }
        const outcome = this.#admit(shortened, listener, cancelled)
        // oxlint-disable-next-line typescript/return-await -- The call leaves the queue when it is admitted.
        if (outcome !== null) return outcome
      }
    } finally {
      this.#queued -= 1
      endHurry()
      if (this.#queued === 0 && state.postponed !== null) replica.observe({ kind: 'tick' })
    }
  }

  /**
   * During an update, chooses between the current instance and a replaced one. A call stays on the replaced one only if
   * its user has not been moved yet or its session is pinned there, and not if only the new one lists its tool.
   */
  #instanceFor(call: Call, current: Instance): Instance {
    const isOnlyNew = (old: Instance): boolean => {
      const tool = toolNameOf(call)
      return tool !== null && !lists(old, tool) && lists(current, tool)
    }
    const { mover } = this.#replica
    const old = mover.holderOf(call)
    if (old?.isConnected && !isOnlyNew(old)) return old
    if (old !== undefined) mover.switchNow(call)
    if (call.origin === null) return current
    const holder = this.#replica.holderOf(call.origin.session) ?? current
    if (holder === current) return current
    if (!call.origin.isContinued || sharingOf(holder.spec.server).hasOneProcessPerUser) {
      holder.traffic.sessions.delete(call.origin.session)
      return current
    }
    return isOnlyNew(holder) ? current : holder
  }
}

export function notHere(server: ServerName): Outcome & { readonly error: OperatingError } {
  const message = `server ${server} does not run on this node`
  return { kind: 'not-sent', error: new OperatingError('not-here', message, { retry: 'elsewhere' }) }
}

function unavailable(message: string, isStarting = false): Outcome {
  const advice = { retry: 'elsewhere', ...(isStarting && { details: detailsFor('replica-starting') }) } as const
  return { kind: 'not-sent', error: new OperatingError('server-unavailable', message, advice) }
}

function lists({ offer }: Instance, tool: string): boolean {
  return offer?.tools.includes(JSON.stringify(tool)) === true
}
