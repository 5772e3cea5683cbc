import { describe, expect, it } from 'vitest'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { Outcome } from '../../../src/mcp/calls/call.ts'
import type { NodeId, ServerName, SessionId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { offer, replica } from '../routing/replicas.ts'
import { waitFor } from '../../wait.ts'
import {
  filesReplica,
  initializeText,
  mcpHeaders,
  openSession,
  request,
  sqlReplica,
  startGateway,
} from './gateway-under-test.ts'
import type { UnderTest } from './gateway-under-test.ts'

const taskful = (server: string) =>
  replica({
    server,
    node: 'n2',
    groups: ['work'],
    offer: offer({
      initialize: `{"protocolVersion":"2025-06-18","capabilities":{"tools":{},"logging":{},"completions":{},"resources":{"subscribe":true,"x":1},"tasks":{"list":{},"cancel":{}},"experimental":{"y":{}}},"serverInfo":{"name":"own ${server}","version":"9","icons":[]},"instructions":"Of ${server}.","_meta":{"n":1.0}}`,
      tools: '[{"name":"run","inputSchema":{"type":"object"}}]',
      prompts: '[{"name":"explain"}]',
      resources: `[{"uri":"${server}:///a","name":"a"}]`,
      resourceTemplates: `[{"uriTemplate":"${server}:///deep/{name}","name":"deep"}]`,
    }),
  })
const [alpha, beta] = [taskful('alpha'), taskful('beta')]
const empty = { kind: 'result', result: asJsonText('{}') } as const

describe('a list', () => {
  it('is served after the node has caught up, or from local state if it cannot', async () => {
    const { url, sessions, show } = await startGateway({ replicas: [filesReplica], limits: { catchUpMs: 50 } })
    const session = await openSession(url)
    const list = async (): Promise<string> => (await session.post(request('1', 'tools/list'))).text()
    sessions.catchingUp = async () => show([filesReplica, sqlReplica])
    expect(await list()).toContain('sql__query')
    const waited: (number | undefined)[] = []
    sessions.catchingUp = (withinMs) => {
      waited.push(withinMs)
      return Promise.reject(new OperatingError('no-leader', 'an election is in progress'))
    }
    expect(await list()).toContain('sql__query')
    expect(waited).toEqual([50])
  })
})

async function startWith(
  results: Readonly<Record<string, string>> = {},
): Promise<UnderTest & { readonly received: () => readonly (readonly [string, string, string])[] }> {
  const under = await startGateway({
    replicas: [alpha, beta, filesReplica, sqlReplica],
    perform: ({ call, end }) => {
      const result = results[`${call.server} ${call.params}`] ?? results[call.server]
      end(result === undefined ? empty : { kind: 'result', result: asJsonText(result) })
    },
  })
  const received = () => under.calls.map(({ call }) => [call.server, call.method, call.params] as const)
  return { ...under, received }
}

async function send(under: UnderTest, body: string, path = ''): Promise<unknown> {
  const session = await openSession(`${under.url}${path}`)
  return (await session.post(body)).json()
}

describe('initialize', () => {
  it("on /mcp/{server} returns that server's result, with listChanged set", async () => {
    const { url } = await startWith()
    const response = await fetch(`${url}/alpha`, { method: 'POST', headers: mcpHeaders, body: initializeText() })
    const text = await response.text()
    expect(text).toContain('"serverInfo":{"name":"own alpha","version":"9","icons":[]}')
    expect(text).toContain('"_meta":{"n":1.0}')
    expect(JSON.parse(text)).toMatchObject({
      result: {
        protocolVersion: '2025-11-25',
        capabilities: {
          tools: { listChanged: true },
          resources: { subscribe: true, x: 1, listChanged: true },
          tasks: { list: {}, cancel: {} },
          experimental: { y: {} },
        },
        instructions: 'Of alpha.',
      },
    })
  })

  it("on /mcp and for a group returns the union of the servers' capabilities", async () => {
    const { url } = await startWith()
    for (const path of ['', '/group/work']) {
      const response = await fetch(`${url}${path}`, { method: 'POST', headers: mcpHeaders, body: initializeText() })
      expect(await response.json()).toMatchObject({
        result: {
          capabilities: {
            tools: { listChanged: true },
            resources: { subscribe: true, listChanged: true },
            prompts: { listChanged: true },
            logging: {},
            completions: {},
            tasks: { list: {}, cancel: {} },
          },
          serverInfo: { name: 'quorate', version: '0.0.1' },
        },
      })
    }
    const nobody = await fetch(`${url}/group/none`, { method: 'POST', headers: mcpHeaders, body: initializeText() })
    expect(nobody.status).toBe(404)
  })

  it("stores the client's info and capabilities byte for byte", async () => {
    const { url, sessions } = await startWith()
    const params = '{"protocolVersion":"2025-06-18","clientInfo":{"name":"a", "n":1.0},"capabilities":{"roots":{ }}}'
    await fetch(url, { method: 'POST', headers: mcpHeaders, body: request('0', 'initialize', params) })
    expect(sessions.all()).toMatchObject([
      {
        clientInfo: '{"name":"a", "n":1.0}',
        capabilities: '{"roots":{ }}',
        protocolVersion: '2025-06-18',
        path: '/mcp',
      },
    ])
  })
})

describe('a client with inline icons', () => {
  it("is accepted, and loses the icons if they exceed the record's limit", async () => {
    const { url, sessions } = await startWith()
    const infoWith = (icons: string): string => `{"name":"a", "icons":${icons},"version":"1"}`
    const image = (length: number): string => `[{"src":"data:image/png;base64,${'A'.repeat(length)}"}]`
    for (const icons of [image(100), image(100_000)]) {
      const params = `{"protocolVersion":"2025-11-25","clientInfo":${infoWith(icons)},"capabilities":{}}`
      await fetch(url, { method: 'POST', headers: mcpHeaders, body: request('0', 'initialize', params) })
    }
    expect(sessions.all().map(({ clientInfo }) => clientInfo)).toEqual([infoWith(image(100)), infoWith('[]')])
  })
})

describe('an endpoint with several servers', () => {
  it.each([
    [
      'completion/complete',
      '{"ref":{"type":"ref/prompt","name":"sql__explain"},"argument":{"name":"a","value":""}}',
      'sql',
      '{"ref":{"type":"ref/prompt","name":"explain"},"argument":{"name":"a","value":""}}',
    ],
    [
      'completion/complete',
      '{"ref":{"type":"ref/resource","uri":"file:///deep/{name}"}}',
      'files',
      '{"ref":{"type":"ref/resource","uri":"file:///deep/{name}"}}',
    ],
    [
      'completion/complete',
      '{"ref":{"uri":"file:///a","type":"ref/resource"}}',
      'files',
      '{"ref":{"uri":"file:///a","type":"ref/resource"}}',
    ],
    ['resources/subscribe', '{"uri":"file:///a","x":1}', 'files', '{"uri":"file:///a","x":1}'],
    ['resources/unsubscribe', '{"uri":"beta:///deep/1"}', 'beta', '{"uri":"beta:///deep/1"}'],
    ['tasks/get', '{"taskId":"alpha:x:1"}', 'alpha', '{"taskId":"x:1"}'],
    ['tasks/result', '{"taskId":"beta:1"}', 'beta', '{"taskId":"1"}'],
    ['tasks/cancel', '{"taskId":"beta:"}', 'beta', '{"taskId":""}'],
    ['tools/call', '{"name":"alpha__run","task":{"ttl":5}}', 'alpha', '{"name":"run","task":{"ttl":5}}'],
  ])('%s with %s goes to %s', async (method, params, server, own) => {
    const under = await startWith()
    expect(await send(under, request('1', method, params))).toEqual({ jsonrpc: '2.0', id: 1, result: {} })
    expect(under.received()).toEqual([[server, method, own]])
  })

  it.each([
    ['completion/complete', '{"ref":{"type":"ref/prompt","name":"nobody__x"}}', -32_602, 'Unknown prompt: nobody__x'],
    ['completion/complete', '{"ref":{"type":"ref/resource","uri":"no:x"}}', -32_602, 'Unknown resource template: no:x'],
    ['completion/complete', '{"ref":{"type":"ref/other"}}', -32_602, 'params.ref must refer to a prompt or a resource'],
    ['completion/complete', '{}', -32_602, 'params.ref must refer to a prompt or a resource'],
    ['tasks/get', '{"taskId":"nobody:1"}', -32_602, 'Unknown task: nobody:1'],
    ['tasks/get', '{"taskId":"1"}', -32_602, 'Unknown task: 1'],
    ['tasks/get', '{"taskId":1}', -32_602, 'params.taskId must be a string'],
    ['tasks/list', '{"cursor":"rubbish"}', -32_602, 'invalid cursor'],
    ['tasks/list', '{"cursor":1}', -32_602, 'invalid cursor'],
    ['logging/setLevel', '{"level":"loud"}', -32_602, 'params.level is not a valid log level'],
    ['resources/unsubscribe', '{"uri":"no:x"}', -32_002, 'Resource not found'],
    ['server/discover', '{}', -32_601, 'Method not found'],
    ['constructor', '{}', -32_601, 'Method not found'],
  ])('%s with %s is refused with %d', async (method, params, code, message) => {
    const under = await startWith()
    expect(await send(under, request('1', method, params))).toMatchObject({ id: 1, error: { code, message } })
    expect(under.calls).toEqual([])
  })

  it('logging and task methods are not found if no server supports them', async () => {
    const under = await startGateway()
    for (const method of ['logging/setLevel', 'tasks/list'])
      expect(await send(under, request('1', method, '{"level":"info"}'))).toMatchObject({ error: { code: -32_601 } })
  })

  it('task ids in results are prefixed with the server', async () => {
    const under = await startWith({ alpha: '{"taskId":"1","status":"working"}' })
    expect(await send(under, request('1', 'tasks/get', '{"taskId":"alpha:1"}'))).toMatchObject({
      result: { taskId: 'alpha:1' },
    })
  })

  it('a group endpoint cannot reach the tasks of a server outside the group', async () => {
    const under = await startWith()
    const work = await openSession(`${under.url}/group/work`)
    for (const method of ['tasks/get', 'tasks/result', 'tasks/cancel'])
      expect(await (await work.post(request('1', method, '{"taskId":"files:1"}'))).json()).toMatchObject({
        error: { code: -32_602, message: 'Unknown task: files:1' },
      })
    expect(under.calls).toEqual([])
    await work.post(request('2', 'tasks/get', '{"taskId":"alpha:1"}'))
    expect(under.received()).toEqual([['alpha', 'tasks/get', '{"taskId":"1"}']])
  })

  it("tasks are listed server by server, in each server's own pages", async () => {
    const under = await startWith({
      'alpha {}': '{"tasks":[{"taskId":"1"}],"nextCursor":"two"}',
      'alpha {"cursor":"two"}': '{"tasks":[{"taskId":"2"}]}',
      'beta {}': '{"tasks":[{"taskId":"1"}]}',
    })
    const session = await openSession(under.url)
    const seen: string[] = []
    let params = '{}'
    for (;;) {
      const answer = (await (await session.post(request('1', 'tasks/list', params))).json()) as {
        result: { tasks: { taskId: string }[]; nextCursor?: string }
      }
      seen.push(...answer.result.tasks.map(({ taskId }) => taskId))
      if (answer.result.nextCursor === undefined) break
      params = JSON.stringify({ cursor: answer.result.nextCursor })
    }
    expect(seen).toEqual(['alpha:1', 'alpha:2', 'beta:1'])
  })

  it("moving to the next server's tasks keeps every other byte of the params", async () => {
    const under = await startWith({ 'alpha {}': '{"tasks":[{"taskId":"1"}]}' })
    const session = await openSession(under.url)
    const first = (await (await session.post(request('1', 'tasks/list'))).json()) as { result: { nextCursor: string } }
    const deep = `${'['.repeat(20_000)}12345678901234567890${']'.repeat(20_000)}`
    await session.post(request('2', 'tasks/list', `{"cursor":"${first.result.nextCursor}","_meta":{"x":${deep}}}`))
    expect(under.received().at(-1)).toEqual(['beta', 'tasks/list', `{"_meta":{"x":${deep}}}`])
  })

  it.each<[string, Outcome]>([
    ['has no tasks', { kind: 'result', result: asJsonText('{"tasks":[]}') }],
    ['answers with something else', { kind: 'result', result: asJsonText('[{"tasks":[{"taskId":"6"}]}]') }],
    ['does not answer', { kind: 'not-sent', error: new OperatingError('server-unavailable', 'alpha is away') }],
  ])('a server that %s is skipped in the task list', async (_what, outcome) => {
    const under = await startGateway({
      replicas: [alpha, beta],
      perform: ({ call, end }) =>
        call.server === 'alpha'
          ? end(outcome)
          : end({ kind: 'result', result: asJsonText('{"tasks":[{"taskId":"7"}]}') }),
    })
    expect(await send(under, request('1', 'tasks/list'))).toMatchObject({ result: { tasks: [{ taskId: 'beta:7' }] } })
  })
})

describe('a single-server endpoint', () => {
  it.each([
    ['tasks/list', '{"cursor":"own"}'],
    ['tasks/get', '{"taskId":"other:1"}'],
    ['completion/complete', '{"ref":{"type":"ref/prompt","name":"explain"}}'],
    ['logging/setLevel', '{"level":"loud"}'],
    ['vendor/own', '{"any":1.0}'],
    ['tools/call', '{"name":"unlisted"}'],
  ])('passes %s with %s through unchanged', async (method, params) => {
    const under = await startWith()
    expect(await send(under, request('"x"', method, params), '/alpha')).toEqual({ jsonrpc: '2.0', id: 'x', result: {} })
    expect(under.received()).toEqual([['alpha', method, params]])
  })
})

describe('a session setting', () => {
  it('is in the session record by the time it is answered', async () => {
    const under = await startWith()
    const session = await openSession(`${under.url}/alpha`)
    const record = () => under.sessions.find(session.id as SessionId)
    await session.post(request('1', 'logging/setLevel', '{"level":"warning"}'))
    await session.post(request('2', 'resources/subscribe', '{"uri":"alpha:///a"}'))
    await session.post(request('3', 'resources/subscribe', '{"uri":"alpha:///b"}'))
    expect(record()).toMatchObject({
      level: 'warning',
      subscriptions: ['a', 'b'].map((name) => ({ server: 'alpha', uri: `alpha:///${name}` })),
    })
    await session.post(request('4', 'resources/unsubscribe', '{"uri":"alpha:///a"}'))
    expect(record()?.subscriptions).toEqual([{ server: 'alpha', uri: 'alpha:///b' }])
  })

  it('is not recorded if the server refuses it', async () => {
    const error = { kind: 'error', error: asJsonText('{"code":-32601,"message":"no"}') } as const
    const under = await startGateway({ replicas: [alpha], perform: ({ end }) => end(error) })
    const session = await openSession(`${under.url}/alpha`)
    for (const body of [
      request('1', 'logging/setLevel', '{"level":"warning"}'),
      request('2', 'resources/subscribe', '{"uri":"alpha:///a"}'),
    ])
      expect(await (await session.post(body)).json()).toMatchObject({ error: { code: -32_601 } })
    expect(under.sessions.find(session.id as SessionId)).toMatchObject({ level: null, subscriptions: [] })
  })

  it.each([
    ['no-quorum', -31_002, 'after'],
    ['outcome-unknown', -31_003, 'outcome-unknown'],
  ] as const)('gets an error if writing the record fails with %s', async (code, rpc, retry) => {
    const under = await startWith()
    const [one, all] = [await openSession(`${under.url}/alpha`), await openSession(under.url)]
    under.sessions.failure = new OperatingError(code, 'it is not written', { retry })
    for (const [session, body] of [
      [one, request('1', 'logging/setLevel', '{"level":"warning"}')],
      [one, request('1', 'resources/unsubscribe', '{"uri":"alpha:///a"}')],
      [all, request('1', 'logging/setLevel', '{"level":"warning"}')],
      [all, request('1', 'resources/subscribe', '{"uri":"alpha:///a"}')],
    ] as const)
      expect(await (await session.post(body)).json()).toMatchObject({
        id: 1,
        error: { code: rpc, data: { code, retry } },
      })
  })

  it('for all servers reaches those already called immediately, and the others before their next call', async () => {
    const under = await startWith()
    const session = await openSession(under.url)
    const run = (server: string, id: string) =>
      session.post(request(id, 'tools/call', `{"name":"${server}__run"}`)).then((response) => response.json())
    const set = (level: string) => session.post(request('1', 'logging/setLevel', `{"level":"${level}"}`))
    await run('alpha', '1')
    await set('error')
    expect(await run('beta', '2')).toEqual({ jsonrpc: '2.0', id: 2, result: {} })
    await run('beta', '3')
    await run('alpha', '4')
    await set('debug')
    await session.post(request('5', 'tools/call', '{"name":"files__read"}'))
    const sent = under.received().map(([server, method, params]) => [server, method === 'tools/call' ? 'call' : params])
    expect(sent).toEqual([
      ['alpha', 'call'],
      ['alpha', '{"level":"error"}'],
      ['beta', '{"level":"error"}'],
      ['beta', 'call'],
      ['beta', 'call'],
      ['alpha', 'call'],
      ['alpha', '{"level":"debug"}'],
      ['beta', '{"level":"debug"}'],
      ['files', 'call'],
    ])
  })

  it('sent ahead of a call stops that call if the client cancels in the meantime', async () => {
    const under = await startGateway({ replicas: [alpha] })
    const session = await openSession(under.url)
    await session.post(request('1', 'logging/setLevel', '{"level":"error"}'))
    const answer = session.post(request('2', 'tools/call', '{"name":"alpha__run"}'))
    const level = await waitFor('the level', () => under.calls[0])
    await session.post('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":2}}')
    expect(await (await answer).text()).toBe('')
    await waitFor('the end', () => under.gateway.counters().activeCalls === 0)
    expect([level.call.method, under.calls.length]).toEqual(['logging/setLevel', 1])
  })

  it('sent ahead of a call stops that call if the client cancels through another node', async () => {
    const under = await startGateway({ replicas: [alpha], perform: ({ end }) => end({ kind: 'cancelled' }) })
    const session = await openSession(under.url)
    await session.post(request('1', 'logging/setLevel', '{"level":"error"}'))
    expect(await (await session.post(request('2', 'tools/call', '{"name":"alpha__run"}'))).text()).toBe('')
    expect(under.calls.map(({ call }) => call.method)).toEqual(['logging/setLevel'])
  })

  it("is replayed to later servers without the request's other params", async () => {
    const under = await startGateway({ replicas: [alpha], perform: ({ end }) => end(empty) })
    const session = await openSession(under.url)
    await session.post(request('1', 'logging/setLevel', '{"level":"error","_meta":{"progressToken":1,"more":"of it"}}'))
    await session.post(request('2', 'tools/call', '{"name":"alpha__run"}'))
    expect(under.calls.map(({ call }) => [call.method, call.params])).toEqual([
      ['logging/setLevel', '{"level":"error"}'],
      ['tools/call', '{"name":"run"}'],
    ])
  })

  it('for all servers is sent to the pinned ones, and succeeds even if they fail', async () => {
    const under = await startGateway({
      replicas: [alpha, beta],
      perform: ({ end }) => end({ kind: 'not-sent', error: new OperatingError('server-unavailable', 'away') }),
    })
    const session = await openSession(under.url)
    const id = session.id as SessionId
    const record = under.sessions.find(id)
    if (record === undefined) throw new Error('there is no record')
    under.sessions.records.set(id, { ...record, pins: new Map([['beta' as ServerName, 'n2' as NodeId]]) })
    expect(await (await session.post(request('1', 'logging/setLevel', '{"level":"error"}'))).json()).toMatchObject({
      result: {},
    })
    expect(under.calls.map(({ call }) => [call.server, call.method, call.params])).toEqual([
      ['beta', 'logging/setLevel', '{"level":"error"}'],
    ])
    expect(under.sessions.find(id)?.level).toBe('error')
  })
})

describe('client notifications and responses', () => {
  const related = (id: string): string => `"_meta":{"io.modelcontextprotocol/related-task":{"taskId":"${id}"}}`

  it.each<[string, string, object | null]>([
    [
      'an answer',
      '{"jsonrpc":"2.0","id":"q.n2.1.1.x","result":{ "a":1.0}}',
      { kind: 'answer', serverRequestId: 'q.n2.1.1.x', result: '{ "a":1.0}' },
    ],
    [
      'an answer for a task',
      `{"jsonrpc":"2.0","id":"q","result":{${related('alpha:1')}}}`,
      { kind: 'answer', serverRequestId: 'q', result: `{${related('1')}}` },
    ],
    [
      'a refusal',
      '{"jsonrpc":"2.0","id":"q","error":{"code":-1,"message":"no"}}',
      { kind: 'refusal', serverRequestId: 'q', error: '{"code":-1,"message":"no"}' },
    ],
    [
      'progress',
      '{"jsonrpc":"2.0","method":"notifications/progress","params":{"progressToken":"q","progress":1.0}}',
      { kind: 'progress', serverRequestId: 'q', params: '{"progressToken":"q","progress":1.0}' },
    ],
    [
      'a cancellation of what is not here',
      '{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1.50}}',
      { kind: 'cancel', requestId: '1.50', params: '{"requestId":1.50}' },
    ],
    [
      'a notification',
      '{"jsonrpc":"2.0","method":"notifications/roots/list_changed"}',
      { kind: 'notification', server: null, method: 'notifications/roots/list_changed', params: null },
    ],
    ['that it is initialized', '{"jsonrpc":"2.0","method":"notifications/initialized"}', null],
    ['an answer to nothing', '{"jsonrpc":"2.0","id":7,"result":{}}', null],
    ['progress of nothing', '{"jsonrpc":"2.0","method":"notifications/progress","params":{"progressToken":7}}', null],
  ])('%s', async (_, body, message) => {
    const under = await startWith()
    const session = await openSession(under.url)
    expect((await session.post(body)).status).toBe(202)
    expect(under.control).toEqual(message === null ? [] : [{ session: session.id, message }])
  })

  it('pass through unchanged on a single-server endpoint, addressed to that server', async () => {
    const under = await startWith()
    const session = await openSession(`${under.url}/alpha`)
    await session.post(`{"jsonrpc":"2.0","id":"q","result":{${related('alpha:1')}}}`)
    await session.post('{"jsonrpc":"2.0","method":"vendor/x","params":{"y":1.0}}')
    expect(under.control.map(({ message }) => message)).toEqual([
      { kind: 'answer', serverRequestId: 'q', result: `{${related('alpha:1')}}` },
      { kind: 'notification', server: 'alpha', method: 'vendor/x', params: '{"y":1.0}' },
    ])
  })

  it('a cancellation of a local request is not broadcast', async () => {
    const under = await startGateway()
    const session = await openSession(under.url)
    const answer = session.post(request('5', 'tools/call', '{"name":"files__wait"}'))
    await waitFor('the call', () => under.calls.length === 1)
    await session.post('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":5}}')
    await answer
    expect(under.control).toEqual([])
  })
})
