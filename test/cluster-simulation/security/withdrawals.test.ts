/** A client cancels a held call before its node has confirmed that the call is held. */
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

const keyed = { 'quorate/idempotencyKey': 'k' }
const refund = (id, { amount = 1, _meta = keyed } = {}) => {
  return { id, method: 'tools/call', params: { name: 'pay__refund', arguments: { amount }, _meta } }
}
const cancel = (requestId, reason = 'user') => ({ method: 'notifications/cancelled', params: { requestId, reason } })

/** The status of each approval, oldest first. `post` reaches n1, and `disturb` loses or delays proposals for a while. */
const statusesAfter = (scenario, { settleMs = 25_000, checks = [] } = {}) =>
  simulate({ config: { policies: [...policies, ...checks] } }, async (cluster) => {
    const { time } = cluster
    cluster.scripts.pay = () => ({ tools: { refund: () => 'done' } })
    await cluster.admin('POST /servers', { name: 'pay', url: 'http://pay/mcp' })
    await cluster.serverWhen('pay', ({ isServing }) => isServing)
    function disturb(fault, ms) {
      if (fault === 'cut off') return void time.after(ms, isolate(cluster, 'n1'))
      const endsAt = time.elapsed + ms
      onEveryRun(cluster, ({ consensus: { started } }) => {
        const { propose } = started.consensus
        started.consensus.propose = (...proposal) => {
          if (time.elapsed >= endsAt) propose(...proposal)
          else if (fault === 'late') time.after(endsAt - time.elapsed, () => propose(...proposal))
        }
      })
    }
    await scenario({ cluster, time, disturb, post: await openSession(cluster, cluster.machine('n1')) })
    await time.sleep(settleMs)
    const { approvals } = newestParts(cluster)().cluster.module(approvalsState).tables
    return approvals
      .values()
      .toSorted((a, b) => a.createdAt - b.createdAt)
      .map(({ status }) => status)
  })

const cancelledRequest =
  ({
    isRetry = true,
    fault = 'lost',
    faultMs = 10_000,
    disconnects = false,
    reason = 'user',
    amount = 1,
    _meta = keyed,
  }) =>
  async ({ time, disturb, post }) => {
    if (isRetry) await post(refund(1, { _meta }), 1000)
    disturb(fault, faultMs)
    void post(refund(2, { amount, _meta }), disconnects ? 500 : undefined)
    // After a lost connection, the cancellation may come when the node has given the request up.
    await time.sleep(disconnects ? 8000 : 500)
    await post(cancel(2, reason))
  }

it.each([
  { fault: 'lost' },
  { fault: 'lost', disconnects: true },
  { fault: 'cut off' },
  { fault: 'late', isRetry: false },
  { fault: 'late', isRetry: false, disconnects: true },
])('withdraws the call (%j)', async (options) => {
  expect(await statusesAfter(cancelledRequest(options))).toEqual(['cancelled'])
})

it('withdraws the call without waiting for the lost proposal', async () => {
  expect(await statusesAfter(cancelledRequest({ faultMs: 200 }), { settleMs: 200 })).toEqual(['cancelled'])
})

it('withdraws a call that was held elsewhere while the node was cut off', async () => {
  const statuses = await statusesAfter(async (world) => {
    const elsewhere = await openSession(world.cluster, world.cluster.machine('n2'))
    world.disturb('cut off', 15_000)
    await world.time.sleep(3000)
    await elsewhere(refund(1), 1000)
    await cancelledRequest({ isRetry: false, faultMs: 0 })(world)
  })
  expect(statuses).toEqual(['cancelled'])
})

it('hears the cancellation of a retry that has overtaken an unconfirmed one', async () => {
  const statuses = await statusesAfter(async ({ time, disturb, post }) => {
    await post(refund(1), 1000)
    disturb('lost', 200)
    for (const id of [2, 3]) await post(refund(id), 500)
    await time.sleep(10_000)
    await post(cancel(3))
  })
  expect(statuses).toEqual(['cancelled'])
})

it('keeps a later call with the same arguments', async () => {
  const statuses = await statusesAfter(async (world) => {
    await cancelledRequest({ faultMs: 200, _meta: {} })(world)
    await world.time.sleep(1000)
    await world.post(refund(3, { _meta: {} }), 1000)
  })
  expect(statuses).toEqual(['cancelled', 'pending'])
})

it.each([
  ['the client has only timed out', { reason: 'Request timed out', disconnects: true }],
  ['another call with the same key was cancelled', { amount: 2 }],
])('keeps the call if %s', async (_, options) => {
  expect(await statusesAfter(cancelledRequest(options))).toEqual(['pending'])
})

it.each([
  { status: 'cancelled' },
  { status: 'cancelled', _meta: {} },
  { status: 'pending', reason: 'Request timed out' },
  { status: 'pending', amount: 2 },
])('acts on the cancellation of a retry that waits for a guard (%j)', async ({ status, reason, amount, _meta }) => {
  const checks = [{ name: 'scan', tools: ['pay__*'], check: { tool: 'guard__scan', on: 'arguments' } }]
  async function scenario({ cluster, time, post }) {
    const scan = () => time.sleep(1000).then(() => ({ content: [], structuredContent: { decision: 'allow' } }))
    cluster.scripts.guard = () => ({ tools: { scan } })
    await cluster.admin('POST /servers', { name: 'guard', url: 'http://guard/mcp' })
    await cluster.serverWhen('guard', ({ isServing }) => isServing)
    await post(refund(1, { _meta }), 3000)
    void post(refund(2, { amount, _meta }))
    await time.sleep(300)
    await post(cancel(2, reason))
  }
  expect(await statusesAfter(scenario, { checks })).toEqual([status])
})
