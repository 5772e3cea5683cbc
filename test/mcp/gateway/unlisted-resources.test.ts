import { describe, expect, it } from 'vitest'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { offer, replica } from '../routing/replicas.ts'
import { waitFor } from '../../wait.ts'
import { eventsOf, idEventsOf, openSession, OpenStream, request, startGateway } from './gateway-under-test.ts'
import type { GatewayUnderTestOptions, PerformedCall, UnderTest } from './gateway-under-test.ts'

const subscribing = '{"capabilities":{"resources":{"subscribe":true}}}'
const reading = '{"capabilities":{"resources":{}}}'
const server = (name: string, initialize: string, priority = 0): ReturnType<typeof replica> =>
  replica({ server: name, node: 'n2', priority, offer: offer({ initialize }) })
/** The search order is main, alpha, beta. */
const replicas = [
  server('beta', subscribing),
  server('alpha', reading),
  server('deaf', '{"capabilities":{"tools":{}}}', 9),
  server('main', subscribing, 5),
  replica({ server: 'unknown', node: 'n2', status: 'starting', priority: 9 }),
]

type Behaviour = (call: PerformedCall) => void
const error =
  (code: number, message = 'no'): Behaviour =>
  ({ end }) =>
    end({ kind: 'error', error: asJsonText(`{"code":${code},"message":"${message}", "data":{"x":1.0}}`) })
const result =
  (text: string): Behaviour =>
  ({ end }) =>
    end({ kind: 'result', result: asJsonText(text) })
const silence: Behaviour = () => undefined

function start(
  behaviour: Readonly<Record<string, Behaviour>>,
  options: GatewayUnderTestOptions = {},
): Promise<UnderTest> {
  return startGateway({ replicas, perform: (call) => behaviour[call.call.server]?.(call), ...options })
}

async function read(under: UnderTest, method = 'resources/read'): Promise<string> {
  const session = await openSession(under.url)
  return (await session.post(request('7', method, '{"uri":"far:x"}'))).text()
}

const calledServers = ({ calls }: UnderTest): string[] => calls.map(({ call }) => call.server)
const progress = (n: number): string =>
  `{"jsonrpc":"2.0","method":"notifications/progress","params":{"progressToken":"t","progress":${n}}}`
const log = (text: string): string =>
  `{"jsonrpc":"2.0","method":"notifications\\/message","params":{"level":"info","data":"${text}"}}`
const withToken = '{"uri":"far:x","_meta":{"progressToken":"t"}}'

describe('an unlisted resource', () => {
  it.each([-32_002, -32_602, -32_603, -32_601, -32_001, 0])(
    'is read from the first server that has it, by priority and name, when others return %d',
    async (code) => {
      const under = await start({ main: error(code), alpha: result('{ "contents":[1.0]}') })
      expect(await read(under)).toBe('{"jsonrpc":"2.0","id":7,"result":{ "contents":[1.0]}}')
      expect(calledServers(under)).toEqual(['main', 'alpha'])
      expect(new Set(under.calls.map(({ call }) => call.id)).size).toBe(2)
    },
  )

  it.each(['not-sent', 'rejected', 'unknown'] as const)(
    'is read from the next server if a call ends as %s',
    async (kind) => {
      const away = new OperatingError('server-unavailable', 'server main is away')
      const under = await start({ main: ({ end }) => end({ kind, error: away }), alpha: result('{"contents":[1]}') })
      expect(await read(under)).toContain('"result":{"contents":[1]}')
    },
  )

  it('is read from the next server after empty contents, which are returned if no server has more', async () => {
    const nothing = result('{"contents":[ ],"x":1.0}')
    const other = await start({ main: nothing, alpha: result('{"contents":[{"uri":"far:x","text":""}]}') })
    expect(await read(other)).toContain('"text":""')
    const none = await start({ main: nothing, alpha: error(-32_002), beta: error(-32_002) })
    expect(await read(none)).toBe('{"jsonrpc":"2.0","id":7,"result":{"contents":[ ],"x":1.0}}')
  })

  it('is not found when every server that has resources says so', async () => {
    const under = await start({ main: error(-32_602), alpha: error(-32_002), beta: error(-32_601) })
    expect(JSON.parse(await read(under))).toEqual({
      jsonrpc: '2.0',
      id: 7,
      error: { code: -32_002, message: 'Resource not found', data: { uri: 'far:x' } },
    })
    expect(calledServers(under)).toEqual(['main', 'alpha', 'beta'])
  })

  it('is not found if no server has resources', async () => {
    const under = await start({}, { replicas: replicas.filter(({ server: name }) => name === 'deaf') })
    expect(await read(under)).toContain('"code":-32002')
    expect(under.calls).toEqual([])
  })

  it('goes to the only server with resources, whose error passes through unchanged', async () => {
    const under = await start({ alpha: error(-32_602) }, { replicas: [server('alpha', reading)] })
    expect(await read(under)).toBe('{"jsonrpc":"2.0","id":7,"error":{"code":-32602,"message":"no", "data":{"x":1.0}}}')
  })

  it('gets the first inconclusive error if no server returns it', async () => {
    const under = await start({ main: error(-32_002), alpha: error(-32_603, 'the disk is gone'), beta: error(0) })
    expect(await read(under)).toBe(
      '{"jsonrpc":"2.0","id":7,"error":{"code":-32603,"message":"the disk is gone", "data":{"x":1.0}}}',
    )
    const away = new OperatingError('server-unavailable', 'server alpha is away', { retry: 'after' })
    const other = await start({
      main: error(-32_002),
      alpha: ({ end }) => end({ kind: 'not-sent', error: away }),
      beta: error(-32_002),
    })
    expect(JSON.parse(await read(other))).toMatchObject({
      error: { code: -31_001, message: away.message, data: { traceId: other.calls[1]?.call.id } },
    })
  })

  it('belongs to a server that requires a URL elicitation', async () => {
    const under = await start({ main: error(-32_042), alpha: result('{}') })
    expect(await read(under)).toContain('"code":-32042')
    expect(calledServers(under)).toEqual(['main'])
  })

  it('is requested from the next server if one is slow, and the slow call is cancelled', async () => {
    const under = await start({ main: silence, alpha: result('{"contents":[7]}') }, { limits: { searchNextMs: 20 } })
    expect(await read(under)).toContain('"contents":[7]')
    expect(under.calls.map(({ signal }) => signal.aborted)).toEqual([true, false])
  })

  it('is read from a slow server if no other has it', async () => {
    const under = await start(
      { main: silence, alpha: error(-32_002), beta: error(-32_002) },
      { limits: { searchNextMs: 20 } },
    )
    const answer = read(under)
    await waitFor('requests to all servers', () => under.calls.length === 3)
    under.calls[0]?.end({ kind: 'result', result: asJsonText('{"contents":[7]}') })
    expect(await answer).toContain('"contents":[7]')
  })

  it('is searched for a limited time and on a limited number of servers', async () => {
    const late = await start({}, { limits: { searchNextMs: 5, searchMs: 50 } })
    expect(JSON.parse(await read(late))).toMatchObject({
      error: { code: -31_003, message: 'timed out looking for a server that has the resource' },
    })
    // How many servers are asked in that time depends on the machine.
    expect(new Set(late.calls.map(({ signal }) => signal.aborted))).toEqual(new Set([true]))
    const few = await start({ main: error(-32_002), alpha: error(-32_002) }, { limits: { searchServersMax: 2 } })
    expect(await read(few)).toContain('"code":-32002')
    expect(calledServers(few)).toEqual(['main', 'alpha'])
  })

  it('belongs to the first server that reports progress, and the client sees only that call', async () => {
    const under = await start(
      {
        main({ onEvent }) {
          onEvent(log('not mine'))
        },
      },
      { limits: { searchNextMs: 20, streamAfterMs: 50 } },
    )
    const session = await openSession(under.url)
    const answer = new OpenStream(await session.post(request('7', 'resources/read', withToken)))
    await waitFor('requests to all servers', () => under.calls.length === 3)
    const [main, alpha, beta] = under.calls
    alpha?.onEvent(log('reading'))
    expect(answer.text).toBe('')
    alpha?.onEvent(progress(1))
    await waitFor('the others to be given up', () => main?.signal.aborted && beta?.signal.aborted)
    beta?.onEvent(progress(9))
    alpha?.onEvent(progress(2))
    await answer.until((text) => text.includes('"progress":2'))
    const events = idEventsOf(answer.text)
    expect(events.map(({ message }) => message)).toEqual([
      undefined,
      JSON.parse(log('reading')),
      JSON.parse(progress(1)),
      JSON.parse(progress(2)),
    ])
    expect(events.map(({ id }) => id?.split('~').slice(1, 5))).toEqual(
      ['0', '1', '2', '3'].map((seq) => ['n2', alpha?.call.id, seq, 'alpha']),
    )
    await answer.cancel()
    await waitFor('it to be left', () => alpha?.caller.left?.aborted)
    expect(alpha?.signal.aborted).toBe(false)
  })

  it('belongs to a server whose log messages exceed the buffer', async () => {
    const under = await start({ main: ({ onEvent }) => onEvent(log('x'.repeat(65_536))) })
    const session = await openSession(under.url)
    const answer = new OpenStream(await session.post(request('7', 'resources/read', withToken)))
    await answer.until((text) => text.includes('xxx'))
    expect(calledServers(under)).toEqual(['main'])
    await answer.cancel()
  })

  it("stops being searched on cancellation, and each server receives the client's params", async () => {
    const under = await start({}, { limits: { searchNextMs: 5 } })
    const session = await openSession(under.url)
    const response = session.post(request('7', 'resources/read', '{"uri":"far:x"}'))
    await waitFor('requests to all servers', () => under.calls.length === 3)
    await session.post('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":7,"reason":"é"}}')
    expect(eventsOf(await (await response).text())).toEqual([])
    expect(under.calls.map(({ signal }) => signal.reason)).toEqual(Array(3).fill('{"requestId":7,"reason":"é"}'))
  })

  it('stops being searched when its client disconnects', async () => {
    const under = await start({})
    const session = await openSession(under.url)
    const gone = new AbortController()
    await session.post(request('7', 'resources/read', withToken), { signal: gone.signal })
    gone.abort()
    await waitFor('it to be over', () => under.gateway.counters().activeCalls === 0)
    expect(calledServers(under)).toEqual(['main'])
  })

  it('has its calls cancelled if the client disconnects before it is found', async () => {
    const under = await start({}, { limits: { searchNextMs: 5 } })
    const session = await openSession(under.url)
    const gone = new AbortController()
    const answer = session.post(request('7', 'resources/read', '{"uri":"far:x"}'), { signal: gone.signal })
    await waitFor('requests to all servers', () => under.calls.length === 3)
    gone.abort()
    await expect(answer).rejects.toThrow('aborted')
    await waitFor('it to be over', () => under.gateway.counters().activeCalls === 0)
    expect(under.calls.map(({ signal }) => signal.aborted)).toEqual([true, true, true])
    expect(under.calls.map(({ caller }) => caller.left?.aborted)).toEqual([false, false, false])
  })

  it('leaves no timer when it is found', async () => {
    const under = await start({ main: error(-32_002), alpha: result('{}') })
    const session = await openSession(under.url)
    await waitFor('the timers of a body to go', () => under.timers.size <= 1)
    const before = under.timers.size
    await (await session.post(request('7', 'resources/read', '{"uri":"far:x"}'))).text()
    await waitFor('those of the search to go', () => under.timers.size === before, 500)
  })

  it('stops being searched when it is cancelled through another node', async () => {
    const under = await start({ main: ({ end }) => end({ kind: 'cancelled' }) })
    expect(await read(under)).not.toContain('result')
    expect(calledServers(under)).toEqual(['main'])
  })
})

describe('a subscription to an unlisted resource', () => {
  /** Like most servers, this one accepts a subscription to any URI. */
  const reads =
    (behaviour: Behaviour): Behaviour =>
    (call) =>
      (call.call.method === 'resources/read' ? behaviour : result('{}'))(call)

  it('goes to the first server that can read it, and is ended there even if the lists change', async () => {
    const [has, hasNothing] = [reads(result('{"contents":[7]}')), reads(error(-32_002))]
    const under = await start({ main: hasNothing, beta: has, alpha: has })
    const session = await openSession(under.url)
    const send = async (method: string): Promise<unknown> =>
      (await session.post(request('1', method, '{"uri":"far:x"}'))).json()
    expect(await send('resources/subscribe')).toMatchObject({ result: {} })
    expect(under.calls.map(({ call }) => `${call.method} ${call.server}`)).toEqual([
      'resources/read main',
      'resources/read beta',
      'resources/subscribe beta',
    ])
    expect(under.sessions.all()[0]?.subscriptions).toEqual([{ server: 'beta', uri: 'far:x' }])
    expect(await send('resources/subscribe')).toMatchObject({ result: {} })
    expect(under.calls.at(-1)?.call).toMatchObject({ server: 'beta', method: 'resources/subscribe' })
    under.show([...replicas, replica({ server: 'new', node: 'n2', offer: offer({ resources: '[{"uri":"far:x"}]' }) })])
    expect(await send('resources/unsubscribe')).toMatchObject({ result: {} })
    expect(under.calls.at(-1)?.call).toMatchObject({ server: 'beta', method: 'resources/unsubscribe' })
    expect(under.sessions.all()[0]?.subscriptions).toEqual([])
  })

  it('goes to only one server, however long that server takes', async () => {
    const under = await start(
      {
        main: (call) => (call.call.method === 'resources/read' ? result('{"contents":[7]}') : silence)(call),
        beta: reads(result('{"contents":[7]}')),
      },
      { limits: { searchNextMs: 20 } },
    )
    const before = under.timers.size
    const answer = read(under, 'resources/subscribe')
    await waitFor('the request to main', () => under.calls.length === 2)
    // The remaining timer is the one that turns the reply into a stream.
    await waitFor('the timers of the search to go', () => under.timers.size === before + 1)
    under.calls[1]?.end({ kind: 'result', result: asJsonText('{}') })
    expect(await answer).toContain('"result":{}')
    expect(under.calls.map(({ call }) => `${call.method} ${call.server}`)).toEqual([
      'resources/read main',
      'resources/subscribe main',
    ])
  })

  it('is not made if it was cancelled through another node', async () => {
    const under = await start({ main: reads(({ end }) => end({ kind: 'cancelled' })) })
    expect(await read(under, 'resources/subscribe')).not.toContain('result')
    expect(under.calls.map(({ call }) => call.method)).toEqual(['resources/read'])
  })

  it('is not made if no server can read the resource', async () => {
    const under = await start({ main: reads(result('{"contents":[]}')), beta: reads(error(-32_602)) })
    expect(await read(under, 'resources/subscribe')).toContain('"code":-32002')
    expect(under.sessions.all()[0]?.subscriptions).toEqual([])
    expect(under.calls.map(({ call }) => call.method)).toEqual(['resources/read', 'resources/read'])
  })
})
