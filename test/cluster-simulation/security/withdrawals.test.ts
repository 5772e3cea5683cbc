/** A client cancels a held call while its node cannot confirm that the call is held. */
import { expect, it } from 'vitest'
import { adminKey, approvalsState, isolate, newestParts, onEveryRun, simulate } from '../world/cluster.ts'

const policies = [{ name: 'p', tools: ['pay__*'], approval: { timeoutMs: 600_000 } }]

async function openSession(cluster, machine) {
  const accept = 'application/json, text/event-stream'
  const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json', accept }
  const post = (message, timeoutMs = 60_000) => {
    const body = JSON.stringify({ jsonrpc: '2.0', ...message })
    return cluster.fetch('/mcp', { method: 'POST', headers, body, timeoutMs }, machine).catch(() => undefined)
  }
  const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
  headers['mcp-session-id'] = (await post({ id: 0, method: 'initialize', params })).headers['mcp-session-id']
  return post
}

const refund = (id, amount) => {
  const params = { name: 'pay__refund', arguments: { amount }, _meta: { 'quorate/idempotencyKey': 'k' } }
  return { id, method: 'tools/call', params }
}

/** The status of each approval, well after the cancellation. */
const statusesAfter = ({ isRetry, fault, disconnects = false, reason = 'user', amount = 1 }) =>
  simulate({ config: { policies } }, async (cluster) => {
    const { time } = cluster
    const machine = cluster.machine('n1')
    cluster.scripts.pay = () => ({ tools: { refund: () => 'done' } })
    await cluster.admin('POST /servers', { name: 'pay', url: 'http://pay/mcp' })
    await cluster.serverWhen('pay', ({ isServing }) => isServing)
    const post = await openSession(cluster, machine)
    if (isRetry) await post(refund(1, 1), 1000)

    const faultEndsAt = time.elapsed + 10_000
    if (fault === 'cut off') time.after(10_000, isolate(cluster, machine.id))
    else
      onEveryRun(cluster, ({ consensus: { started } }) => {
        const { propose } = started.consensus
        started.consensus.propose = (...proposal) => {
          if (time.elapsed >= faultEndsAt) propose(...proposal)
          else if (fault === 'late') time.after(faultEndsAt - time.elapsed, () => propose(...proposal))
        }
      })
    void post(refund(2, amount), disconnects ? 500 : undefined)
    // After a lost connection, the cancellation may come when the node has given the request up.
    await time.sleep(disconnects ? 8000 : 500)
    await post({ method: 'notifications/cancelled', params: { requestId: 2, reason } })
    await time.sleep(25_000)
    const { approvals } = newestParts(cluster)().cluster.module(approvalsState).tables
    return approvals.values().map(({ status }) => status)
  })

it.each([
  { isRetry: true, fault: 'lost' },
  { isRetry: true, fault: 'lost', disconnects: true },
  { isRetry: true, fault: 'cut off' },
  { isRetry: false, fault: 'late' },
  { isRetry: false, fault: 'late', disconnects: true },
])('withdraws the call (%j)', async (scenario) => {
  expect(await statusesAfter(scenario)).toEqual(['cancelled'])
})

it.each([
  ['the client has only timed out', { reason: 'Request timed out', disconnects: true }],
  ['another call with the same key was cancelled', { amount: 2 }],
])('keeps the call if %s', async (_, scenario) => {
  expect(await statusesAfter({ isRetry: true, fault: 'lost', ...scenario })).toEqual(['pending'])
})
