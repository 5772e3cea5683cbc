import { afterEach, describe, expect, it } from 'vitest'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { asJsonText } from '../../../../../src/std/json/json-text.ts'
import { defaultLimits } from '../../../../../src/mcp/upstream/limits.ts'
import type { McpConnection } from '../../../../../src/mcp/upstream/connection/mcp-connection.ts'
import type { ListReply } from '../../../../../src/mcp/upstream/listings/listings.ts'
import { SessionListings } from '../../../../../src/mcp/upstream/listings/session-listings.ts'
import type { ConfiguredServer } from '../../../../../src/model/server/configured-server.ts'
import type { ServerName, SessionId } from '../../../../../src/model/ids.ts'
import { countingClock } from '../../../../counting-clock.ts'
import { startFixture, type FixtureProcess } from '../../../../fixtures/fixture-process.ts'
import { waitFor } from '../../../../wait.ts'
import { addSession, httpServer, resultOf, startUpstreams, type UnderTest } from '../upstreams-under-test.ts'

const name = 'scripted' as ServerName
let running: { readonly test: UnderTest; readonly fixture: FixtureProcess }[] = []

afterEach(async () => {
  for (const { test, fixture } of running) {
    await test.stop()
    await fixture.stop()
  }
  running = []
})

async function start(server: Partial<ConfiguredServer> = {}): Promise<UnderTest> {
  const fixture = await startFixture('scripted', 'http')
  const test = await startUpstreams([{ ...httpServer(name, `http://127.0.0.1:${fixture.port}/mcp`), ...server }])
  running.push({ test, fixture })
  await test.ready(name)
  return test
}

const whole = { conditional: true, pageSize: 100 }

/** Opens a session, by default on the server's own endpoint. */
function open(test: UnderTest, roots: object = whole, path = `/mcp/${name}`): SessionId {
  return addSession(test, 'a', { path, capabilities: { roots } })
}

async function list(test: UnderTest, session: SessionId, timeoutMs?: number): Promise<string[]> {
  const outcome = await test.call(
    name,
    '',
    {},
    { method: 'tools/list', params: '{}', session, ...(timeoutMs === undefined ? {} : { timeoutMs }) },
  )
  if (outcome.kind !== 'result') return [outcome.kind]
  return (JSON.parse(outcome.result) as { tools: { name: string }[] }).tools.map((tool) => tool.name)
}

async function play(test: UnderTest, session: SessionId, ...steps: object[]): Promise<void> {
  resultOf(await test.call(name, 'script', { steps: [...steps, { answer: '{"content":[]}' }] }, { session }))
}

const changesNotified = (test: UnderTest): string[] =>
  test.notified.map(({ message }) => message).filter((message) => message.includes('list_changed'))
const waitForChanges = (test: UnderTest, count: number): Promise<true> =>
  waitFor(`${count} changes`, () => changesNotified(test).length >= count)
const shownToAll = (test: UnderTest, tool: string): Promise<true> =>
  waitFor(
    `${tool} to be offered to all`,
    () => test.upstreams.statuses().get(name)?.offer?.tools.includes(tool) === true,
  )
/** Triggers one more change as a barrier, and returns the number of notifications before it. */
async function changesUntilAnother(test: UnderTest, session: SessionId): Promise<number> {
  const before = changesNotified(test).length
  await play(test, session, { growOwn: true })
  await waitFor('another change', () => changesNotified(test).length > before)
  return changesNotified(test).length - 1
}

describe('per-session lists', () => {
  it("come from the session's connection and are filtered", async () => {
    const test = await start({ deny: { tools: ['bare', 'own *'], resources: [], prompts: [] } })
    const session = open(test)
    expect(await list(test, session)).toEqual(['conditional', 'script', 'dotted.name-1_x/y', 'spaced', 'last'])
    expect(test.upstreams.statuses().get(name)?.offer?.tools).not.toContain('conditional')
    // Only a hidden tool changes.
    await play(test, session, { growOwn: true })
    expect(await list(test, session)).toHaveLength(5)
    expect(changesNotified(test)).toEqual([])
  })

  it.each([
    ['whole', whole, 1],
    // A client that got one page is assumed to fetch the rest, so the node fetches three more pages too.
    ['page by page', { conditional: true }, 4],
  ])('are announced once per change after they were listed %s', async (_how, roots, listed) => {
    const test = await start()
    const session = open(test, roots)
    await list(test, session)
    await play(test, session, { listed })
    expect(changesNotified(test)).toEqual([])
    for (const count of [1, 2]) {
      await play(test, session, { growOwn: true })
      await waitForChanges(test, count)
    }
    await list(test, session)
    expect(await changesUntilAnother(test, session)).toBe(2)
    expect(new Set(changesNotified(test))).toEqual(
      new Set(['{"jsonrpc":"2.0","method":"notifications/tools/list_changed"}']),
    )
  })

  it('are announced to a client that accepts no server requests too', async () => {
    const test = await start()
    const session = addSession(test, 'a', { path: `/mcp/${name}`, capabilities: {} })
    await play(test, session, { growOwn: true })
    await waitForChanges(test, 1)
    expect(test.notified.map((notification) => notification.session)).toEqual([session])
  })

  it('leave changes of the shared listings to the catalog', async () => {
    const test = await start()
    const session = open(test)
    await list(test, session)
    await play(test, session, { grow: 'tools' })
    await shownToAll(test, 'grown 5')
    expect(await changesUntilAnother(test, session)).toBe(0)
  })

  it("are announced if the session got the catalog's list and its own differs", async () => {
    const test = await start()
    const session = open(test, { ...whole, opensAfterMs: 300 })
    expect(await list(test, session, 100)).toEqual(['not-sent'])
    await waitForChanges(test, 1)
    expect(await list(test, session)).toContain('conditional')
    expect(await changesUntilAnother(test, session)).toBe(1)
  })

  it('are rejected if they exceed the size limit', async () => {
    const test = await start()
    const session = open(test)
    await play(test, session, { growOwn: true, named: 'x'.repeat(defaultLimits.offerBytesMax) })
    expect(await list(test, session)).toEqual(['rejected'])
  })

  it('are announced if they arrived too late', async () => {
    const test = await start()
    const session = open(test, { ...whole, listsAfterMs: 2500 })
    expect(await list(test, session, 2000)).toEqual(['unknown'])
    await waitForChanges(test, 1)
  })

  it.each([
    ['whole', whole],
    ['page by page', { conditional: true }],
  ])('that were listed %s before are announced if they arrive too late the next time', async (_how, roots) => {
    const test = await start()
    const session = open(test, { ...roots, listsAfterMs: 800 })
    await list(test, session)
    // The time must suffice to send the request.
    expect(await list(test, session, 500)).toEqual(['unknown'])
    await waitForChanges(test, 1)
    expect(await changesUntilAnother(test, session)).toBe(1)
  })

  it('stay known to a client that cancels its next list request', async () => {
    const test = await start()
    const session = open(test, whole)
    await list(test, session)
    const cancelled = new AbortController()
    const listed = test.call(name, '', {}, { method: 'tools/list', params: '{}', session, signal: cancelled.signal })
    cancelled.abort('{"requestId":1}')
    expect((await listed).kind).toBe('cancelled')
    await play(test, session, { grow: 'tools' })
    await shownToAll(test, 'grown 5')
    expect(await changesUntilAnother(test, session)).toBe(0)
  })

  it("are not announced if the session got the catalog's list and its own is equal", async () => {
    const test = await start()
    const session = open(test, { pageSize: 100, opensAfterMs: 300 })
    expect(await list(test, session, 100)).toEqual(['not-sent'])
    await list(test, session)
    expect(await changesUntilAnother(test, session)).toBe(0)
  })

  it("stay known when the session's connection is reopened", async () => {
    const test = await start({ isolatedMax: 1 })
    const session = open(test)
    await list(test, session)
    const other = addSession(test, 'b', { path: `/mcp/${name}`, capabilities: { roots: {} } })
    await list(test, other)
    expect(await changesUntilAnother(test, session)).toBe(0)
  })

  it('are announced on a shared endpoint too', async () => {
    const test = await start()
    const session = open(test, whole, '/mcp')
    await play(test, session, { growOwn: true })
    await waitFor('the announcement', () => test.notified.length > 0)
    expect(test.notified).toMatchObject([{ session, message: expect.stringContaining('tools/list_changed') }])
  })
})

/** Tracks one session, whose current connection is `test.upstream`. */
function listsOf(
  test: { upstream: McpConnection; readonly notified: string[] },
  timers = new Set<object>(),
): SessionListings {
  return new SessionListings({
    server: name,
    clock: countingClock(timers),
    log: silentLog,
    limits: { ...defaultLimits, relistDelayMs: 1 },
    find: () => test.upstream,
    offered: () => Promise.resolve(null),
    allowed: (_kind, list) => list,
    notifySession: (_session, message) => test.notified.push(message),
  })
}

function upstreamThat(ask: () => Promise<ListReply>): McpConnection {
  return { ask, initialize: asJsonText('{"capabilities":{"tools":{}}}') } as unknown as McpConnection
}

const one = 'a' as SessionId
const itsTools = (): Promise<ListReply> =>
  Promise.resolve({ kind: 'result', text: asJsonText('{"tools":[{"name":"own"}]}') })

it("a session's lists are checked again if its connection is replaced during a fetch", async () => {
  const requested = Promise.withResolvers<void>()
  const lost = Promise.withResolvers<ListReply>()
  const first = upstreamThat(() => {
    requested.resolve()
    return lost.promise
  })
  const test = { upstream: first, notified: [] as string[] }
  const lists = listsOf(test)
  lists.changed(one, ['tools'])
  await requested.promise
  test.upstream = upstreamThat(itsTools)
  lists.recheck(one)
  lost.reject(new Error('its session is lost'))
  await waitFor('the change', () => test.notified.length === 1)
  lists.stop()
})

it('forgetting a session drops its known lists and cancels its pending check', async () => {
  const test = { upstream: upstreamThat(itsTools), notified: [] as string[] }
  const timers = new Set<object>()
  const lists = listsOf(test, timers)
  for (const count of [1, 2]) {
    lists.changed(one, ['tools'])
    await waitFor('the change', () => test.notified.length === count)
    lists.forget(one)
  }
  lists.changed(one, ['tools'])
  expect(timers.size).toBe(1)
  lists.forget(one)
  expect(timers.size).toBe(0)
})
