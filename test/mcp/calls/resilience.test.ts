import { describe, expect, it } from 'vitest'
import { toAttemptOutcome } from '../../../src/features/workflows/runtime/outcomes.ts'
import { makeTools } from '../../../src/features/workflows/executor/tools.ts'
import { Admission } from '../../../src/mcp/calls/admission.ts'
import { Dispatch } from '../../../src/mcp/calls/dispatch.ts'
import { headroomOf } from '../../../src/mcp/routing/headroom.ts'
import { View } from '../../../src/mcp/routing/view.ts'
import { handshakeOf } from '../../../src/mcp/upstream/connection/handshake.ts'
import { sharingOf } from '../../../src/model/server/sharing.ts'
import { oversized } from '../../../src/mcp/upstream/connection/unanswered.ts'
import { sessionEndedError } from '../../../src/mcp/calls/session-end.ts'
import { balancingStrategies } from '../../../src/model/server/configured-server.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { defaultRoutingPolicy } from '../../../src/model/server/routing-policy.ts'
import { realClock } from '../../../src/std/clock.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { Random } from '../../../src/std/random.ts'
import { indexed, member, replica } from '../routing/replicas.ts'
import { routingOver } from '../routing/router-under-test.ts'
import { guarding, observing } from '../../../src/mcp/calls/stages.ts'
import { WaitingCalls } from '../../../src/mcp/calls/waiting-calls.ts'

const ok = { kind: 'result', result: '{}' }
const internal = { kind: 'error', error: '{"code":-32603}' }
const unknown = { kind: 'unknown', error: new OperatingError('outcome-unknown', 'lost') }
const notSent = { kind: 'not-sent', error: new OperatingError('server-unavailable', 'down') }
const caller = { onEvent: () => undefined, cancelled: new AbortController().signal, left: null }
const callOf = (tool, more = {}) => ({
  id: 'c',
  server: 's',
  method: 'tools/call',
  params: `{"name":"${tool}"}`,
  timeoutMs: null,
  origin: null,
  ...more,
})
const session = { origin: { session: 'x', requestId: '1' } }

/** A dispatch in virtual time. Only the tool `read` is marked. */
function simulate({ nodes = ['a', 'b', 'c'], policy = {}, isolation = 'shared', reasons = {}, ...options } = {}) {
  const world = {
    now: 0,
    tried: [],
    waits: [],
    down: [],
    draining: [],
    pin: undefined,
    answer: () => ok,
    latency: () => 10,
  }
  const state = indexed({
    catalogVersion: 1,
    members: () => nodes.map((node) => member(node)),
    replicas: () => nodes.map((node) => replica({ server: 's', node, isolation, reason: reasons[node] })),
  })
  const view = new View({
    self: 'self',
    state,
    reachable: (node) => !world.down.includes(node),
    draining: (node) => world.draining.includes(node),
    liveness: () => null,
  })
  const tools = new Map([['read', { readOnly: true, resources: {}, timeoutMs: null }]])
  const dispatch = new Dispatch({
    ...routingOver(view, { policyOf: () => ({ ...defaultRoutingPolicy, tools, ...policy }), ...options }),
    peers: {
      call(node) {
        world.tried.push(node)
        world.now += world.latency(node)
        return Promise.resolve(world.answer(node))
      },
    },
    sessions: { distancesOf: () => undefined, asks: () => false, pinOf: () => world.pin, pin: () => undefined },
    clock: {
      monotonic: () => world.now,
      after(ms, fire) {
        world.waits.push(ms)
        world.now += ms
        queueMicrotask(fire)
        return { cancel: () => undefined }
      },
    },
    log: silentLog,
  })
  const call = (tool = 'write', more = {}) => dispatch.call(callOf(tool, more), caller)
  return Object.assign(world, {
    dispatch,
    state,
    call,
    breakers: () =>
      dispatch.router
        .of('s')
        .states(world.now)
        .map(({ breaker }) => breaker),
    /** Returns the attempts per node. */
    async run(count, ...args) {
      world.tried = []
      for (let done = 0; done < count; done += 1) await call(...args)
      return nodes.map((node) => world.tried.filter((each) => each === node).length)
    },
  })
}

describe('balancing', () => {
  it.each(balancingStrategies)('gives equal replicas equal shares under %s', async (strategy) => {
    const world = simulate({ policy: { loadBalancing: { strategy } } })
    const random = new Random(7)
    world.latency = () => 5 + random.below(10)
    for (const count of await world.run(900)) expect(Math.abs(count - 300)).toBeLessThanOrEqual(15)
  })

  it.each(['weighted_response_time', 'p2c_ewma'])(
    'avoids a slow replica and notices its recovery under %s',
    async (strategy) => {
      const world = simulate({ policy: { loadBalancing: { strategy } } })
      world.latency = (node) => (node === 'a' ? 200 : 10)
      expect((await world.run(300))[0]).toBeLessThan(15)
      world.latency = () => 10
      await world.run(3000)
      expect((await world.run(300))[0]).toBeGreaterThan(90)
    },
  )

  it.each([
    ['cpu', 1],
    ['hostLoad', 1],
    ['hostMemoryUsed', 0.75],
    ['activeCalls', 64],
  ])('halves the share of a node whose %s is %d', async (gauge, value) => {
    const world = simulate({
      policy: { loadBalancing: { strategy: 'resource_aware' } },
      headroomOf: (node) => headroomOf(new Map(node === 'a' ? [[gauge, value]] : [])),
    })
    expect(await world.run(100)).toEqual([20, 40, 40])
  })

  it('chooses only nodes with the capacity, the least busy first', () => {
    const { dispatch } = simulate({ capacityOf: (node) => (node === 'a' ? {} : { gpu: 1 }) })
    const call = callOf('write', { resources: { gpu: 1, cpu: 64 } })
    dispatch.track('b', call)
    expect([
      dispatch.choose(call),
      dispatch.choose(call, { prefer: 'a' }),
      dispatch.choose(call, { prefer: 'b' }),
    ]).toEqual(['c', 'c', 'b'])
    expect(dispatch.choose({ ...call, resources: { gpu: 2 } })).toMatchObject({ code: 'bad-request' })
  })
})

describe('breakers', () => {
  it('limit test calls, reopen on a failed test call and close after enough successes', async () => {
    const world = simulate({ nodes: ['a'] })
    world.answer = () => unknown
    expect(await world.run(9)).toEqual([5])
    world.now += 30_000
    expect(await world.run(9)).toEqual([1])
    world.now += 30_000
    const trials = [1, 2, 3].map(() => world.dispatch.track('a', callOf('write')))
    expect(await world.run(1)).toEqual([0])
    expect([ok, ok, unknown].flatMap((outcome, at) => (trials[at](outcome), world.breakers()))).toEqual([
      'half-open',
      'closed',
      'closed',
    ])
  })

  it('do not let a client eject the last replica, even one that becomes the last later', async () => {
    const world = simulate()
    world.answer = () => internal
    await world.run(40)
    expect(world.breakers()).toEqual(['open', 'open', 'closed'])
    world.down = ['c']
    world.answer = () => ok
    expect(await world.call()).toBe(ok)
  })

  it('do not let a client eject the last healthy replica', async () => {
    const world = simulate({ nodes: ['a', 'b'], reasons: { b: 'health check failed' } })
    world.answer = () => internal
    expect(await world.run(9)).toEqual([9, 0])
    expect(world.breakers()).toEqual(['closed', 'closed'])
  })

  it('readmit a replica that a client ejected when the others drain', async () => {
    const world = simulate({ nodes: ['a', 'b'] })
    world.answer = (node) => (node === 'a' ? internal : ok)
    await world.run(10)
    expect(world.breakers()).toEqual(['open', 'closed'])
    Object.assign(world, { draining: ['b'], answer: () => ok })
    expect(await world.run(4)).toEqual([4, 0])
  })

  it.each([
    ['closed', 900, 100],
    ['open', 900, 10],
    ['open', 0, 1000],
  ])('end %s if calls of 1000 ms queue for %d ms and are lost after %d ms more', async (expected, queuedMs, runMs) => {
    const world = simulate({ nodes: ['a'], policy: { timeoutMs: 1000 } })
    const admission = new Admission({
      node: 'a',
      policyOf: () => ({ ...defaultRoutingPolicy, timeoutMs: 1000 }),
      capacity: { gpu: 1 },
      clock: { monotonic: () => world.now, after: () => ({ cancel() {} }) },
    })
    const execute = admission.admit(() => ((world.now += runMs), Promise.resolve(unknown)))
    const call = callOf('write', { timeoutMs: 1000, resources: { gpu: 1 } })
    world.answer = async () => {
      const release = await admission.reserve(call, caller.cancelled)
      const outcome = execute(call, caller, caller.cancelled)
      world.now += queuedMs
      release()
      return outcome
    }
    await world.run(5, 'write', call)
    expect(world.breakers()).toEqual([expected])
  })

  it.each([
    ['internal errors', internal, 'open'],
    ['other errors', { kind: 'error', error: '{"code":-32602}' }, 'closed'],
    ['oversized responses', oversized('s', 'sent too much'), 'closed'],
  ])('treat %s of workflow steps on other nodes like those of calls', async (_, outcome, expected) => {
    const world = simulate()
    const tools = makeTools({
      self: { node: 'self' },
      catalog: () => ({ all: { tools: { find: () => ({ server: 's', own: 'write' }) } } }),
      calls: world.dispatch,
      nextCallId: () => 'c',
    })
    const reported = await toAttemptOutcome(outcome, 1, { run: 'r' }, {})
    for (let step = 0; step < 5; step += 1) tools.track('a', { tool: 's__write', timeoutMs: null })(reported)
    expect(world.breakers()[0]).toBe(expected)
  })

  it.each(['tools/call', 'tasks/cancel'])("yield to a stateless client's follow-up %s", async (method) => {
    const world = simulate()
    world.answer = (node) => (node === 'a' ? unknown : ok)
    await world.run(15)
    world.answer = () => ok
    expect(await world.run(3, 'write', { method, continuation: { node: 'a' } })).toEqual([3, 0, 0])
    expect(world.breakers()[0]).toBe('open')
  })

  it.each([oversized('s', 'sent too much'), { kind: 'unknown', error: sessionEndedError }])(
    'neither count nor retry: $error.message',
    async (outcome) => {
      const world = simulate({ nodes: ['a'] })
      world.answer = () => outcome
      expect(await world.run(9, 'read')).toEqual([9])
    },
  )

  it('readmit a replica that has restarted', async () => {
    const world = simulate({ nodes: ['a'] })
    world.answer = () => unknown
    await world.run(5)
    world.state.catalogVersion += 1
    expect(await world.run(5)).toEqual([1])
  })

  it('yield to session affinity, which also rules out retries', async () => {
    const world = simulate({ isolation: 'session' })
    world.answer = (node) => (node === 'a' ? unknown : ok)
    expect((await world.run(30))[0]).toBe(5)
    world.pin = 'a'
    expect(await world.run(3, 'read', session)).toEqual([3, 0, 0])
  })
})

it('keeps a session on a server with tasks under isolation auto, despite a full queue or an open breaker', async () => {
  const shown = { initialize: '{"capabilities":{"tasks":{}}}', hasSession: false }
  const { isolation } = sharingOf({ isolation: 'auto', transport: 'stdio' }, handshakeOf(shown))
  const world = simulate({ isolation })
  const full = { kind: 'rejected', error: new OperatingError('overloaded', 'full', { details: { limit: 'queue' } }) }
  world.pin = 'a'
  for (const outcome of [full, unknown]) {
    world.answer = (node) => (node === 'a' ? outcome : ok)
    await world.run(30)
    expect(await world.run(3, 'read', session)).toEqual([3, 0, 0])
  }
  expect(world.breakers()[0]).toBe('open')
})

describe('retries', () => {
  it('back off with jitter on other replicas', async () => {
    const world = simulate()
    world.answer = () => unknown
    expect(await world.run(4, 'read')).toEqual([4, 4, 4])
    for (const [at, ms] of world.waits.entries())
      expect(Math.abs(ms / (at % 2 === 0 ? 100 : 200) - 0.75)).toBeLessThanOrEqual(0.25)
    expect(new Set(world.waits).size).toBeGreaterThan(2)
  })

  it('never report a call that may have run as not sent', async () => {
    const world = simulate()
    world.answer = (node) => (node === 'a' ? unknown : notSent)
    expect(await world.call('read')).toBe(unknown)
  })

  it('report the refusal of a replica, and not that others have gone', async () => {
    const world = simulate()
    const full = { kind: 'rejected', error: new OperatingError('overloaded', 'full') }
    const gone = { kind: 'not-sent', error: new OperatingError('not-here', 'gone') }
    world.answer = (node) => (node === 'a' ? full : gone)
    expect(await world.call('write')).toBe(full)
  })

  it('report why no replica serves, and not that the last one has gone', async () => {
    const world = simulate({ nodes: ['a'] })
    world.answer = (node) => (
      world.down.push(node),
      { kind: 'not-sent', error: new OperatingError('not-here', 'gone') }
    )
    expect((await world.call('write')).error).toMatchObject({
      code: 'server-unavailable',
      message: expect.stringContaining('no available replica'),
    })
  })

  it('stay within the budget', async () => {
    const world = simulate({
      nodes: ['a'],
      policy: { circuitBreaker: { enabled: false }, retry: { ...defaultRoutingPolicy.retry, initialDelayMs: 0 } },
    })
    Object.assign(world, { answer: () => unknown, latency: () => 0 })
    await world.run(500, 'read')
    expect((await world.run(1000, 'read'))[0]).toBeCloseTo(1200, -1)
  })

  it('wait for a replica only at the start of an outage', async () => {
    const world = simulate({ nodes: ['a'] })
    world.down = ['a']
    await world.call('write')
    expect(world.now).toBe(0)
    await world.run(3, 'read')
    expect(world.now).toBe(15_000)
  })

  it('stop waiting for a replica when this node stops, and say that nothing was sent', async () => {
    const world = simulate({ nodes: ['a'], policy: { isRescheduled: true, leaseMs: 10_000 } })
    Object.defineProperty(world, 'down', { get: () => (world.now >= 1000 && world.dispatch.stop(), ['a']) })
    expect(await world.call('write')).toMatchObject({ kind: 'not-sent', error: { code: 'stopped' } })
    expect(world.now).toBe(1000)
  })

  it('wait out the lease of an exclusive server as well', async () => {
    const world = simulate({ nodes: ['a'], policy: { isRescheduled: true, leaseMs: 10_000 } })
    world.down = ['a']
    await world.call('write')
    expect(world.now).toBe(25_000)
  })

  it.each([
    ['not-sent', 'not-here'],
    ['rejected', 'not-here'],
    ['rejected', 'draining'],
  ])('follow a replica that is gone (%s, %s) before the state says where to', async (kind, code) => {
    const world = simulate({ nodes: ['a', 'b'], policy: { isRescheduled: true } })
    world.answer = (node) => (node === 'a' ? { kind, error: new OperatingError(code, 'gone') } : ok)
    Object.defineProperty(world, 'down', { get: () => (world.now < 1000 ? ['b'] : []) })
    expect([await world.call('write'), world.tried]).toEqual([ok, ['a', 'b']])

    const stuck = simulate({ nodes: ['a'], policy: { isRescheduled: true } })
    stuck.answer = world.answer
    expect([await stuck.call('write'), stuck.tried, stuck.now]).toMatchObject([{ kind }, ['a'], 5010])
  })

  it('do not apply to callOn, while stages do', async () => {
    const world = simulate()
    const ends = []
    world.answer = () => unknown
    const record = observing(({ node, outcome }) => ends.push([node, outcome.kind]), { clock: realClock })
    world.dispatch.routeAfter([record])
    await world.dispatch.callOn('b', callOf('read'), caller)
    world.dispatch.routeAfter([record, guarding(() => new OperatingError('denied', 'no'), new WaitingCalls())])
    await world.dispatch.callOn('b', callOf('read'), caller)
    expect([world.tried, ends]).toEqual([
      ['b'],
      [
        ['b', 'unknown'],
        [null, 'rejected'],
      ],
    ])
  })
})

it('holds a reservation until it is released, and drops a cancelled call from the queue', async () => {
  const admission = new Admission({
    node: 'a',
    policyOf: () => defaultRoutingPolicy,
    capacity: { gpu: 1 },
    clock: realClock,
  })
  const execute = admission.admit(() => Promise.resolve(ok))
  const call = callOf('write', { resources: { gpu: 1 } })
  const release = await admission.reserve(call, caller.cancelled)
  const cancelled = new AbortController()
  const waiting = [cancelled.signal, caller.cancelled].map((signal) => execute(call, caller, signal))
  cancelled.abort()
  expect(admission.usage()).toMatchObject({ inUse: { gpu: 1 }, queued: 1 })
  release()
  expect(await Promise.all(waiting)).toEqual([{ kind: 'cancelled' }, ok])
  expect(admission.usage().inUse).toEqual({})
})

it('holds queued calls to a lowered concurrencyMax', async () => {
  let concurrencyMax = 2
  const answers = []
  const admission = new Admission({
    node: 'a',
    policyOf: () => ({ ...defaultRoutingPolicy, concurrencyMax }),
    capacity: {},
    clock: { monotonic: () => 0, after: () => ({ cancel() {} }) },
  })
  const execute = admission.admit(() => new Promise((resolve) => answers.push(resolve)))
  const calls = [1, 2, 3].map(() => execute(callOf('write'), caller, new AbortController().signal))
  concurrencyMax = 1
  admission.policiesChanged()
  for (const [at, queued] of [1, 0].entries()) {
    answers[at](ok)
    await calls[at]
    expect(admission.usage()).toMatchObject({ active: 1, queued })
  }
})

describe('results with isError', () => {
  const toolError = { kind: 'result', result: '{"content":[],"isError": true}' }

  it.each(balancingStrategies)(
    'take a replica out while its siblings succeed, until it recovers, under %s',
    async (strategy) => {
      const world = simulate({ policy: { loadBalancing: { strategy } } })
      world.answer = (node) => (node === 'a' ? toolError : ok)
      await world.run(60)
      expect((await world.run(300))[0]).toBe(0)
      world.now += 60_000
      expect((await world.run(300))[0]).toBe(1)
      world.answer = () => ok
      world.now += 60_000
      expect((await world.run(300))[0]).toBeGreaterThan(60)
    },
  )

  it.each([1, 0.9, 0.5, 0.1])('eject no replica if a share of %s of all calls gets them', async (share) => {
    const changes = []
    const world = simulate({ breakerChanged: (...change) => changes.push(change) })
    const random = new Random(3)
    if (share === 1) await world.run(300)
    world.answer = () => (random.below(1000) < share * 1000 ? toolError : ok)
    await world.run(5000)
    expect(changes).toEqual([])
  })
})
