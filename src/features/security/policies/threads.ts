/**
 * Evaluates policies off the main thread, for the calls on which `evaluateBriefly` has given up. Callers take turns, and
 * the largest calls have a thread of their own, so that a table of megabytes does not delay a form of kilobytes.
 */
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { JobThread } from '../../../std/job-thread.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import type { Finding } from './core/evaluate.ts'
import { policyJobOf, runPolicyJob, type PolicyJob } from './core/policy-job.ts'
import type { ToolRules } from './core/policy-set.ts'

const largeLength = 2 ** 20
/** Of the calls that one caller has at one thread. A single call always passes. */
const waitingLengthMax = 128 * 2 ** 20
const heapMbMax = 512

/** The calls of one caller. Only the first is in the thread's own queue. */
type Queue = { last: Promise<unknown>; length: number }

export class PolicyThreads {
  readonly #forSmall = newLane()
  readonly #forLarge = newLane()

  /** Like `evaluatePolicies`. If the thread fails, every policy denies the call. Never rejects. */
  async evaluate(
    rules: ToolRules,
    params: JsonText,
    principal: Principal | null | undefined,
    cancelled: AbortSignal,
  ): Promise<Finding[] | OperatingError | 'cancelled'> {
    if (cancelled.aborted) return 'cancelled'
    const { thread, queues } = params.length > largeLength ? this.#forLarge : this.#forSmall
    const queue = queues.get(principal?.id) ?? { last: Promise.resolve(), length: 0 }
    if (queue.length > 0 && queue.length + params.length > waitingLengthMax) return overloaded
    queues.set(principal?.id, queue)
    queue.length += params.length
    const findings = queue.last
      .then<Finding[] | 'cancelled'>(() =>
        cancelled.aborted ? 'cancelled' : findingsOf(thread, rules, params, principal),
      )
      .finally(() => {
        queue.length -= params.length
        if (queue.length === 0) queues.delete(principal?.id)
      })
    queue.last = findings.then(() => undefined)

    const gaveUp = Promise.withResolvers<'cancelled'>()
    const giveUp = (): void => gaveUp.resolve('cancelled')
    cancelled.addEventListener('abort', giveUp)
    return Promise.race([gaveUp.promise, findings]).finally(() => cancelled.removeEventListener('abort', giveUp))
  }
}

type Thread = JobThread<PolicyJob, Finding[]>

function newLane(): { readonly thread: Thread; readonly queues: Map<string | undefined, Queue> } {
  const file = new URL('../documents/policies.js', import.meta.url)
  return {
    thread: new JobThread({ name: 'policies', file, heapMbMax, withoutThread: runPolicyJob }),
    queues: new Map(),
  }
}

async function findingsOf(
  thread: Thread,
  rules: ToolRules,
  params: JsonText,
  principal: Principal | null | undefined,
): Promise<Finding[]> {
  try {
    const findings = await thread.run(() => policyJobOf(rules, params, principal))
    // The thread returns copies of the policies, but callers compare them by identity.
    return findings.map((finding, at) => ({ ...finding, policy: rules.rules[at]?.policy ?? finding.policy }))
  } catch (error) {
    const reason = `the call could not be evaluated (${describeError(error)}); send its content in smaller parts`
    return rules.rules.map(({ policy }) => ({ policy, effect: 'deny', reason }))
  }
}

const overloaded = new OperatingError(
  'overloaded',
  `${waitingLengthMax / 2 ** 20} MiB of your calls already wait for their policies; the call did not run, so try again`,
  { retry: 'after', retryAfterMs: 1000 },
)
