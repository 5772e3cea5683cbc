import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { asJsonText } from '../../../../../src/std/json/json-text.ts'
import { StoredProcessRecords } from '../../../../../src/features/servers/bindings/process-records.ts'
import { processesState } from '../../../../../src/features/servers/bindings/state.ts'
import { Random } from '../../../../../src/std/random.ts'
import { countingClock } from '../../../../counting-clock.ts'
import { memoryState } from '../../../../doubles/memory-state.ts'
import type { UpstreamLimits } from '../../../../../src/mcp/upstream/limits.ts'
import type { ConfiguredServer } from '../../../../../src/model/server/configured-server.ts'
import type { ServerName, SessionId } from '../../../../../src/model/ids.ts'
import { waitFor } from '../../../../wait.ts'
import {
  addSession,
  parseMessage,
  isAlive,
  messageOf,
  resultOf,
  startUpstreams,
  stdioServer,
  testNode,
  type Received,
  type UnderTest,
} from '../upstreams-under-test.ts'

let running: UnderTest[] = []
let folder: string
let record: string

beforeEach(() => {
  folder = mkdtempSync(path.join(tmpdir(), 'quorate-sessions-'))
  record = path.join(folder, 'record')
})

afterEach(async () => {
  await Promise.all(running.map((one) => one.stop()))
  running = []
  rmSync(folder, { recursive: true, force: true })
})

const askable = { capabilities: { elicitation: {}, roots: { listChanged: true } } }
const name = 'sessions' as ServerName

async function start(
  server: Partial<ConfiguredServer> = {},
  { env = {}, limits = {} }: { env?: Record<string, string>; limits?: Partial<UpstreamLimits> } = {},
): Promise<UnderTest> {
  const test = await startUpstreams([{ ...stdioServer(name, { SESSIONS_RECORD: record, ...env }), ...server }], {
    exitGraceMs: 200,
    ...limits,
  })
  running.push(test)
  await test.ready(name)
  return test
}

type Who = { pid: number; client: Record<string, unknown>; said: string[] }

/** Expects the first call after a lost process to report the loss instead of being forwarded. */
async function expectStateLoss(test: UnderTest, session: SessionId): Promise<void> {
  const outcome = await test.call(name, 'who', {}, { session })
  expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
  expect(messageOf(outcome)).toContain("lost this session's state")
}

async function who(test: UnderTest, session?: SessionId): Promise<Who> {
  const outcome = await test.call(name, 'who', {}, session === undefined ? {} : { session })
  return resultOf(outcome).structuredContent as unknown as Who
}

/** Gives a session a revision that the server's handshake accepts. */
const repair = (test: UnderTest, session: SessionId): unknown =>
  Object.assign(test.sessions.get(session) ?? {}, { protocolVersion: '2025-06-18' })
const pids = (): number[] => (existsSync(record) ? readFileSync(record, 'utf8').trim().split('\n').map(Number) : [])
const notificationsFor = (test: UnderTest, session: SessionId): Received[] =>
  test.notified.filter((notification) => notification.session === session).map(({ message }) => parseMessage(message))
const subscriptionsTo = (...uris: string[]) => uris.map((uri) => ({ server: name, uri }))
const pinned = { pins: new Map([[name, testNode]]) }

describe('a stdio server with isolation auto', () => {
  it("starts a process, with the client's handshake, for each session that accepts server requests, and shares one among the rest", async () => {
    const test = await start()
    expect(test.upstreams.statuses().get(name)?.isolation).toBe('asking')
    const [a, b] = [addSession(test, 'a', askable), addSession(test, 'b', askable)]
    const [c, d] = [addSession(test, 'c'), addSession(test, 'd')]
    const [first, again, other, plain, plainToo] = [
      await who(test, a),
      await who(test, a),
      await who(test, b),
      await who(test, c),
      await who(test, d),
    ]
    expect(again.pid).toBe(first.pid)
    expect(new Set([first.pid, other.pid, plain.pid]).size).toBe(3)
    expect(plainToo.pid).toBe(plain.pid)
    expect(first.client).toEqual({
      protocolVersion: '2025-06-18',
      ...askable,
      clientInfo: { name: 'client a', version: '1.0' },
    })
    expect(plain.client).toMatchObject({ capabilities: {}, clientInfo: { name: 'quorate' } })
    expect(first.said).toEqual(['notifications/initialized'])
    expect(test.upstreams.ownConnections(name)).toBe(2)
  })

  it('starts a process for every session if it supports tasks', async () => {
    const test = await start({}, { env: { SESSIONS_CAPABILITIES: '{"tasks":{}}' } })
    expect(test.statuses.map(({ isolation }) => isolation)).toEqual(['asking', 'session'])
    const [c, d] = [addSession(test, 'c'), addSession(test, 'd')]
    expect((await who(test, c)).pid).not.toBe((await who(test, d)).pid)
    // An operator's call has no session.
    expect((await who(test)).client).toMatchObject({ clientInfo: { name: 'quorate' } })
  })

  it('shares one process if it is configured as shared', async () => {
    const test = await start({ isolation: 'shared' })
    const [a, b] = [addSession(test, 'a', askable), addSession(test, 'b', askable)]
    expect((await who(test, a)).pid).toBe((await who(test, b)).pid)
  })
})

describe("the node's own process", () => {
  it('steps aside for the only client, and returns after it', async () => {
    const test = await start({}, { limits: { mainReturnMs: 10 } })
    const a = addSession(test, 'a', askable)
    const { pid } = await who(test, a)
    expect(pids().filter((each) => isAlive(each))).toEqual([pid])
    test.upstreams.sessionsEnded([a])
    await waitFor('its return', () => pids().length === 3)
    expect(test.statuses.map(({ status }) => status)).not.toContain('failed')
  })

  it('stays to watch the tools of a pinned server', async () => {
    const test = await start({ pinning: 'report' })
    await who(test, addSession(test, 'a', askable))
    expect(pids().filter((each) => isAlive(each))).toHaveLength(2)
  })

  it('stays once a client may have left state in it', async () => {
    const test = await start()
    const { pid } = await who(test)
    await who(test, addSession(test, 'a', askable))
    expect((await who(test)).pid).toBe(pid)
  })
})

describe('a per-session process', () => {
  it('ends with its session, and its calls have an unknown outcome', async () => {
    const test = await start({ isolation: 'session' })
    const a = addSession(test, 'a')
    const { pid } = await who(test, a)
    const received: Received[] = []
    const call = test.call(
      name,
      'pause',
      { ms: 20, beats: 10_000 },
      { session: a, received, meta: { progressToken: 1 } },
    )
    await waitFor('the call to start', () => received.length > 0)
    test.sessions.delete(a)
    test.upstreams.sessionsEnded([a])
    expect((await call).kind).toBe('unknown')
    await waitFor('the process to end', () => !isAlive(pid))
    const outcome = await test.call(name, 'who', {}, { session: a })
    expect(outcome).toMatchObject({ kind: 'rejected', error: { code: 'not-found' } })
  })

  it('is evicted at the limit if it is least recently used, and a call is refused if all are busy', async () => {
    const test = await start({ isolation: 'session', isolatedMax: 2 })
    const [a, b, c] = [addSession(test, 'a'), addSession(test, 'b'), addSession(test, 'c')]
    const [first, second] = [await who(test, a), await who(test, b)]
    await who(test, a)
    const third = await who(test, c)
    await waitFor('the one longest unused to end', () => !isAlive(second.pid))
    expect([isAlive(first.pid), isAlive(third.pid)]).toEqual([true, true])
    const calls = [a, c].map((session) => test.call(name, 'pause', { ms: 300, beats: 0 }, { session }))
    const refused = await test.call(name, 'who', {}, { session: b })
    expect(refused).toMatchObject({
      kind: 'rejected',
      error: { code: 'overloaded', retry: 'after', retryAfterMs: 5000 },
    })
    expect((await Promise.all(calls)).map(({ kind }) => kind)).toEqual(['result', 'result'])
  })

  it('that cannot be opened leaves the call unsent and reports the cause', async () => {
    const test = await start({ isolation: 'session' })
    const a = addSession(test, 'a', { protocolVersion: '1999-01-01' })
    const outcome = await test.call(name, 'who', {}, { session: a })
    expect(outcome.kind).toBe('not-sent')
    expect(messageOf(outcome)).toBe(
      'server sessions failed to open a per-session connection (server sessions uses MCP revision 1999-01-01, which is not supported)',
    )
    expect(test.upstreams.ownConnections(name)).toBe(0)
  })

  it('that fails to start is not respawned by every call', async () => {
    const test = await start(
      { isolation: 'session' },
      { limits: { restartDelayMinMs: 300, restartDelayMaxMs: 300, mainReturnMs: 600_000 } },
    )
    const [a, b] = [addSession(test, 'a', { protocolVersion: '1999-01-01' }), addSession(test, 'b')]
    const messages: string[] = []
    for (let call = 1; call <= 5; call += 1) {
      const outcome = await test.call(name, 'who', {}, { session: a })
      expect(outcome).toMatchObject({ kind: 'not-sent', error: { code: 'server-unavailable' } })
      messages.push(messageOf(outcome))
    }
    expect(messages[4]).toMatch(/^server sessions lost its per-session connection; retry in \d+ ms$/)
    // The node's own process returns once, to show that the server still starts.
    await waitFor('its return', () => pids().length >= 3)
    expect(pids()).toHaveLength(3)
    await who(test, b)
    repair(test, a)
    await waitFor('its time', async () => (await test.call(name, 'who', {}, { session: a })).kind === 'result')
    expect(pids()).toHaveLength(5)
  })

  it('starts at the limit only after the one that it displaces has exited', async () => {
    const test = await start({ isolation: 'session', isolatedMax: 2 }, { env: { SESSIONS_STAYS: '1' } })
    for (const id of ['a', 'b', 'c', 'd']) {
      await who(test, addSession(test, id))
      expect(pids().filter((pid) => isAlive(pid)).length).toBeLessThanOrEqual(2)
    }
    expect(pids()).toHaveLength(5)
  })

  it('without subscriptions is evicted before one that has them', async () => {
    const test = await start({ isolation: 'session', isolatedMax: 2 })
    const [a, b, c] = [addSession(test, 'a'), addSession(test, 'b'), addSession(test, 'c')]
    const [first, second] = [await who(test, a), await who(test, b)]
    addSession(test, 'a', { subscriptions: subscriptionsTo('a://1'), ...pinned })
    await who(test, c)
    await waitFor('the other to end', () => !isAlive(second.pid))
    expect(isAlive(first.pid)).toBe(true)
  })

  it('that is still opening neither delays a cancellation nor receives the cancelled call', async () => {
    const test = await start({ isolation: 'session' })
    const a = addSession(test, 'a')
    const controller = new AbortController()
    const call = test.call(name, 'who', {}, { session: a, signal: controller.signal })
    controller.abort()
    expect(await call).toEqual({ kind: 'cancelled' })
    expect((await who(test, a)).said).toEqual(['notifications/initialized'])
  })

  it('that died is restarted by the next call, with the recorded log level and subscriptions', async () => {
    const test = await start({ isolation: 'session' })
    const subscribed = {
      level: 'warning',
      subscriptions: [...subscriptionsTo('a://1', 'a://2'), { server: 'other' as ServerName, uri: 'b://' }],
    } as const
    const a = addSession(test, 'a', subscribed)
    const before = await who(test, a)
    expect((await test.call(name, 'die', {}, { session: a })).kind).toBe('unknown')
    const after = await who(test, a)
    expect(after.pid).not.toBe(before.pid)
    expect(after.said).toEqual(['notifications/initialized', 'level warning', 'subscribe a://1', 'subscribe a://2'])
  })

  it("that died is restarted without a call if this node holds the session's subscriptions", async () => {
    const test = await start({ isolation: 'session' })
    const [a, b] = [addSession(test, 'a'), addSession(test, 'b', { subscriptions: subscriptionsTo('a://1') })]
    await who(test, a)
    addSession(test, 'a', { subscriptions: subscriptionsTo('a://1'), ...pinned })
    for (const session of [a, b]) await test.call(name, 'die', {}, { session })
    await waitFor('the process of a', () => pids().length === 4)
    expect(test.upstreams.ownConnections(name)).toBe(1)
    expect((await who(test, a)).said).toContain('subscribe a://1')
    expect(pids()).toHaveLength(4)
  })

  it("is opened for a session's subscriptions as soon as there is capacity", async () => {
    const test = await start({ isolation: 'session', isolatedMax: 1 }, { limits: { isolatedRetryAfterMs: 20 } })
    const a = addSession(test, 'a', { subscriptions: subscriptionsTo('a://1'), ...pinned })
    const b = addSession(test, 'b')
    const call = test.call(name, 'pause', { ms: 200, beats: 0 }, { session: b })
    test.upstreams.pinned({ session: a, server: name, node: testNode })
    await waitFor('the process of a', () => pids().length === 3)
    expect((await call).kind).toBe('result')
    await expectStateLoss(test, a)
    expect((await who(test, a)).said).toContain('subscribe a://1')
    expect(pids()).toHaveLength(3)
  })

  it('ends once it is idle after the session is pinned to another node', async () => {
    const test = await start({ isolation: 'session' })
    const [a, b] = [addSession(test, 'a'), addSession(test, 'b')]
    const received: Received[] = []
    const [idle, busy] = [await who(test, a), await who(test, b)]
    const call = test.call(name, 'pause', { ms: 50, beats: 4 }, { session: b, received, meta: { progressToken: 1 } })
    await waitFor('the call to start', () => received.length > 0)
    for (const session of [a, b]) test.upstreams.pinned({ session, server: name, node: 'elsewhere' as typeof testNode })
    await waitFor('the idle one to end', () => !isAlive(idle.pid))
    expect(await call).toMatchObject({ kind: 'result' })
    await waitFor('the other to end', () => !isAlive(busy.pid))
  })

  it('is started after a node restart if the session has subscriptions', async () => {
    const subscribed = { subscriptions: subscriptionsTo('a://1') }
    const servers = [{ ...stdioServer(name, { SESSIONS_RECORD: record }), isolation: 'session' as const }]
    const test = await startUpstreams(servers)
    running.push(test)
    const [a] = [addSession(test, 'a', { ...subscribed, ...pinned }), addSession(test, 'b', subscribed)]
    await waitFor('the upstream of a', () => test.upstreams.ownConnections(name) === 1)
    await expectStateLoss(test, a)
    expect((await who(test, a)).said).toContain('subscribe a://1')
    expect(pids()).toHaveLength(2)
  })

  it("is the only one to subscribe, even if the pin arrived before the server's isolation was known", async () => {
    const test = await startUpstreams([stdioServer(name, { SESSIONS_CAPABILITIES: '{"tasks":{}}' })])
    running.push(test)
    const a = addSession(test, 'a', { subscriptions: subscriptionsTo('a://1'), ...pinned })
    test.upstreams.pinned({ session: a, server: name, node: testNode })
    await waitFor('the upstream of a', () => test.upstreams.ownConnections(name) === 1)
    await expectStateLoss(test, a)
    expect([(await who(test, a)).said, (await who(test)).said]).toEqual([
      ['notifications/initialized', 'subscribe a://1'],
      ['notifications/initialized'],
    ])
  })

  it("stays for as long as its session's record does, and then until it is idle", async () => {
    const test = await start({ isolation: 'session' })
    const [a, b] = ['a', 'b'].map((name) => addSession(test, name, { idleMs: 150 }))
    const [kept, forgotten] = [await who(test, a), await who(test, b)]
    const long = test.call(name, 'pause', { ms: 600, beats: 0 }, { session: b })
    test.sessions.delete(b)
    expect((await long).kind).toBe('result')
    await waitFor('the one without a record to end', () => !isAlive(forgotten.pid))
    expect(isAlive(kept.pid)).toBe(true)
  })

  it('is not started for a notification before the first call, and does not receive it later', async () => {
    const test = await start({ isolation: 'session' })
    const a = addSession(test, 'a')
    const message = { kind: 'notification', method: 'notifications/roots/list_changed', params: null } as const
    test.upstreams.sendControl(a, { ...message, server: name })
    // The server has no cached roots to invalidate, and asks for them when it needs them.
    expect((await who(test, a)).said).toEqual(['notifications/initialized'])
    expect(pids()).toHaveLength(2)
  })

  it("receives only its own client's notifications", async () => {
    const test = await start({ isolation: 'session' })
    const [a, b] = [addSession(test, 'a'), addSession(test, 'b')]
    await Promise.all([who(test, a), who(test, b)])
    const message = {
      kind: 'notification',
      method: 'notifications/roots/list_changed',
      params: asJsonText('{}'),
    } as const
    test.upstreams.sendControl(a, { ...message, server: null })
    test.upstreams.sendControl(a, { ...message, server: 'other' as ServerName })
    expect((await who(test, a)).said).toEqual(['notifications/initialized', 'notifications/roots/list_changed'])
    expect((await who(test, b)).said).toEqual(['notifications/initialized'])
  })

  it('does not receive a notification that names a hidden entry, since it might execute it', async () => {
    const test = await start({ isolation: 'session', deny: { tools: ['rm'], resources: [], prompts: [] } })
    const a = addSession(test, 'a')
    await who(test, a)
    for (const [method, params] of [
      ['tools/call', '{"name":"rm"}'],
      ['vendor/x', '{"name":"rm"}'],
    ] as const)
      test.upstreams.sendControl(a, { kind: 'notification', server: name, method, params: asJsonText(params) })
    expect((await who(test, a)).said).toEqual(['notifications/initialized', 'vendor/x'])
  })

  it('has messages in a call delivered to that call, and the others queued unchanged for the session', async () => {
    const test = await start({ isolation: 'session' })
    const a = addSession(test, 'a')
    const received: Received[] = []
    const odd = { method: 'notifications/odd', params: { b: 1, a: [1] }, delayMs: 20 }
    await test.call(name, 'say', odd, { session: a, received })
    expect(received.map(({ text }) => text)).toEqual([
      '{"jsonrpc":"2.0","method":"notifications/odd","params":{"b":1,"a":[1]}}',
    ])
    const updated = { method: 'notifications/resources/updated', params: { uri: 'a://1' }, delayMs: 20 }
    await test.call(name, 'say', updated, { session: a, received })
    expect(received).toHaveLength(1)
    await test.call(name, 'later', { delayMs: 10 }, { session: a, received })
    await waitFor('the queued message', () => notificationsFor(test, a).length === 4)
    expect(notificationsFor(test, a).map(({ method }) => method)).toEqual([
      'notifications/resources/updated',
      'notifications/message',
      'notifications/odd',
      'roots/list',
    ])
  })
})

it("restores a session's subscription in its principal's process after an update, without a call", async () => {
  const server = { ...stdioServer(name, { SESSIONS_RECORD: record }), isolation: 'principal' as const }
  const test = await startUpstreams([], { exitGraceMs: 200 })
  running.push(test)
  const processes = new StoredProcessRecords({
    node: testNode,
    state: memoryState(processesState, { now: Date.now }).handle,
    revocations: { onRevoked: () => () => undefined },
    registry: { entries: new Map([[name, server]]), onChange: () => undefined },
    clock: countingClock(new Set()),
    random: new Random(1),
    log: test.log,
  })
  Object.assign(test.providers, { processes })
  test.run(server)
  await test.ready(name)
  const a = addSession(test, 'a')
  await test.call(name, '', {}, { session: a, method: 'resources/subscribe', params: '{"uri":"a://1"}' })
  addSession(test, 'a', { subscriptions: subscriptionsTo('a://1'), ...pinned })
  test.run({ ...server, link: { ...server.link, env: { ...server.link.env, VERSION: '2' } } })
  await waitFor('a new main process, and then a new one of the principal', () => pids().length === 4)
  await expectStateLoss(test, a)
  expect((await who(test, a)).said).toEqual(['notifications/initialized', 'subscribe a://1'])
  processes.stop()
})

describe('a log message on a shared process', () => {
  const message = { method: 'notifications/message', params: { level: 'error', data: 1 } }

  it.each([
    ['the newest call of the only session with calls in flight', 'a', 1],
    ['nobody while those of another are too', 'b', 0],
    ["nobody while an operator's is too", undefined, 0],
  ])('is delivered to %s', async (_whom, caller, count) => {
    const test = await start({ isolation: 'shared' })
    const a = addSession(test, 'a')
    addSession(test, 'b')
    const before: Received[] = []
    const received: Received[] = []
    const over = new AbortController()
    const first = test.call(
      name,
      'pause',
      { ms: 60_000, beats: 0 },
      { session: a, received: before, signal: over.signal },
    )
    const session = caller === undefined ? {} : { session: caller as SessionId }
    await test.call(name, 'say', message, { ...session, received })
    expect([before.length, received.length, test.notified.length]).toEqual([0, count, 0])
    over.abort()
    await first
  })
})

describe('a session that lost its process', () => {
  /** Returns a pinned session whose process was killed while idle. */
  const sessionWithLostState = async (
    test: UnderTest,
    session: Parameters<typeof addSession>[2] = {},
  ): Promise<SessionId> => {
    const a = addSession(test, 'a', session)
    const { pid } = await who(test, a)
    addSession(test, 'a', { ...session, ...pinned })
    const count = (): number => test.upstreams.ownConnections(name)
    const before = count()
    process.kill(pid, 'SIGKILL')
    await waitFor('its end to be seen', () => count() < before)
    return a
  }

  it('is told once, by its next call, and then starts afresh', async () => {
    const test = await start({ isolation: 'session' })
    const a = await sessionWithLostState(test)
    await expectStateLoss(test, a)
    expect((await who(test, a)).pid).toBe((await who(test, a)).pid)
  })

  it('is told if the process was on another node', async () => {
    const test = await start({ isolation: 'session' })
    const a = addSession(test, 'a', { pins: new Map([[name, 'elsewhere' as typeof testNode]]) })
    await expectStateLoss(test, a)
    expect((await who(test, a)).said).toEqual(['notifications/initialized'])
  })

  it('is still told if the first attempt to open a new process fails', async () => {
    const test = await start({ isolation: 'session' })
    const pins = new Map([[name, 'elsewhere' as typeof testNode]])
    const a = addSession(test, 'a', { pins, protocolVersion: '1999-01-01' })
    expect((await test.call(name, '', {}, { session: a, method: 'tools/list', params: '{}' })).kind).toBe('not-sent')
    repair(test, a)
    const outcome = await waitFor('its time', async () => {
      const each = await test.call(name, 'who', {}, { session: a })
      return each.kind === 'not-sent' ? null : each
    })
    expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
  })

  it('is told by the first stateful call, not by stateless ones before it', async () => {
    const test = await start({ isolation: 'session' })
    const a = await sessionWithLostState(test)
    for (const [method, params] of [
      ['tools/list', '{}'],
      ['logging/setLevel', '{"level":"info"}'],
      ['resources/subscribe', '{"uri":"a://1"}'],
    ] as const)
      expect((await test.call(name, '', {}, { session: a, method, params })).kind).toBe('result')
    await expectStateLoss(test, a)
  })

  it('is not told again if a failed call already reported the loss', async () => {
    const test = await start({ isolation: 'session' })
    const a = addSession(test, 'a')
    await who(test, a)
    addSession(test, 'a', pinned)
    expect(messageOf(await test.call(name, 'die', {}, { session: a }))).toContain("lost this session's state")
    await who(test, a)
  })

  it('is also told if it had its own process only because it accepts server requests', async () => {
    const test = await start()
    const a = await sessionWithLostState(test, askable)
    await expectStateLoss(test, a)
    expect((await who(test, a)).client).toMatchObject(askable)
  })

  it('is told by every call that waited for the new process', async () => {
    const test = await start()
    const a = await sessionWithLostState(test, askable)
    await Promise.all([expectStateLoss(test, a), expectStateLoss(test, a)])
    await who(test, a)
  })

  it('gets an unknown outcome for a lost task on every request', async () => {
    const test = await start({}, { env: { SESSIONS_CAPABILITIES: '{"tasks":{}}' } })
    await waitFor('what it keeps', () => test.upstreams.statuses().get(name)?.isolation === 'session')
    const get = (session: SessionId) =>
      test.call(name, '', {}, { session, method: 'tasks/get', params: '{"taskId":"task-1"}' })
    // For a task that never existed, the server's own error is returned.
    expect((await get(addSession(test, 'b'))).kind).toBe('error')
    const a = await sessionWithLostState(test)
    for (let times = 0; times < 2; times += 1) {
      const outcome = await get(a)
      expect(outcome).toMatchObject({ kind: 'unknown', error: { code: 'outcome-unknown' } })
      expect(messageOf(outcome)).toContain('lost the task')
    }
    await expectStateLoss(test, a)
    const params = '{"name":"task","task":{},"_meta":{"progressToken":1}}'
    expect((await test.call(name, '', {}, { session: a, params })).kind).toBe('result')
    expect((await get(a)).kind).toBe('result')
  })

  it('gets an unknown outcome for a lost task on a shared process too, unlike a new session', async () => {
    const test = await start({ isolation: 'shared' }, { env: { SESSIONS_CAPABILITIES: '{"tasks":{}}' } })
    const ask = (session: SessionId) =>
      test.call(name, '', {}, { session, method: 'tasks/get', params: '{"taskId":"task-1"}' })
    const [a, b] = [addSession(test, 'a', pinned), addSession(test, 'b')]
    expect([(await ask(a)).kind, (await ask(b)).kind]).toEqual(['unknown', 'error'])
    // The task id may belong to another session by now.
    const params = '{"name":"task","task":{},"_meta":{"progressToken":1}}'
    expect((await test.call(name, '', {}, { session: b, params })).kind).toBe('result')
    expect([(await ask(a)).kind, (await ask(b)).kind]).toEqual(['unknown', 'result'])
  })
})
