import { describe, expect, it } from 'vitest'
import { resumableCallsDefaults } from '../../../../src/mcp/calls/resumable-calls.ts'
import { positionsMax } from '../../../../src/mcp/gateway/shared/event-ids.ts'
import { asJsonText } from '../../../../src/std/json/json-text.ts'
import type { ServerName, SessionId } from '../../../../src/model/ids.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { waitFor } from '../../../wait.ts'
import {
  eventsOf,
  filesReplica,
  idEventsOf,
  openSession,
  OpenStream,
  executingNode,
  request,
  sessionAt,
  sqlReplica,
  startGateway,
  toolCall,
} from '../../../mcp/gateway/gateway-under-test.ts'
import type { GatewayUnderTestOptions, UnderTest } from '../../../mcp/gateway/gateway-under-test.ts'

const withToken = '{"progressToken":"t"}'
const done = { kind: 'result', result: asJsonText('{"content":[]}') } as const
const note = (n: number): string => `{"jsonrpc":"2.0","method":"notifications/message","params":{"data":${n}}}`

/** Two nodes of one cluster: n1, and n3, to which clients move. */
async function startTwo(options: GatewayUnderTestOptions = {}): Promise<[UnderTest, UnderTest]> {
  const first = await startGateway(options)
  const { sessions, inbox } = first
  return [first, await startGateway({ ...options, sessions, inbox, node: 'n3' })]
}

/** The lists whose changes the stream announced. */
function methodsOf(stream: OpenStream): string[] {
  const methods = stream.events.map(({ message }) => (message as { method?: string } | undefined)?.method)
  return methods.flatMap((method) => /^notifications\/(\w+)\/list_changed$/.exec(method ?? '')?.[1] ?? [])
}

describe('the stream of a call', () => {
  it("starts with an id, and each event's id names the node, the call and the position", async () => {
    const under = await startGateway()
    const session = await openSession(under.url)
    const response = await session.post(toolCall({ id: '"a"', tool: 'files__wait', meta: withToken }))
    const call = await waitFor('the call', () => under.calls[0])
    expect(call.call.origin).toEqual({ session: session.id, requestId: '"a"', isKept: true, isContinued: false })
    call.onEvent(note(1))
    call.onEvent(note(2))
    call.end(done)
    const events = idEventsOf(await response.text())
    expect(events.map(({ id }) => id?.split('~').slice(0, 4))).toEqual(
      ['0', '1', '2', 'end'].map((seq) => ['c', executingNode, 'n1.1.1', seq]),
    )
    expect(events.map(({ message }) => message === undefined)).toEqual([true, false, false, false])
    expect(new Set(events.map(({ id }) => id)).size).toBe(events.length)
  })

  it('starts with an id in a position event for a client of an older revision', async () => {
    const under = await startGateway()
    const session = await openSession(under.url, '2025-06-18')
    const response = await session.post(toolCall({ id: '1', tool: 'files__wait', meta: withToken }))
    const call = await waitFor('the call', () => under.calls[0])
    call.onEvent(note(1))
    call.end(done)
    const text = await response.text()
    expect(text).toMatch(/^event: position\nid: c~\S+\ndata: {"jsonrpc":"2.0","method":"notifications\/position"}\n\n/)
    const events = idEventsOf(text)
    expect(events.map(({ message }) => message === undefined)).toEqual([true, false, false])
    expect(events.map(({ id }) => id?.split('~')[3])).toEqual(['0', '1', 'end'])
  })

  it('names the node of a retry', async () => {
    const under = await startGateway()
    const session = await openSession(under.url)
    const response = await session.post(toolCall({ id: '1', tool: 'files__wait', meta: withToken }))
    const call = await waitFor('the call', () => under.calls[0])
    call.caller.routed?.(executingNode)
    call.caller.routed?.('n9' as typeof executingNode)
    call.end(done)
    const events = idEventsOf(await response.text())
    expect(events.map(({ id }) => id?.split('~')[1])).toEqual(['n2', 'n9', 'n9'])
  })

  it.each(['x'.repeat(600), '界'.repeat(300)])('has no event ids if the request id is too long', async (id) => {
    const under = await startGateway()
    const session = await openSession(under.url)
    const response = await session.post(toolCall({ id: `"${id}"`, tool: 'files__wait', meta: withToken }))
    const call = await waitFor('the call', () => under.calls[0])
    expect(call.call.origin?.isKept).toBe(false)
    call.end(done)
    expect(idEventsOf(await response.text())).toMatchObject([{ id: undefined, message: { id } }])
  })
})

describe('a client that resumes on another node', () => {
  it('gets the events after its last one and the response, with its request id', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const answer = new OpenStream(await session.post(toolCall({ id: '"ä"', tool: 'files__wait', meta: withToken })))
    const call = await waitFor('the call', () => first.calls[0])
    call.onEvent(note(1))
    await answer.until((text) => text.includes('"data":1'))
    const from = answer.events.at(-1)?.id ?? ''
    await answer.cancel()
    await waitFor('it to be left', () => call.caller.left?.aborted)
    const rest = await sessionAt(second.url, session.id).listen({ from })
    const resumed = await waitFor('it to be resumed', () => second.resumed[0])
    expect([resumed.node, resumed.ref]).toEqual([executingNode, { id: call.call.id, session: session.id, after: 1 }])
    resumed.onEvent(note(2))
    resumed.end(done)
    const events = idEventsOf(await rest.text())
    expect(events.map(({ message }) => message)).toEqual([
      JSON.parse(note(2)),
      { jsonrpc: '2.0', id: 'ä', result: { content: [] } },
    ])
    expect(events.map(({ id }) => id?.split('~')[3])).toEqual(['2', 'end'])
    expect(second.gateway.counters()).toMatchObject({ resumed: 1, activeCalls: 0 })
  })

  it('gets the whole retained backlog at once', async () => {
    const count = Math.floor(resumableCallsDefaults.callBytesMax / (note(1).length + 100))
    const [first, second] = await startTwo({
      resume({ onEvent }) {
        for (let n = 0; n < count; n += 1) onEvent(note(1))
      },
    })
    const session = await openSession(first.url)
    const id = `"${session.id}"`
    const stream = new OpenStream(await session.post(toolCall({ id, tool: 'files__wait', meta: withToken })))
    await stream.until((text) => text.includes('id: '))
    const rest = await sessionAt(second.url, session.id).listen({ from: stream.events[0]?.id ?? '' })
    const missed = new OpenStream(rest)
    await missed.until((text) => text.includes(`~${count}~files`) && text.endsWith('\n\n'))
    second.resumed[0]?.end(done)
    await missed.until(() => false)
    expect(eventsOf(missed.text)).toHaveLength(count + 1)
    await stream.cancel()
  })

  it('can resume again each time its stream breaks', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const answer = new OpenStream(await session.post(toolCall({ id: '1', tool: 'files__wait', meta: withToken })))
    await answer.until((text) => text.includes('id: '))
    let from = answer.events.at(-1)?.id ?? ''
    await answer.cancel()
    for (const [at, under] of [second, first, second].entries()) {
      const stream = new OpenStream(await sessionAt(under.url, session.id).listen({ from }))
      const resumed = await waitFor('it to be resumed', () => under.resumed.find(({ ref }) => ref.after === at))
      resumed.onEvent(note(at))
      await stream.until((text) => text.includes(`"data":${at}`))
      from = stream.events.at(-1)?.id ?? ''
      await stream.cancel()
      await waitFor('it to be left', () => resumed.caller.left?.aborted)
      expect(resumed.signal.aborted).toBe(false)
    }
  })

  it.each(['unknown', 'not-sent', 'rejected'] as const)(
    'gets an unknown outcome if resuming ends as %s',
    async (kind) => {
      const [first, second] = await startTwo({
        resume: ({ end }) => end({ kind, error: new OperatingError('server-unavailable', 'node n2 is gone') }),
      })
      const session = await openSession(first.url)
      const response = await session.post(toolCall({ id: '7', tool: 'files__wait', meta: withToken }))
      const stream = new OpenStream(response)
      await stream.until((text) => text.includes('id: '))
      const rest = await sessionAt(second.url, session.id).listen({ from: stream.events[0]?.id ?? '' })
      expect(eventsOf(await rest.text())).toMatchObject([
        { id: 7, error: { code: -31_003, data: { retry: 'outcome-unknown', traceId: 'n1.1.1' } } },
      ])
      await stream.cancel()
    },
  )

  it('has its setting recorded although the response arrives there', async () => {
    const [under, other] = await startTwo({ resume: ({ end }) => end({ kind: 'result', result: asJsonText('{}') }) })
    const session = await openSession(under.url)
    const params = '{"uri":"file:///a","_meta":{"progressToken":1}}'
    const stream = new OpenStream(await session.post(request('1', 'resources/subscribe', params)))
    await stream.until((text) => text.includes('id: '))
    await stream.cancel()
    const from = stream.events[0]?.id ?? ''
    expect(await (await sessionAt(other.url, session.id).listen({ from })).text()).toContain('"result":{}')
    await waitFor('the record', () => under.sessions.all()[0]?.subscriptions.length === 1)
  })

  it('can cancel the call there', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const stream = new OpenStream(await session.post(toolCall({ id: '7', tool: 'files__wait', meta: withToken })))
    await stream.until((text) => text.includes('id: '))
    const there = sessionAt(second.url, session.id)
    const rest = await there.listen({ from: stream.events[0]?.id ?? '' })
    const resumed = await waitFor('it to be resumed', () => second.resumed[0])
    await there.post('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}')
    expect(eventsOf(await rest.text())).toEqual([])
    expect(resumed.signal.aborted).toBe(true)
    await stream.cancel()
  })

  it.each(['2025-06-18', '2025-11-25'])('after cancelling (%s) gets no response there either', async (version) => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url, version)
    const response = await session.post(toolCall({ id: '7', tool: 'files__wait', meta: withToken }))
    await session.post('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7}}')
    const from = idEventsOf(await response.text()).at(-1)?.id ?? ''
    expect((await sessionAt(second.url, session.id).listen({ from })).status).toBe(204)
    expect(second.resumed).toEqual([])
  })

  it('after receiving the response gets 204', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const response = await session.post(toolCall({ id: '7', tool: 'files__wait', meta: withToken }))
    ;(await waitFor('the call', () => first.calls[0])).end(done)
    const from = idEventsOf(await response.text()).at(-1)?.id ?? ''
    expect((await sessionAt(second.url, session.id).listen({ from })).status).toBe(204)
    expect(second.resumed).toEqual([])
  })

  it('gets prefixed task ids in the remaining messages', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const body = toolCall({ id: '1', tool: 'files__wait', args: '{}', meta: withToken }).replace(
      '"arguments"',
      '"task":{},"arguments"',
    )
    const stream = new OpenStream(await session.post(body))
    await stream.until((text) => text.includes('id: '))
    const rest = await sessionAt(second.url, session.id).listen({ from: stream.events[0]?.id ?? '' })
    const resumed = await waitFor('it to be resumed', () => second.resumed[0])
    resumed.end({ kind: 'result', result: asJsonText('{"task":{"taskId":"1"}}') })
    expect(eventsOf(await rest.text())).toMatchObject([{ result: { task: { taskId: 'files:1' } } }])
    await stream.cancel()
  })

  it('is refused for an invalid event id, an unknown session, or too many calls', async () => {
    const under = await startGateway({ limits: { sessionCallsMax: 1 } })
    const session = await openSession(under.url)
    expect((await session.listen({ from: '17' })).status).toBe(400)
    const from = 'c~n2~n1.1.1~0~files~plain~MQ'
    expect((await sessionAt(under.url, 'nobody').listen({ from })).status).toBe(404)
    const first = await session.listen({ from })
    const refused = await session.listen({ from })
    expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1'])
    await first.body?.cancel()
  })
})

describe('a stopping node', () => {
  it('tells clients to resume forwarded calls elsewhere', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const response = await session.post(toolCall({ id: '7', tool: 'files__wait', meta: withToken }))
    const call = await waitFor('the call', () => first.calls[0])
    await first.gateway.stop()
    const text = await response.text()
    expect(text).toMatch(/retry: \d+\n\n$/)
    expect(eventsOf(text)).toEqual([])
    expect([call.caller.left?.aborted, call.signal.aborted]).toEqual([true, false])
    const rest = await sessionAt(second.url, session.id).listen({ from: idEventsOf(text)[0]?.id ?? '' })
    ;(await waitFor('it to be resumed', () => second.resumed[0])).end(done)
    expect(eventsOf(await rest.text())).toHaveLength(1)
  })

  it('answers a call that it executes itself with an error', async () => {
    const under = await startGateway({ node: executingNode })
    const session = await openSession(under.url)
    const response = await session.post(toolCall({ id: '7', tool: 'files__wait', meta: withToken }))
    await waitFor('the call', () => under.calls[0])
    await under.gateway.stop()
    expect(eventsOf(await response.text())).toMatchObject([{ id: 7, error: { code: -31_003 } }])
  })
})

describe('the stream of a session', () => {
  const updated = '{"jsonrpc":"2.0","method":"notifications/resources/updated","params":{"uri":"file:///a"}}'
  const notification = (seq: number) => ({ seq, server: 'files' as ServerName, message: asJsonText(updated) })

  it("carries the position in each node's queue in every event id, and resumes from it elsewhere", async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const stream = new OpenStream(await session.listen())
    await stream.until((text) => text.includes('id: '))
    first.inbox.deliver('n2', 5, notification(1))
    first.inbox.deliver('n3', 6, notification(9))
    first.inbox.deliver('n2', 5, notification(2))
    await stream.until((text) => text.split('updated').length === 4)
    const ids = stream.events.map(({ id }) => id?.split('~').slice(4).toSorted())
    expect(ids).toEqual([[], ['n2:5:1'], ['n2:5:1', 'n3:6:9'], ['n2:5:2', 'n3:6:9']])
    const again = new OpenStream(
      await sessionAt(second.url, session.id).listen({ from: stream.events.at(-1)?.id ?? '' }),
    )
    await again.until((text) => text.includes('id: '))
    expect(Object.fromEntries(second.inbox.readings.at(-1)?.positions ?? [])).toEqual({
      n2: { epoch: 5, seq: 2 },
      n3: { epoch: 6, seq: 9 },
    })
    // The newer stream displaced the older one.
    expect(await stream.until(() => false)).toBe(stream.text)
    await again.cancel()
    await waitFor('its end', () => second.inbox.readings.every(({ isOpen }) => !isOpen))
  })

  it('keeps at most positionsMax positions and drops the least recently updated', async () => {
    const under = await startGateway()
    const session = await openSession(under.url)
    const stream = new OpenStream(await session.listen())
    await stream.until((text) => text.includes('id: '))
    const nodes = Array.from({ length: positionsMax + 1 }, (_, at) => `node${at}`)
    for (const node of nodes.slice(0, -1)) under.inbox.deliver(node, 1, notification(1))
    under.inbox.deliver('node0', 1, notification(2))
    under.inbox.deliver(nodes.at(-1) ?? '', 1, notification(1))
    await stream.until((text) => text.split('updated').length === positionsMax + 3)
    const known = stream.events
      .at(-1)
      ?.id?.split('~')
      .slice(4)
      .map((position) => position.split(':')[0])
    expect(known).toEqual([...nodes.slice(2, -1), 'node0', nodes.at(-1)])
    await stream.cancel()
  })

  it("reports a queue's starting position before its first notification", async () => {
    const under = await startGateway()
    const session = await openSession(under.url)
    const stream = new OpenStream(await session.listen())
    await stream.until((text) => text.includes('id: '))
    under.inbox.readings[0]?.reader.at(executingNode, { epoch: 5, seq: 3 })
    await stream.until((text) => text.includes('n2:5:3'))
    expect(stream.events.map(({ message }) => message)).toEqual([undefined, undefined])
    await stream.cancel()
  })

  it('announces to a resuming client only the lists that changed in the meantime', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const stream = new OpenStream(await session.listen())
    await stream.until((text) => text.includes('id: '))
    const from = stream.events[0]?.id ?? ''
    await stream.cancel()
    second.show([filesReplica])
    const there = new OpenStream(await sessionAt(second.url, session.id).listen({ from }))
    await there.until((text) => text.includes('prompts/list_changed'))
    expect(there.events.flatMap(({ message }) => message ?? [])).toEqual([
      { jsonrpc: '2.0', method: 'notifications/tools/list_changed' },
      { jsonrpc: '2.0', method: 'notifications/prompts/list_changed' },
    ])
    const last = there.events.at(-1)?.id ?? ''
    await there.cancel()
    const same = new OpenStream(await sessionAt(second.url, session.id).listen({ from: last }))
    await same.until((text) => text.includes('id: '))
    second.show([filesReplica, sqlReplica])
    await same.until((text) => text.includes('prompts/list_changed'))
    expect(same.events.flatMap(({ message }) => message ?? [])).toHaveLength(2)
    await same.cancel()
  })

  it("announces to a client's first stream the lists that changed since the session opened, on any node", async () => {
    const [first, second] = await startTwo()
    second.show([filesReplica])
    const [early, late] = [await openSession(first.url), await openSession(first.url)].map(({ id }) => id)
    const listen = async (id = ''): Promise<OpenStream> => new OpenStream(await sessionAt(second.url, id).listen())
    const unchanged = await listen(early)
    await unchanged.until((text) => text.includes('id: '))
    // The client may have listed between these two changes.
    second.show([filesReplica, sqlReplica])
    second.show([filesReplica])
    await unchanged.until((text) => text.split('prompts/list_changed').length === 3)
    const changed = await listen(late)
    await changed.until((text) => text.includes('prompts/list_changed'))
    expect([unchanged, changed].map((stream) => methodsOf(stream))).toEqual([
      ['tools', 'prompts', 'tools', 'prompts'],
      ['tools', 'prompts'],
    ])
    await changed.cancel()
    // This node now knows what the client has been told.
    const again = await listen(late)
    await again.until((text) => text.includes('id: '))
    second.show([filesReplica, sqlReplica])
    await again.until((text) => text.includes('prompts/list_changed'))
    expect(methodsOf(again)).toEqual(['tools', 'prompts'])
    await Promise.all([unchanged.cancel(), again.cancel()])
  })

  it('does not announce a change again on a node that learns of it late', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const stream = new OpenStream(await session.listen())
    first.show([filesReplica])
    await stream.until((text) => text.includes('prompts/list_changed'))
    const from = stream.events.at(-1)?.id ?? ''
    await stream.cancel()
    const caughtUp = Promise.withResolvers<void>()
    second.sessions.catchingUp = () => caughtUp.promise
    const there = new OpenStream(await sessionAt(second.url, session.id).listen({ from }))
    await there.until((text) => text.includes('id: '))
    second.show([filesReplica])
    caughtUp.resolve()
    second.show([])
    await there.until((text) => text.includes('resources/list_changed'))
    expect(methodsOf(there)).toEqual(['tools', 'resources'])
    await there.cancel()
  })

  it('announces a change to a resuming client even if the node cannot catch up', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const stream = new OpenStream(await session.listen())
    await stream.until((text) => text.includes('id: '))
    const from = stream.events[0]?.id ?? ''
    await stream.cancel()
    second.show([filesReplica])
    second.sessions.catchingUp = () => Promise.reject(new OperatingError('no-leader', 'nobody leads'))
    const there = new OpenStream(await sessionAt(second.url, session.id).listen({ from }))
    await there.until((text) => text.includes('prompts/list_changed'))
    expect(methodsOf(there)).toEqual(['tools', 'prompts'])
    await there.cancel()
  })

  it("prefixes task ids on a shared endpoint but not on the server's own", async () => {
    const under = await startGateway()
    const status = '{"jsonrpc":"2.0","method":"notifications/tasks/status","params":{"taskId":"1"}}'
    for (const [url, shown] of [
      [under.url, 'files:1'],
      [`${under.url}/files`, '1'],
    ] as const) {
      const session = await openSession(url)
      const stream = new OpenStream(await session.listen())
      await stream.until((text) => text.includes('id: '))
      under.inbox.deliver('n2', 1, { seq: 1, server: 'files' as ServerName, message: asJsonText(status) })
      await stream.until((text) => text.includes('taskId'))
      expect(stream.events.at(-1)?.message).toMatchObject({ params: { taskId: shown } })
      await stream.cancel()
    }
  })

  it('ends with its session, whichever node closed it', async () => {
    const [first, second] = await startTwo()
    const session = await openSession(first.url)
    const stream = await sessionAt(second.url, session.id).listen()
    const waiting = sessionAt(second.url, session.id).post(toolCall({ id: '1', tool: 'files__wait' }))
    const call = await waitFor('the call', () => second.calls[0])
    expect((await fetch(first.url, { method: 'DELETE', headers: { 'Mcp-Session-Id': session.id } })).status).toBe(204)
    expect(eventsOf(await stream.text())).toEqual([])
    expect(await (await waiting).json()).toMatchObject({ id: 1, error: { code: -31_003 } })
    expect(call.signal.aborted).toBe(true)
    expect(first.sessions.find(session.id as SessionId)).toBeUndefined()
  })

  it('is limited by streamsMax', async () => {
    const under = await startGateway({ limits: { streamsMax: 1 } })
    const [one, two] = [await openSession(under.url), await openSession(under.url)]
    const stream = await one.listen()
    const refused = await two.listen()
    expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '30'])
    await stream.body?.cancel()
    await waitFor('room for another', async () => {
      const response = await two.listen()
      await response.body?.cancel()
      return response.status === 200
    })
  })
})
