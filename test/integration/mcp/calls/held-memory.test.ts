import { expect, it } from 'vitest'
import type { CallOrigin, Outcome } from '../../../../src/mcp/calls/call.ts'
import { ResumableCall } from '../../../../src/mcp/calls/resumable-call.ts'
import { ResumableCalls } from '../../../../src/mcp/calls/resumable-calls.ts'
import { NotificationQueues } from '../../../../src/mcp/calls/notification-queues.ts'
import { readBody } from '../../../../src/mcp/protocol/client-messages.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { asJsonText, type JsonText } from '../../../../src/std/json/json-text.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../../src/model/ids.ts'
import { collectGarbage } from '../../../collect-garbage.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../../wait.ts'
import { RecordedFlow } from '../../../mcp/calls/recorded-flow.ts'

const MiB = 1024 * 1024
const session = 's1' as SessionId
const origin: CallOrigin = { session, requestId: asJsonText('1'), isKept: true, isContinued: false }

/** Like a server's message, this is a slice of a much longer text. */
function cutFromLong(at: number): JsonText {
  return asJsonText(`${'x'.repeat(MiB)}{"message":"number ${at}"}`.slice(MiB))
}

function makeCall(at: number): ResumableCall {
  const owner = { grew: () => undefined, ended: () => undefined, left: () => undefined }
  return new ResumableCall({ id: `c${at}` as CallId, origin, startedAtMs: 0 }, owner)
}

/** Returns a store that retains a call with this outcome. */
function storeWith(at: number, makeOutcome: () => Outcome): ResumableCalls {
  const kept = new ResumableCalls({
    node: 'n1' as NodeId,
    upstreams: { call: () => Promise.resolve(makeOutcome()) },
    clock: new ManualClock(),
    log: silentLog,
  })
  const what = { server: 'files' as ServerName, method: 'tools/call', params: asJsonText('{}'), timeoutMs: null }
  const caller = { onEvent: () => undefined, cancelled: new AbortController().signal, left: null }
  void kept.call({ id: `c${at}` as CallId, origin, ...what }, caller)
  return kept
}

it.each<[string, (at: number) => unknown]>([
  [
    'an event of a call',
    (at) => {
      const call = makeCall(at)
      call.onEvent(cutFromLong(at), new RecordedFlow())
      return call
    },
  ],
  ['a result', (at) => storeWith(at, () => ({ kind: 'result', result: cutFromLong(at) }))],
  ['an error', (at) => storeWith(at, () => ({ kind: 'error', error: cutFromLong(at) }))],
  [
    'a notification',
    (at) => {
      const notificationQueues = new NotificationQueues({ epoch: 1, clock: new ManualClock() })
      notificationQueues.put(session, { server: 'files' as ServerName, message: cutFromLong(at) })
      return notificationQueues
    },
  ],
  [
    'the id of a request',
    (at) => {
      const body = readBody(
        Buffer.from(`{"jsonrpc":"2.0","id":"a-long-id-${at}","method":"x","params":{"x":"${'x'.repeat(MiB)}"}}`),
      )
      return body.kind === 'request' ? body.id : null
    },
  ],
])('retaining %s does not retain the text that it was sliced from', async (_what, keep) => {
  const heldBytes = (): number => {
    collectGarbage()
    const { heapUsed, external } = process.memoryUsage()
    return heapUsed + external
  }
  const before = heldBytes()
  const kept = Array.from({ length: 32 }, (_, at) => keep(at))
  await waitFor('the texts to be given back', () => heldBytes() - before < 8 * MiB)
  expect(kept).toHaveLength(32)
})
