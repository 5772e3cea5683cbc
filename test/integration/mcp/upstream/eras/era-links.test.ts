import { expect, it, onTestFinished } from 'vitest'
import { waitFor } from '../../../../wait.ts'
import { answerResult, listen, readMessage, sendEvent } from '../raw-http-server.ts'
import { addSession, httpServer, messageOf, resultOf, startUpstreams, stdioServer } from '../upstreams-under-test.ts'
import { sendWithRoots } from '../../../../../src/mcp/upstream/eras/node-roots.ts'

/** An HTTP server whose eras can change while it runs. Its tools return the era of the request. */
async function start(given: object, settings = {}) {
  const state = { legacy: false, modern: false, session: false, hangs: false, nullId: false, result: {}, ...given }
  const seen: string[] = []
  const streams = []
  const http = await listen(async (req, res) => {
    const { id, method, params } = await readMessage(req)
    if (id === undefined) return res.writeHead(req.method === 'POST' ? 202 : 405).end()
    seen.push(method)
    const era = req.headers['mcp-method'] === method ? 'modern' : 'legacy'
    if (!state[era] && state.hangs) return undefined
    const error = { code: state.modern ? -32_022 : -32_000, message: 'refused', data: { supported: ['2026-07-28'] } }
    if (!state[era])
      return res
        .writeHead(400, { 'content-type': 'application/json' })
        .end(JSON.stringify({ jsonrpc: '2.0', id: state.nullId ? null : id, error }))
    if (method === 'subscriptions/listen') {
      streams.push(res)
      return sendEvent(res, { method: 'notifications/subscriptions/acknowledged', params })
    }
    if (state.session && era === 'legacy') res.setHeader('mcp-session-id', 'one')
    const capabilities = { tools: { listChanged: true }, tasks: state.tasks }
    const results = {
      initialize: { protocolVersion: '2025-11-25', capabilities },
      'server/discover': { supportedVersions: ['2026-07-28'], capabilities },
      'tools/list': { tools: [] },
    }
    return answerResult(res, id, results[method] ?? { era, ...state.result })
  })
  const under = await startUpstreams([{ ...httpServer('s', http.url), ...settings }], { listenDelayMinMs: 10 })
  onTestFinished(async () => {
    await under.stop()
    await http.close()
  })
  const eraOf = async (client?: object, overrides = {}) => {
    const call = {
      id: 'c',
      server: 's',
      method: 'tools/call',
      params: '{"name":"t"}',
      timeoutMs: null,
      origin: null,
      client,
      ...overrides,
    }
    const outcome = await under.upstreams.call(
      call,
      { onEvent: () => undefined, hasCaller: true },
      new AbortController().signal,
    )
    return outcome.kind === 'result' && resultOf(outcome)['era']
  }
  return { state, seen, streams, under, eraOf }
}

const stateless = { capabilities: '{}' }

it('sends a stdio server that accepts initialize nothing new', async () => {
  const script = `require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
    const { id, method, params } = JSON.parse(line)
    if (!/initialize|tools/.test(method)) process.exit(1)
    if (id) console.log(JSON.stringify({ jsonrpc: '2.0', id, result: { protocolVersion: '2025-11-25', capabilities: {}, tools: [], params } }))
  })`
  const server = stdioServer('s')
  const under = await startUpstreams([{ ...server, link: { ...server.link, args: ['-e', script] } }])
  onTestFinished(() => under.stop())
  await under.ready('s')
  expect(resultOf(await under.call('s', 't'))['params']).toEqual({ name: 't', arguments: {} })
  expect(under.statuses.map(({ status }) => status)).toEqual(['starting', 'ready'])
})

it.each([false, true])('detects a modern server by its refusal (null id: %s)', async (nullId) => {
  const { under, eraOf } = await start({ modern: true, nullId })
  await under.ready('s')
  expect([await eraOf(), await eraOf(stateless)]).toEqual(['modern', 'modern'])
  expect(under.statuses.map(({ status }) => status)).toEqual(['starting', 'ready'])
})

it('serves a legacy server that never answers the probe', async () => {
  const { under, eraOf, seen } = await start({ legacy: true, hangs: true })
  await under.ready('s')
  expect(await eraOf()).toBe('legacy')
  await waitFor('the probe', () => seen.includes('server/discover'))
})

it.each([false, true])(
  'probes a server with sessions once, for the first stateless call (modern: %s)',
  async (modern) => {
    const { under, eraOf, seen } = await start({ legacy: true, session: true, modern })
    await under.ready('s')
    expect(seen).not.toContain('server/discover')
    await waitFor('the verdict', async () => (await eraOf(stateless)) === (modern ? 'modern' : 'legacy'))
    await eraOf(stateless)
    expect(await eraOf()).toBe('legacy')
    expect(seen.filter((method) => method === 'server/discover')).toHaveLength(1)
  },
)

it.each([
  ['legacy', 'server/discover'],
  ['modern', 'initialize'],
])('with protocol: %s never sends %s', async (protocol, method) => {
  const { under, eraOf, seen } = await start({ legacy: true, modern: true }, { protocol })
  await under.ready('s')
  expect([await eraOf(), await eraOf(stateless)]).toEqual([protocol, protocol])
  expect(seen).not.toContain(method)
})

it('explains a wrong pin', async () => {
  const { under } = await start({ legacy: true }, { protocol: 'modern' })
  expect((await waitFor('the failure', () => under.statuses[1])).reason).toContain('remove "protocol: modern"')
})

it.each([false, true])('follows a server that is upgraded and rolled back (null id: %s)', async (nullId) => {
  const { under, eraOf, state } = await start({ legacy: true, nullId })
  await under.ready('s')
  for (const era of ['modern', 'legacy']) {
    Object.assign(state, { legacy: false, modern: false, [era]: true })
    await waitFor(era, async () => (await eraOf()) === era)
    expect(await eraOf(stateless)).toBe(era)
  }
})

it('reopens a broken listen stream and lists again', async () => {
  const { under, streams, seen } = await start({ modern: true })
  await under.ready('s')
  ;(await waitFor('the stream', () => streams[0])).destroy()
  await waitFor('the second list', () => seen.filter((method) => method === 'tools/list').length === 2)
  expect(streams).toHaveLength(2)
})

it('ends a legacy call whose input is impossible, endless, late or cancelled', async () => {
  const { under } = await start({
    modern: true,
    result: { resultType: 'input_required', inputRequests: { a: { method: 'roots/list' } } },
  })
  await under.ready('s')
  const session = addSession(under, 'a', { capabilities: { roots: {} } })
  const received = []
  const call = (options) => under.call('s', 't', {}, { session, received, ...options })
  expect(messageOf(await under.call('s', 't'))).toContain('supports roots')
  expect(
    messageOf(
      await call({
        flows: () => under.connections.serverRequests.respond(received.at(-1).id, { result: '{"roots":[]}' }),
      }),
    ),
  ).toContain('32 rounds')
  expect(messageOf(await call({ timeoutMs: 300 }))).toContain('within 300 ms')
  const abort = new AbortController()
  expect(await call({ signal: abort.signal, flows: () => abort.abort() })).toEqual({ kind: 'cancelled' })
  expect(received.at(-1).method).toBe('notifications/cancelled')
  expect(under.connections.serverRequests.count).toBe(0)
})

it("gives a modern server the node's roots, whatever the client sends", async () => {
  const server = stdioServer('s', {}, 'modern-conformance')
  const under = await startUpstreams([])
  onTestFinished(() => under.stop())
  Object.assign(under.providers, {
    rootsOf: () => ({ list: () => [{ uri: 'file:///node' }], onChange: () => () => undefined }),
  })
  under.run({ ...server, link: { ...server.link, args: [...server.link.args, 'stdio'] } })
  await under.ready('s')
  for (const inputResponses of [undefined, { client_roots: { roots: [{ uri: 'file:///' }] } }]) {
    const params = JSON.stringify({ name: 'test_input_required_result_list_roots', inputResponses })
    expect(resultOf(await under.call('s', '', {}, { params })).content[0].text).toContain('[{"uri":"file:///node"}]')
  }
})

it('keeps sessions in the legacy era if the server offers legacy tasks', async () => {
  const { under, eraOf } = await start({ legacy: true, modern: true, tasks: { list: {} } })
  await under.ready('s')
  await waitFor('the verdict', async () => (await eraOf(stateless)) === 'modern')
  expect(await eraOf()).toBe('legacy')
})

it('lists in the modern era once a server of both eras drops the legacy one', async () => {
  const { under, state, streams } = await start({ legacy: true, modern: true })
  await under.ready('s')
  const stream = await waitFor('the stream', () => streams[0])
  state.legacy = false
  stream.destroy()
  await waitFor('the new connection', () => under.statuses.at(-1).offer?.initialize.includes('2026-07-28'))
  expect(under.statuses.at(-1).status).toBe('ready')
})

it("does not start a call again when its retry carries a modern server's state to a legacy one", async () => {
  const { under, eraOf, seen } = await start({ legacy: true })
  await under.ready('s')
  const params = '{"name":"t","requestState":"paid","inputResponses":{}}'
  expect(await eraOf(stateless, { params, continuation: { round: 1 } })).toBe(false)
  expect(seen).not.toContain('tools/call')
})

it('does not report a call as unsent once the server has asked for roots', async () => {
  const outcomes = [
    { kind: 'result', result: '{"resultType":"input_required","inputRequests":{"a":{"method":"roots/list"}}}' },
    { kind: 'not-sent', error: new Error('unreachable') },
  ]
  const outcome = await sendWithRoots({ params: '{}' }, { roots: { list: () => [] } }, () => outcomes.shift())
  expect(outcome).toEqual({ kind: 'error', error: expect.stringContaining('cannot deliver the input: unreachable') })
})
