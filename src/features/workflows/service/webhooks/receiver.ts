/**
 * Receives the deliveries of webhooks, on any node.
 *
 * 1. The request is verified against this node's copy of the secret, before its body is parsed.
 * 2. The node catches up with the cluster, and verifies again if the webhook has changed. So an old secret starts
 *    nothing, and a new one works at once.
 * 3. Only now does the request pass the stages of operations, as the webhook's principal, and start its run (start.ts).
 *    The identity of the delivery is the run's idempotency key, so the log decides between repeats.
 *
 * An unverified request leaves only a count and an entry in memory. It gets no audit record, because the audit log
 * commits checkpoints. Such requests share one read of the cluster, and src/api/http/unverified-requests.ts paces them.
 */
import { nameOf } from '../../../../model/identity/caller.ts'
import { httpStatus } from '../../../../model/http-status.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { OperationContext } from '../../../../operations/operation.ts'
import type { RawRequest } from '../../../../operations/raw-request.ts'
import { withContext, type Invocation, type Invoke } from '../../../../operations/registry.ts'
import { acrossElection } from '../../../../state/across-election.ts'
import { assert } from '../../../../std/assert.ts'
import { pause } from '../../../../std/pause.ts'
import type { RuntimeOptions } from '../../runtime/options.ts'
import type { WorkflowServices } from '../index.ts'
import type { WebhookState } from '../../state/records.ts'
import { answerForm, statusOfAnswer, type DeliveryAnswer } from '../../webhooks/operations.ts'
import type { DeliveryOutcome, RecentDeliveries } from './recent-deliveries.ts'
import { deliveryKey, isCertificateCheck, schemeOf } from '../../webhooks/schemes.ts'
import { hasSecretEnded, openSecret, rotateAdvice } from '../../webhooks/secrets.ts'
import type { VerifiedDelivery } from './start.ts'
import { LostDeliveries } from './lost-deliveries.ts'
import { sha256Hex } from '../../../../std/hash.ts'

export type ReceiverPorts = Pick<RuntimeOptions, 'state' | 'sealer' | 'bounds' | 'clock' | 'random' | 'traffic'> & {
  readonly recent: RecentDeliveries
  readonly hasRole: (context: RequestContext) => boolean
  readonly loadServices: () => Promise<WorkflowServices>
  readonly stopped: AbortSignal
}

type Unverified = { readonly refusal: string; readonly webhook: WebhookState | undefined }

const sharedReadEveryMs = 250
/** A delivery is tried again if its workflow is applied meanwhile, because GitHub does not resend one by itself. */
const triesMax = 3

export class WebhookReceiver {
  readonly #ports: ReceiverPorts
  readonly #verified = new WeakMap<RawRequest, VerifiedDelivery>()
  readonly #lost: LostDeliveries
  #nextSharedRead: Promise<void> | undefined

  constructor(ports: ReceiverPorts) {
    this.#ports = ports
    this.#lost = new LostDeliveries(ports)
  }

  /**
   * The first stage of the operation. It verifies the request, calls `next` as the webhook's principal, and records the
   * outcome. A verified delivery that fails counts as lost (lost-deliveries.ts), unless it is a test or the webhook is
   * paused.
   */
  async authenticate(invocation: Invocation, next: Invoke): Promise<unknown> {
    if (invocation.input === null) return next(invocation)
    const { state, recent, traffic, bounds } = this.#ports
    const { name, request } = invocation.input as { name: string; request: RawRequest }
    const { address } = request
    let delivery = await this.#verify(name, request)
    // Any name gets this answer, so it reveals none.
    if ('refusal' in delivery && isCertificateCheck(request)) return { [answerForm]: 'empty' }
    // A node that is stopping answers a verified delivery first.
    const holdsDrain = !('refusal' in delivery)
    if (holdsDrain) traffic.begin()
    let keyOfScheme: string | undefined
    const keyOfRequest = (): string => keyOfScheme ?? sha256Hex(request.body)
    try {
      if ('refusal' in delivery) await this.#sharedRead()
      else await acrossElection(() => state.barrier(invocation.context.timeoutMs), this.#ports)
      for (let tries = 1; ; tries++) {
        if (this.#isOutdated(name, delivery)) delivery = await this.#verify(name, request)
        if ('refusal' in delivery) throw unauthenticated
        this.#verified.set(request, delivery)
        keyOfScheme = deliveryKey(name, delivery.identity)
        // The run is no part of the trace in which its workflow was applied.
        const {
          traceparent: _parent,
          tracestate: _state,
          ...applier
        } = bounds.contextOfTrigger(delivery.webhook.context)
        try {
          const started = (await next(withContext(invocation, { request: { ...applier, address } }))) as DeliveryAnswer
          const answer = { ...started, [answerForm]: schemeOf(delivery.webhook.verify).answer }
          recent.add(name, { address, id: delivery.id, ...outcomeOfAnswer(delivery, answer) })
          const mayMakeUp = keyOfScheme !== undefined || (answer.id === undefined && this.#lost.hasLosses(name))
          if (mayMakeUp) this.#lost.accepted(name, keyOfRequest())
          return answer
        } catch (error) {
          if ((error as OperatingError).code !== 'change-under-way' || tries === triesMax) throw error
        }
      }
    } catch (error) {
      const details =
        'refusal' in delivery ? ({ outcome: 'unverified', reason: delivery.refusal } as const) : { id: delivery.id }
      recent.add(name, { address, ...outcomeOfError(error), ...details })
      if (!('refusal' in delivery) && !delivery.webhook.isPaused && delivery.test === undefined)
        this.#lost.add(
          name,
          deliveryKey(name, delivery.identity),
          error instanceof OperatingError ? error.code : 'internal',
          keyOfRequest(),
        )
      throw error
    } finally {
      if (holdsDrain) traffic.end()
    }
  }

  /** The handler of the operation. */
  async start(request: RawRequest, context: OperationContext): Promise<DeliveryAnswer> {
    const { bounds, hasRole, loadServices } = this.#ports
    const delivery = this.#verified.get(request)
    assert(delivery !== undefined, 'only a verified delivery reaches the handler')
    if (!hasRole(context.request) || bounds.endOf(context.request) !== null)
      throw new OperatingError(
        'denied',
        `the webhook runs as ${nameOf(context.request) ?? 'an anonymous caller'}, who has no rights any more; apply the workflow again with "quorate workflow apply"`,
      )
    if (delivery.test !== undefined) return { challenge: delivery.test.challenge }
    const { startDelivery } = await import('./start.ts')
    return startDelivery(await loadServices(), delivery, context)
  }

  async #verify(workflow: string, request: RawRequest): Promise<VerifiedDelivery | Unverified> {
    const { state, clock } = this.#ports
    const webhook = state.tables.webhooks.get(workflow)
    const secret = webhook === undefined ? null : openSecret(this.#ports, workflow, webhook)
    if (webhook === undefined || secret === null)
      return { webhook, refusal: `the webhook has no secret; ${rotateAdvice(workflow, webhook?.verify)}` }
    const scheme = schemeOf(webhook.verify)
    const refusal = await scheme.check(request, secret, clock.now())
    return refusal === null ? { workflow, webhook, request, ...(await scheme.identify(request)) } : { webhook, refusal }
  }

  /** Whether the request must be verified again. A leak or a removed person ends a secret before its record changes. */
  #isOutdated(workflow: string, { webhook }: VerifiedDelivery | Unverified): boolean {
    if (this.#ports.state.tables.webhooks.get(workflow) !== webhook) return true
    return webhook !== undefined && hasSecretEnded(this.#ports, webhook)
  }

  /** The read begins after this call, so it finds every secret that was set before the request was sent. */
  #sharedRead(): Promise<void> {
    const { state, clock, stopped } = this.#ports
    return (this.#nextSharedRead ??= pause(sharedReadEveryMs, { clock, signal: stopped }).then(() => {
      this.#nextSharedRead = undefined
      return state.barrier()
    }))
  }
}

/** Every unverified request gets the same answer, so that it reveals no name. */
const unauthenticated = new OperatingError(
  'unauthenticated',
  'there is no such webhook, or the request lacks its signature or token; "quorate workflow webhook NAME" shows the reason',
)

function outcomeOfAnswer({ test }: VerifiedDelivery, answer: DeliveryAnswer): DeliveryOutcome {
  const status = statusOfAnswer(answer)
  if (answer.id !== undefined) return { outcome: answer.repeated ? 'repeated' : 'started', status, run: answer.id }
  return { outcome: 'ignored', status, reason: test?.reason ?? 'webhook.when is false' }
}

function outcomeOfError(error: unknown): DeliveryOutcome {
  if (!(error instanceof OperatingError)) return { outcome: 'unknown', status: 500, reason: "see the node's log" }
  const { code, message } = error
  return { outcome: code === 'outcome-unknown' ? 'unknown' : 'refused', status: httpStatus[code], reason: message }
}
