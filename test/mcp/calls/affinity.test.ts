import { describe, expect, it } from 'vitest'
import type { Call, Caller, Outcome } from '../../../src/mcp/calls/call.ts'
import { awayWaitMs } from '../../../src/mcp/calls/pinned-node.ts'
import { Dispatch } from '../../../src/mcp/calls/dispatch.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { routingOver } from '../routing/router-under-test.ts'
import { View } from '../../../src/mcp/routing/view.ts'
import type { Replica } from '../../../src/model/server/replica.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { defaultRoutingPolicy, type RoutingPolicy } from '../../../src/model/server/routing-policy.ts'
import { sharingOf } from '../../../src/model/server/sharing.ts'
import { indexed, member, replica } from '../routing/replicas.ts'
import { WaitingCalls } from '../../../src/mcp/calls/waiting-calls.ts'

const waitingCalls = new WaitingCalls()

const done: Outcome = { kind: 'result', result: asJsonText('{}') }
const failed: Outcome = { kind: 'error', error: asJsonText('{"code":-32603,"message":"no"}') }
const gone: Outcome = { kind: 'not-sent', error: new OperatingError('server-unavailable', 'no') }
const refused: Outcome = { kind: 'rejected', error: new OperatingError('server-failed', 'too many requests') }
const nodes = ['n1', 'n2', 'n3', 'n4', 'n5']
const caller: Caller = { onEvent: () => undefined, cancelled: new AbortController().signal, left: null }

/**
 * A server on five nodes, or on those in `on`. `tried` records where each call went, `pins` each session's node, and
 * `outcomes` the results. Nodes in `away` are alive but unreachable, and those in `dead` are dead. `waited` receives
 * the time after each pause.
 */
function cluster(
  isolation: Replica['isolation'],
  options: {
    on?: string[]
    asks?: boolean
    down?: string[]
    refuses?: string[]
    fails?: string[]
    leaves?: string[]
    away?: string[]
    dead?: string[]
    suspects?: string[]
    waited?: (ms: number) => void
    performing?: (node: string, call: Call) => Outcome | void
    policy?: Partial<RoutingPolicy>
    tools?: object[]
    statusOf?: (node: string) => Replica['status']
  } = {},
) {
  const { away = [], dead = [], suspects = [] } = options
  const tried: string[] = []
  const outcomes: Outcome[] = []
  const continued: (boolean | undefined)[] = []
  const pins = new Map<string, NodeId>()
  let [now, version] = [0, 0]
  const policy = { ...defaultRoutingPolicy, ...options.policy }
  const replicaOn = (node: string): Replica => {
    const made = replica({ server: 'files', node, isolation })
    const offer = { ...made.offer, tools: JSON.stringify(options.tools ?? []) }
    return { ...made, offer, status: options.statusOf?.(node) ?? 'ready' }
  }
  const perform = (node: string, given: Call): Promise<Outcome> => {
    const { origin } = given
    tried.push(node)
    continued.push(origin?.isContinued)
    const scripted = options.performing?.(node, given)
    if (scripted?.kind !== undefined) return Promise.resolve(scripted)
    if (options.refuses?.includes(node) === true) return Promise.resolve(refused)
    if (options.leaves?.includes(node) === true) return Promise.resolve({ kind: 'left' })
    if (options.fails?.includes(node) === true) return Promise.resolve(failed)
    return Promise.resolve(options.down?.includes(node) === true ? gone : done)
  }
  const dispatch = new Dispatch({
    ...routingOver(
      new View({
        self: 'n1' as NodeId,
        state: indexed({
          get catalogVersion() {
            return (version += 1)
          },
          members: () => nodes.map((node) => member(node)),
          replicas: () => (options.on ?? nodes).map(replicaOn),
        }),
        reachable: (node) => !away.includes(node) && !dead.includes(node),
        draining: () => false,
        liveness: (node) => (dead.includes(node) ? null : suspects.includes(node) ? 'suspect' : 'alive'),
      }),
      { policyOf: () => policy },
    ),
    here: { call: (given) => perform('n1', given), resume: () => expect.fail() },
    peers: { call: (node, given) => perform(node, given), resume: () => expect.fail() },
    sessions: {
      asks: () => options.asks ?? false,
      distancesOf: () => undefined,
      pinOf: (session) => pins.get(session),
      pin: (session, _, node) => pins.set(session, node),
    },
    principals: { pinOf: (id) => pins.get(`by ${id}`), pin: (id, _, node) => pins.set(`by ${id}`, node) },
    waiting: waitingCalls,
    linkWaitMs: () => 700,
    clock: {
      monotonic: () => now,
      after(ms, fire) {
        now += ms
        options.waited?.(now)
        queueMicrotask(fire)
        return { cancel: () => undefined }
      },
    },
    log: silentLog,
  })
  let calls = 0
  const call = async (session: string | null, given: Partial<Call> = {}): Promise<readonly string[]> => {
    const before = tried.length
    const routed: string[] = []
    const origin =
      session === null
        ? null
        : { session: session as SessionId, requestId: asJsonText('1'), isKept: false, isContinued: false }
    const id = `n1.1.${(calls += 1)}` as CallId
    const made = { id, server: 'files' as ServerName, method: 'tools/call', params: asJsonText('{}'), timeoutMs: null }
    const listening = { ...caller, routed: (node: NodeId) => routed.push(node) }
    outcomes.push(await dispatch.call({ ...made, origin, ...given }, listening))
    expect(routed).toEqual(tried.slice(before))
    return routed
  }
  const callAll = async (sessions: readonly (string | null)[]): Promise<readonly string[]> => {
    const went: string[] = []
    for (const session of sessions) went.push(...(await call(session)))
    return went
  }
  return { dispatch, call, callAll, pins, outcomes, continued, elapsedMs: () => now }
}

describe('session affinity', () => {
  it.each<[Replica['isolation'], boolean]>([
    ['session', false],
    ['session', true],
    ['asking', true],
  ])(
    'with isolation %s (accepts server requests: %s), the first result pins the session to one node',
    async (isolation, asks) => {
      const { call, callAll, pins } = cluster(isolation, { asks })
      const [first] = await call('s1')
      expect(pins.get('s1')).toBe(first)
      for (let n = 0; n < 5; n += 1) expect(await call('s1')).toEqual([first])
      expect(await callAll(['a', 'b', 'c', 'd', 'e', 'f'])).toEqual(
        ['a', 'b', 'c', 'd', 'e', 'f'].map((id) => pins.get(id)),
      )
      expect(new Set(pins.values()).size).toBeGreaterThan(1)
    },
  )

  it.each<[Replica['isolation'], boolean]>([
    ['shared', true],
    ['asking', false],
  ])(
    'with isolation %s (accepts server requests: %s), calls are balanced and nothing is pinned',
    async (isolation, asks) => {
      const { callAll, pins } = cluster(isolation, { asks })
      expect(new Set(await callAll(nodes.map(() => 's1'))).size).toBe(5)
      expect(pins.size).toBe(0)
    },
  )

  it.each<[string, Partial<Call>]>([
    ['resources/subscribe', { method: 'resources/subscribe' }],
    ['resources/unsubscribe', { method: 'resources/unsubscribe' }],
    ['tasks/get', { method: 'tasks/get' }],
    ['a call that begins a task', { params: asJsonText('{"name":"x","task":{"ttl":1}}') }],
  ])('%s goes to the pinned node even on a shared server', async (_, given) => {
    const { call, pins } = cluster('shared')
    pins.set('s1', 'n4' as NodeId)
    expect(await call('s1', given)).toEqual(['n4'])
    expect(await call('s1', given)).toEqual(['n4'])
    expect(await call('s1', { params: asJsonText('{"arguments":{"task":1}}') })).not.toEqual(await call('s1'))
  })

  it('a session moves for good when its node cannot take a call', async () => {
    const down = ['n4']
    const { call, pins } = cluster('session', { down })
    pins.set('s1', 'n4' as NodeId)
    const went = await call('s1')
    expect(went[0]).toBe('n4')
    expect(went.length).toBe(2)
    down.pop()
    expect(await call('s1')).toEqual([went[1]])
  })

  it('a rejection does not move a pinned session, but an unpinned one fails over', async () => {
    const { call, pins } = cluster('session', { refuses: ['n4'] })
    pins.set('s1', 'n4' as NodeId)
    expect(await call('s1')).toEqual(['n4'])
    expect(pins.get('s1')).toBe('n4')
    const fresh = Array.from({ length: 40 }, (_, at) => `new-${at}`)
    for (const session of fresh) await call(session)
    expect(fresh.map((session) => pins.get(session))).not.toContain('n4')
  })

  it('an error does not create a pin, but moves one from a dead node', async () => {
    const fails = [...nodes]
    const { call, pins, continued } = cluster('session', { fails, dead: ['n4'] })
    const first = await call('s1')
    expect(pins.size).toBe(0)
    pins.set('s1', 'n4' as NodeId)
    expect(await call('s1')).toEqual(first)
    expect(pins.get('s1')).toBe(first[0])
    expect(continued).toEqual([false, true])
  })

  it('an earlier call does not undo the pin of a later one', async () => {
    const on = ['n2', 'n3']
    const { call, pins } = cluster('session', {
      on,
      performing: (node) => pins.set('s1', on.find((other) => other !== node) as NodeId),
    })
    const [first] = await call('s1')
    expect(pins.get('s1')).not.toBe(first)
  })

  it('a call whose client left pins its node', async () => {
    const { call, pins } = cluster('session', { leaves: nodes })
    const [first] = await call('s1')
    expect(pins.get('s1')).toBe(first)
  })

  it('calls without a session have no affinity', async () => {
    const { callAll, pins } = cluster('session')
    expect(new Set(await callAll(nodes.map(() => null))).size).toBe(5)
    expect(pins.size).toBe(0)
  })
})

describe('a session whose pinned node is unreachable', () => {
  const setting = (isolation: Replica['isolation'], options: Parameters<typeof cluster>[1] = {}) => {
    const made = cluster(isolation, { asks: true, ...options })
    made.pins.set('s1', 'n4' as NodeId)
    return made
  }

  it('waits for the link while the node is alive and stays on it', async () => {
    const away = ['n4']
    const { call, elapsedMs } = setting('session', { away, waited: (ms) => ms >= 400 && away.pop() })
    expect(await call('s1')).toEqual(['n4'])
    expect(elapsedMs()).toBeLessThan(500)
  })

  it('gets a retryable error and stays pinned if the link does not return', async () => {
    const { call, pins, outcomes, elapsedMs } = setting('session', { away: ['n4'] })
    expect(await call('s1')).toEqual([])
    expect(outcomes).toMatchObject([{ kind: 'not-sent', error: { code: 'server-unavailable', retry: 'after' } }])
    expect([pins.get('s1'), elapsedMs()]).toEqual(['n4', awayWaitMs])
  })

  it('moves after the wait if the server is not known to hold state for it', async () => {
    const { call, pins } = setting('asking', { away: ['n4'] })
    const [went] = await call('s1')
    expect(went).not.toBe('n4')
    expect(pins.get('s1')).toBe(went)
  })

  it('moves after the usual link wait if the node is suspect', async () => {
    const suspects: string[] = []
    const { call, elapsedMs } = setting('session', { away: ['n4'], suspects, waited: () => suspects.push('n4') })
    const [went] = await call('s1')
    expect([went === 'n4', elapsedMs()]).toEqual([false, 700])
  })

  it('moves as soon as the node is declared dead', async () => {
    const dead: string[] = []
    const { call, pins, elapsedMs } = setting('session', {
      away: ['n4'],
      dead,
      waited: (ms) => ms >= 1000 && dead.push('n4'),
    })
    const [went] = await call('s1')
    expect([went === 'n4', pins.get('s1'), elapsedMs()]).toEqual([false, went, 1000])
  })

  it.each(['lives', 'has died'])('follows a pin that another call has moved while its old node %s', async (how) => {
    const dead: string[] = []
    const { call, pins, elapsedMs } = setting('session', {
      away: ['n4'],
      dead,
      waited(ms) {
        if (ms < 1000) return
        pins.set('s1', other)
        if (how === 'has died') dead.push('n4')
      },
    })
    // Pick a node that hashing would not choose.
    const [chosen] = await cluster('session', { on: nodes.filter((node) => node !== 'n4') }).call('s1')
    const other = nodes.find((node) => node !== chosen && node !== 'n4') as NodeId
    expect(await call('s1')).toEqual([other])
    expect([pins.get('s1'), elapsedMs()]).toEqual([other, 1000])
  })

  it('stops waiting and sends nothing when the call is cancelled through another node', async () => {
    const away = ['n4']
    const { call, outcomes, elapsedMs } = setting('session', {
      away,
      waited(ms) {
        const [mine, others] = ['s1', 's2'] as [SessionId, SessionId]
        waitingCalls.cancelRequest(others, asJsonText('1'))
        waitingCalls.cancelRequest(mine, asJsonText('2'))
        if (ms >= 1000) waitingCalls.cancelRequest(mine, asJsonText('1'))
      },
    })
    expect(await call('s1')).toEqual([])
    expect([outcomes, elapsedMs()]).toEqual([[{ kind: 'cancelled' }], 1000])
    away.pop()
    expect(await call('s1')).toEqual(['n4'])
  })

  it('gets an unknown outcome for a task whose node is dead', async () => {
    const { call, outcomes } = setting('session', { on: ['n4'], dead: ['n4'] })
    for (const method of ['tasks/get', 'tasks/result', 'tasks/cancel', 'tasks/list', 'tools/call'])
      await call('s1', { method })
    expect(outcomes.map(({ kind }) => kind)).toEqual(['unknown', 'unknown', 'unknown', 'not-sent', 'not-sent'])
    expect(outcomes[0]).toMatchObject({ error: { code: 'outcome-unknown', retry: 'outcome-unknown' } })
  })
})

const writes = [{ name: 'read', annotations: { readOnlyHint: true } }, { name: 'write' }]
const readOnly = { requires: [], resources: {}, timeoutMs: null, readOnly: true, idempotent: false }
const sixTimes = (session: string | null) => Array.from({ length: 6 }, () => session)
const lost: Outcome = { kind: 'unknown', error: new OperatingError('outcome-unknown', 'no answer') }

describe('affinity: auto', () => {
  const auto = { policy: { affinity: 'auto' }, tools: writes } as const

  it('keeps a session on one replica of a shared server, and spreads sessions and sessionless calls', async () => {
    const { callAll, pins } = cluster('shared', auto)
    expect(new Set(await callAll(sixTimes('s')))).toEqual(new Set([pins.get('s')]))
    expect(new Set(await callAll(Array.from('abcdefghijkl'))).size).toBeGreaterThan(2)
    expect(new Set(await callAll(sixTimes(null))).size).toBe(5)
  })

  it.each([
    ['the server', { tools: writes.slice(0, 1) }],
    ['the operator', { policy: { affinity: 'auto', tools: new Map([['write', readOnly]]) } }],
  ])('balances every call if %s marks all tools as read-only', async (_, options) => {
    const { callAll, pins } = cluster('shared', { ...auto, ...options })
    expect(new Set(await callAll(sixTimes('s'))).size).toBe(5)
    expect(pins.size).toBe(0)
  })

  it.each([
    ['on the pin while it lives', false],
    ['elsewhere once the pin is dead', true],
  ])('repeats an unanswered read %s', async (_, dies) => {
    const dead: string[] = []
    let isNextLost = false
    const { call, outcomes } = cluster('shared', {
      ...auto,
      on: ['n2', 'n3', 'n4'],
      dead,
      policy: { affinity: 'auto', tools: new Map([['read', readOnly]]) },
      performing(node) {
        if (!isNextLost) return undefined
        isNextLost = false
        if (dies) dead.push(node)
        return lost
      },
    })
    const [pin] = await call('s')
    isNextLost = true
    const [first, second] = await call('s', { params: asJsonText('{"name":"read"}') })
    expect([first, second === pin, outcomes.at(-1)]).toEqual([pin, !dies, done])
  })

  it('refuses a call, rather than show other data, while the pin is alive and unreachable', async () => {
    const away: string[] = []
    const { call, outcomes, dispatch } = cluster('shared', { ...auto, on: ['n2', 'n3'], away })
    away.push(...(await call('s')))
    expect(await call('s')).toEqual([])
    expect(outcomes.at(-1)).toMatchObject({ kind: 'not-sent', error: { code: 'server-unavailable' } })
    const step = { server: 'files', method: 'tools/call', params: '{}' }
    expect(dispatch.choose(step, { run: { key: 'run', pin: away[0] } })).toMatchObject({ code: 'server-unavailable' })
  })
})

describe('affinity: principal', () => {
  const as = (id: string) => ({ context: { principal: { id, roles: [] } } })

  it("keeps a principal's sessions and sessionless calls together, and spreads principals", async () => {
    const { call } = cluster('shared', { policy: { affinity: 'principal' } })
    const homes = new Set<string>()
    for (const id of 'abcdefghijkl') {
      const went = [...(await call(null, as(id))), ...(await call(`${id}1`, as(id))), ...(await call(`${id}2`, as(id)))]
      expect(new Set(went).size).toBe(1)
      homes.add(went[0])
    }
    expect(homes.size).toBeGreaterThan(2)
  })

  it('stays where it moved to when its first replica returns', async () => {
    const dead: string[] = []
    const { call } = cluster('shared', { policy: { affinity: 'principal' }, on: ['n2', 'n3', 'n4'], dead })
    dead.push(...(await call(null, as('a'))))
    const moved = await call(null, as('a'))
    expect(moved).not.toEqual(dead)
    dead.length = 0
    expect(await call('new session', as('a'))).toEqual(moved)
  })

  it('is not decided by a ping that only loads listings, and may end after the first call has begun', async () => {
    const dead: string[] = []
    const { call } = cluster('shared', { policy: { affinity: 'principal' }, on: ['n2', 'n3', 'n4'], dead })
    const ping = { ...as('a'), method: 'ping' }
    const home = await call(null, ping)
    dead.push(...home)
    expect(await call(null, ping)).not.toEqual(home)
    dead.length = 0
    expect(await call(null, as('a'))).toEqual(home)
  })
})

describe('a call to a starting server', () => {
  const startingUntil = (readyAtMs: number, then: Replica['status']) => {
    let status: Replica['status'] = 'starting'
    const waited = (ms: number) => void (status = ms >= readyAtMs ? then : status)
    return cluster('shared', { on: ['n2'], statusOf: () => status, waited })
  }

  it('waits for the start', async () => {
    expect(await startingUntil(40_000, 'ready').call(null)).toEqual(['n2'])
  })

  it.each([
    ['its own timeout', { timeoutMs: 3000 }, Infinity, 3000],
    ["the server's timeout", {}, Infinity, 60_000],
    ['a failed start', {}, 1000, 1000],
    ['once, if it is a list', { method: 'tools/list' }, Infinity, 0],
  ])('is refused at %s', async (_, given, failsAtMs, expectedMs) => {
    const { call, outcomes, elapsedMs } = startingUntil(failsAtMs, 'failed')
    await call(null, given)
    expect(outcomes).toMatchObject([{ kind: 'not-sent', error: { code: 'server-unavailable' } }])
    expect(Math.abs(elapsedMs() - expectedMs)).toBeLessThanOrEqual(200)
  })
})

describe('spread users', () => {
  const error = new OperatingError('overloaded', 'its memory is in use', { details: { limit: 'processes' } })
  const by = (user) => ({ context: { principal: { id: user, roles: [] } } })

  /** Three nodes with capacity for two processes each. Unless `isBusy`, a full node may evict its oldest. */
  function threeNodes({ isBusy = false } = {}) {
    const running = { n1: [], n2: [], n3: [] }
    const evicted = []
    const made = cluster('session', {
      on: Object.keys(running),
      policy: {
        spreadsUsers: true,
        affinity: 'principal',
        sharing: sharingOf({ isolation: 'principal', transport: 'stdio' }),
      },
      performing(node, { context, skipsEviction }) {
        const [here, user] = [running[node], context.principal.id]
        if (here.includes(user)) return done
        if (here.length === 2 && (isBusy || skipsEviction)) return { kind: 'rejected', error }
        if (here.push(user) > 2) evicted.push(here.shift())
        return done
      },
    })
    const callAs = async (users) => {
      for (const user of users) await made.call(null, by(user))
    }
    return { ...made, running, evicted, callAs }
  }

  it('fill every node before anyone is evicted, and stay with their processes', async () => {
    const { call, callAs, running, evicted, outcomes } = threeNodes()
    await callAs('abcdef')
    expect(evicted).toEqual([])
    for (const [node, users] of Object.entries(running))
      for (const user of users) expect(await call(null, by(user))).toEqual([node])
    await callAs('g')
    expect(evicted).toHaveLength(1)
    expect(outcomes).toEqual(Array.from({ length: 13 }, () => done))
  })

  it('move to a node with capacity once their own process is gone', async () => {
    const { call, callAs, running, evicted, pins } = threeNodes()
    await callAs('abcdefg')
    const [user] = evicted
    const other = Object.keys(running).find((node) => node !== pins.get(`by ${user}`))
    running[other].pop()
    await call(null, by(user))
    expect([pins.get(`by ${user}`), evicted]).toEqual([other, [user]])
  })

  it('are told what would help if no node has capacity', async () => {
    const { callAs, outcomes, pins } = threeNodes({ isBusy: true })
    await callAs('abcdefg')
    expect(outcomes.at(-1)).toMatchObject({ kind: 'rejected', error: { code: 'overloaded', retry: 'after' } })
    expect(outcomes.at(-1).error.message).toMatch(/no node has capacity.*tried n1, n2, n3.*--stateless/)
    expect(pins.has('by g')).toBe(false)
  })
})
