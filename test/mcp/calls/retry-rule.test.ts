import { expect, it } from 'vitest'
import { decideRetry, failedAttemptOf } from '../../../src/mcp/calls/retry-rule.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'

const facts = {
  isRepeatable: false,
  hasFixedNode: false,
  needsItsConnection: false,
  wasOnPin: false,
  pinKeepsState: false,
  skippedEviction: false,
  earlierFailures: 0,
  maxAttempts: 3,
  replicaCount: 5,
  isRequestedWaitTooLong: false,
}
const failure = (kind, code, details) => ({ kind, error: new OperatingError(code, 'failed', { details }) })
const unknown = (details?) => failure('unknown', 'outcome-unknown', details)
const refused = (code, details?) => failure('rejected', code, details)
const repeatable = { isRepeatable: true }
const pinned = { wasOnPin: true, pinKeepsState: true }
const ofAccount = refused('server-unavailable', { isOfAccount: true })

// The details are written out, because nodes of the previous release send them in this form.
it.each([
  ['a write without an answer', unknown(), {}, 'not-repeatable'],
  ['a read without an answer', unknown(), repeatable, 'retry'],
  [
    "a read on its session's connection",
    unknown(),
    { ...repeatable, needsItsConnection: true },
    'needs-its-connection',
  ],
  ['a read whose state is lost', unknown({ stateLost: true, limit: 'queue-wait' }), repeatable, 'state-lost'],
  ['a read whose question was dismissed', unknown({ limit: 'question' }), repeatable, 'caused-by-caller'],
  ['a write that may have run, whatever limit it names', unknown({ limit: 'slots' }), {}, 'not-repeatable'],
  ['a refusal', refused('server-unavailable'), {}, 'retry'],
  ['the third refusal', refused('server-unavailable'), { earlierFailures: 2 }, 'no-attempts-left'],
  ['a refusal of the only node allowed', refused('not-here'), { hasFixedNode: true }, 'no-attempts-left'],
  ['a refusal that asks for a long wait', refused('overloaded'), { isRequestedWaitTooLong: true }, 'wait-too-long'],
  ['a node without a free slot', refused('overloaded', { limit: 'slots' }), { earlierFailures: 2 }, 'ask-another'],
  ['a node that could evict', refused('overloaded', { limit: 'processes' }), { skippedEviction: true }, 'ask-another'],
  ['a node that cannot evict', refused('overloaded', { limit: 'processes' }), {}, 'retry'],
  ['a timeout in the queue', refused('overloaded', { limit: 'queue-wait' }), {}, 'queue-timeout'],
  ['a missing credential', refused('credential-required'), {}, 'credential-required'],
  ['a full queue', refused('overloaded', { limit: 'queue' }), { wasOnPin: true }, 'retry'],
  ['a full queue beside the state', refused('overloaded', { limit: 'queue' }), pinned, 'stays-on-pin'],
  ["a refusal by the pinned node's server", refused('server-failed'), { wasOnPin: true }, 'stays-on-pin'],
  ['a pinned replica that is gone', refused('not-here'), pinned, 'retry'],
  ['an account that has failed on four of five nodes', ofAccount, { earlierFailures: 3 }, 'retry'],
  ['an account that has failed on all nodes', ofAccount, { earlierFailures: 4 }, 'no-attempts-left'],
  ['an account of a server without retries', ofAccount, { maxAttempts: 1 }, 'no-attempts-left'],
])('decides on %s', (_case, failed, given, decision) => {
  expect(decideRetry(failedAttemptOf(failed), { ...facts, ...given })).toBe(decision)
})
