/** How long each kind of caller waits for a decision, and which approval a caller attaches to across an upgrade. */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { HeldCalls } from '../../../../src/features/security/approvals/held-calls.ts'
import { identitiesOf } from '../../../../src/features/security/approvals/identity.ts'
import { OpenApprovals } from '../../../../src/features/security/approvals/open-approvals.ts'
import { approvalsState } from '../../../../src/features/security/approvals/state.ts'
import { sealCall } from '../../../../src/features/security/approvals/stored-call.ts'
import { Waiters } from '../../../../src/features/security/approvals/waiters.ts'
import { WaitingCalls } from '../../../../src/mcp/calls/waiting-calls.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { memoryState } from '../../../doubles/memory-state.ts'
import { Random } from '../../../../src/std/random.ts'

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

const clock = { ...realClock, now: () => Date.now(), monotonic: () => Date.now() }
const origin = { session: 's', requestId: '1' }
const refund = { server: 'pay', method: 'tools/call', params: '{"name":"refund"}', origin: null, timeoutMs: null }

function setUp() {
  const { handle: state, sealer } = memoryState(approvalsState, clock)
  const common = {
    state,
    sealer,
    open: new OpenApprovals(state),
    waiting: new WaitingCalls(),
    stopped: new AbortController().signal,
    clock,
  }
  const held = new HeldCalls({
    random: new Random(1),
    ...common,
    waiters: new Waiters(common),
    isDraining: () => false,
    hasLeader: () => true,
  })
  const approvals = [{ name: 'p', approval: { timeoutMs: 3_600_000 } }]

  /** What the caller has after that time. */
  async function waitFor(ms, changes) {
    const call = { ...refund, ...changes }
    const got = { error: undefined, events: [] }
    const caller = {
      onEvent: ({ message }) => got.events.push(JSON.parse(message)),
      cancelled: new AbortController().signal,
      left: null,
    }
    const hold = { call, original: call, tool: 'pay__refund', approvals, onHeld() {} }
    void held.hold(hold, caller, { only: null, startedAt: Date.now() }).then(({ error }) => (got.error = error))
    await vi.advanceTimersByTimeAsync(ms)
    return got
  }
  return { waitFor, state, sealer, approvals: state.tables.approvals }
}

it.each([{ origin }, { client: { capabilities: '{}' } }])(
  'tells an MCP client the id and the way to the outcome before it times out: %j',
  async (client) => {
    const { waitFor, approvals } = setUp()
    const { error } = await waitFor(55_000, client)
    const [{ id, status }] = approvals.values()
    expect([status, error.code, error.details.approval]).toEqual(['pending', 'approval-pending', id])
    expect(error.message).toMatch(new RegExp(`approval ${id}.*repeat the call with the same arguments`))
    expect((await waitFor(55_000, client)).error.details.approval).toBe(id)
  },
)

it('lets a client with a progress token wait, and tells it the same through progress', async () => {
  const { error, events } = await setUp().waitFor(600_000, {
    origin,
    params: '{"name":"refund","_meta":{"progressToken":1}}',
  })
  expect(error).toBeUndefined()
  expect(events[0].params.message).toMatch(/approval \w+.*repeat the call with the same arguments/)
})

it.each([{}, { origin, timeoutMs: 900_000 }])(
  'lets the HTTP API and a caller with its own timeout wait: %j',
  async (caller) => {
    expect((await setUp().waitFor(600_000, caller)).error).toBeUndefined()
  },
)

it('attaches only the same credential and headers, also to an approval from before feature level 4', async () => {
  const { waitFor, state, sealer } = setUp()
  const callerOf = ([keyId, tenant]) => ({
    context: { principal: { id: 'key:ci', keyId } },
    forwardedHeaders: { 'x-tenant': tenant },
  })
  const idsOf = async (...callers) => {
    const ids = []
    for (const caller of callers)
      ids.push((await waitFor(100, { ...callerOf(caller), timeoutMs: 10 })).error.details.approval)
    return ids
  }
  const callers = [
    ['old', 'a'],
    ['old', 'b'],
    ['new', 'a'],
  ]
  const call = { ...refund, ...callerOf(callers[0]) }
  await state.propose('hold', {
    ...identitiesOf(call, 'pay__refund', { only: null }).byName,
    id: 'earlier',
    tool: 'pay__refund',
    requirements: [{ policy: 'p', roles: [] }],
    timeoutMs: 3_600_000,
    round: 0,
    call: await sealCall(sealer, 'earlier', call, undefined),
  })
  const before = await idsOf(...callers)
  expect(before[0]).toBe('earlier')
  expect(await idsOf(...callers)).toEqual(before)
  expect(new Set([...before, ...(await idsOf(['new', 'b']))]).size).toBe(4)
})
