import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { BatchAnswers } from '../../../src/cli/stdio-bridge/stdio-batch.ts'
import { StdioBridge } from '../../../src/cli/stdio-bridge/stdio-bridge.ts'
import { BridgedNodes } from '../../../src/cli/stdio-bridge/stdio-nodes.ts'
import { silenceDefaults, type Silence } from '../../../src/cli/stdio-bridge/silence-watch.ts'
import { argumentsBulk } from '../../../src/mcp/protocol/bulk.ts'
import { JsonBuffer } from '../../../src/std/json/json-buffer.ts'
import { defaultLimits } from '../../../src/mcp/gateway/shared/limits.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import { Random } from '../../../src/std/random.ts'
import { slowTlsServer } from '../../slow-tls-server.ts'
import { waitFor } from '../../wait.ts'
import { rpcCodes } from '../../../src/mcp/protocol/json-rpc.ts'
import { answerJson, sendEvent, startNode, type Asked, type ScriptedNode } from '../../cli/scripted-node.ts'

type UnderTest = { bridge: StdioBridge; lines: string[]; said: string[] }

/** On a busy machine a scripted node may be late too. */
const patient = { ...silenceDefaults, headLateMs: 60_000, streamLateMs: 60_000 }

function bridgeTo(nodes: readonly Pick<ScriptedNode, 'url'>[], deliveryTimeoutMs = 3000, silence = patient): UnderTest {
  const lines: string[] = []
  const said: string[] = []
  const bridge = new StdioBridge({
    urls: nodes.map((node) => node.url),
    random: new Random(1),
    deliveryTimeoutMs,
    silence,
    write: (line) => void lines.push(typeof line === 'string' ? line : Buffer.concat(line.linePieces()).toString()),
    say: (text) => void said.push(text),
  })
  onTestFinished(() => bridge.stop())
  return { bridge, lines, said }
}

const initialize = '{"jsonrpc":"2.0","id":0,"method":"initialize","params":{"protocolVersion":"2025-11-25"}}'
const initialized = '{"jsonrpc":"2.0","method":"notifications/initialized"}'

async function open(nodes: readonly ScriptedNode[], deliveryTimeoutMs?: number, silence?: Silence): Promise<UnderTest> {
  const under = bridgeTo(nodes, deliveryTimeoutMs, silence)
  await under.bridge.take(initialize)
  await under.bridge.take(initialized)
  under.lines.length = 0
  return under
}

/** Longer than the allowance of a link on a busy machine. */
const untilQuiet = () => new Promise((resolve) => setTimeout(resolve, 1500))

function call(id: string, name = 'x'): string {
  return `{"jsonrpc":"2.0","id":${id},"method":"tools/call","params":{"name":"${name}"}}`
}

function answered({ lines }: UnderTest, count = 1): Promise<unknown[]> {
  return waitFor(
    () => `${count} lines, not ${lines.join('\n')}`,
    () => (lines.length >= count ? lines.map((line) => JSON.parse(line) as unknown) : undefined),
  )
}

const named = (node: ScriptedNode, name: string): Asked[] => node.asked.filter((asked) => asked.name === name)

/** Answers nothing from its first call on, until `thaw` answers all but that call. */
async function startFreezingNode() {
  const held: Asked[] = []
  let isThawed = false
  const node = await startNode((asked) => !isThawed && named(node, 'tools/call').length > 0 && !!held.push(asked))
  const thaw = () => {
    isThawed = true
    for (const { id, response } of held.slice(1)) answerJson(response, { id, result: {} })
  }
  return { ...node, held, thaw }
}

describe('lines', () => {
  it('pass byte for byte both ways, with the session and version headers after initialize', async () => {
    const answer = '{ "jsonrpc":"2.0",\n"id":  "\\u0061b",\r\n"result":{"n":12345678901234567890,"x":null}, "more":1 }'
    const node = await startNode(({ name, response }) => {
      if (name === 'tools/call') response.writeHead(200, { 'content-type': 'application/json' }).end(answer)
      return name === 'tools/call'
    })
    const under = await open([node])
    const line = '{ "method":"tools/call", "id":"\\u0061b", "params":{"big":98765432109876543210}, "jsonrpc":"2.0" }'
    await under.bridge.take(line)
    await answered(under)
    expect(under.lines).toEqual([answer.replaceAll(/[\r\n]+/g, ' ')])
    const asked = named(node, 'tools/call')[0]
    expect(asked?.text).toBe(line)
    expect(asked?.headers).toMatchObject({ 'mcp-session-id': 'session-1', 'mcp-protocol-version': '2025-11-25' })
    expect(node.asked[0]?.headers).not.toHaveProperty('mcp-session-id')
  })

  it.each(['application/json', 'text/event-stream'])('pass byte for byte when they are large, as %s', async (type) => {
    const bulk = `"${'\\u0041€\\n'.repeat(50_000)}"`
    const answer = `{"jsonrpc":"2.0", "id":1,"result":{"content":[{"type":"text","text":${bulk}}]}}`
    const body = type === 'application/json' ? answer.replace(' ', '\n') : `data: ${answer}\n\n`
    const node = await startNode(
      ({ name, response }) => name === 'tools/call' && !!response.writeHead(200, { 'content-type': type }).end(body),
    )
    const under = await open([node])
    const line = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"x","arguments":{"a":${bulk}}}}`
    const buffer = new JsonBuffer(argumentsBulk)
    buffer.add(Buffer.from(line))
    await under.bridge.take(buffer.take())
    await answered(under)
    expect(under.lines[0] === answer && named(node, 'tools/call')[0]?.text === line).toBe(true)
  })

  it.each([
    ['{"jsonrpc":', rpcCodes.parseError],
    ['[]', rpcCodes.invalidRequest],
    ['7', rpcCodes.invalidRequest],
    ['[7]', rpcCodes.invalidRequest],
    [`[[${call('1')}]]`, rpcCodes.invalidRequest],
    [`[${initialize}]`, rpcCodes.invalidRequest],
    [`[${Array.from({ length: 101 }, () => call('1')).join(',')}]`, rpcCodes.invalidRequest],
    [`[${call('1')}]`, rpcCodes.invalidRequest],
  ])('%s is answered with an error, and nothing is sent', async (line, code) => {
    const node = await startNode()
    const under = bridgeTo([node])
    await under.bridge.take(line)
    expect(under.lines.map((text) => JSON.parse(text) as unknown)).toMatchObject([{ id: null, error: { code } }])
    expect(node.asked).toEqual([])
  })

  it('before initialize are answered locally: a ping with a result, other requests with an error', async () => {
    const node = await startNode()
    const under = bridgeTo([node])
    await under.bridge.take('{"jsonrpc":"2.0","id":"p","method":"ping"}')
    await under.bridge.take(call('1'))
    expect(under.lines.map((text) => JSON.parse(text) as unknown)).toEqual([
      { jsonrpc: '2.0', id: 'p', result: {} },
      { jsonrpc: '2.0', id: 1, error: { code: -32_600, message: 'no session; send initialize first' } },
    ])
    expect(node.asked).toEqual([])
  })

  it('are sent in order: a message waits until an earlier notification is accepted', async () => {
    const held: Asked[] = []
    const node = await startNode((asked) => {
      if (asked.name === 'notifications/roots/list_changed') held.push(asked)
      return held.includes(asked)
    })
    const under = await open([node])
    await under.bridge.take('{"jsonrpc":"2.0","method":"notifications/roots/list_changed"}')
    await under.bridge.take(call('1'))
    const first = await waitFor('the notification', () => held[0])
    expect(named(node, 'tools/call')).toEqual([])
    first.response.writeHead(202).end()
    await answered(under)
  })

  it("a node's refusal is returned to the client under the request's id", async () => {
    const node = await startNode(({ name, response }) => {
      if (name === 'tools/call')
        answerJson(response, { id: null, error: { code: -32_000, message: 'too large', data: { n: 1 } } }, 413)
      return name === 'tools/call'
    })
    const under = await open([node])
    await under.bridge.take(call('"seven"'))
    expect(await answered(under)).toEqual([
      { jsonrpc: '2.0', id: 'seven', error: { code: -32_000, message: 'too large', data: { n: 1 } } },
    ])
  })
})

describe('a batch', () => {
  /** A node whose sessions use the revision that has batches. */
  const startOld = (answer: (asked: Asked) => boolean = () => false): Promise<ScriptedNode> =>
    startNode((asked) => {
      if (asked.name !== 'initialize') return answer(asked)
      asked.response.setHeader('mcp-session-id', 'session-1')
      answerJson(asked.response, { id: 0, result: { protocolVersion: '2025-03-26', capabilities: {} } })
      return true
    })

  it('is sent message by message and answered in one line; other messages pass at once', async () => {
    let late: ServerResponse | null = null
    const node = await startOld(({ id, response }) => {
      if (id === 1) {
        late = response
        sendEvent(response, 'e1', { method: 'notifications/message', params: {} })
      }
      if (id === 2) response.writeHead(200, { 'content-type': 'application/json' }).end('{"id":2,\n"result":{"n":1.0}}')
      if (id === 3) answerJson(response, { id: null, error: { code: -32_000, message: 'too large' } }, 413)
      return id === 1 || id === 2 || id === 3
    })
    const under = await open([node])
    const changed = '{"jsonrpc":"2.0","method":"notifications/roots/list_changed"}'
    await under.bridge.take(`[${call('1')}, ${changed} ,${call('2')},${call('3')},${call('4')}]`)
    const messages = () => node.asked.filter(({ path }) => path !== '/readyz')
    await waitFor('the others', () => messages().length === 8 && late !== null && under.lines.length === 1)
    expect(under.lines).toEqual(['{"jsonrpc":"2.0","method":"notifications/message","params":{}}'])
    expect(node.asked.map(({ text }) => text)).toEqual(
      expect.arrayContaining([call('1'), changed, call('2'), call('3'), call('4')]),
    )
    await under.bridge.take('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}')
    ;(late as ServerResponse | null)?.end()
    await answered(under, 2)
    expect(under.lines[1]).toContain('{"id":2, "result":{"n":1.0}}')
    expect(JSON.parse(under.lines[1] ?? '')).toHaveLength(3)
    expect(JSON.parse(under.lines[1] ?? '')).toEqual(
      expect.arrayContaining([
        { id: 2, result: { n: 1 } },
        { jsonrpc: '2.0', id: 3, error: { code: -32_000, message: 'too large' } },
        { jsonrpc: '2.0', id: 4, result: {} },
      ]),
    )
  })

  it('without requests is not answered', async () => {
    const node = await startOld()
    const under = await open([node])
    await under.bridge.take('[{"jsonrpc":"2.0","method":"notifications/x"},{"jsonrpc":"2.0","id":"q","result":{}}]')
    await under.bridge.take(call('1'))
    expect(await answered(under)).toEqual([{ jsonrpc: '2.0', id: 1, result: {} }])
    expect(node.asked.slice(-3).map(({ name }) => name)).toEqual(['notifications/x', 'HTTP POST', 'tools/call'])
  })

  it('has an error for each response that does not fit in the line', () => {
    const answers = new BatchAnswers()
    const half = `"${'x'.repeat(40 * 1024 * 1024)}"`
    for (const id of ['1', '2', '3']) answers.add(asJsonText(id), id === '3' ? '{"id":3}' : half)
    const line = answers.line ?? ''
    expect(line.startsWith('["xx')).toBe(true)
    expect(JSON.parse(`[${line.slice(line.indexOf('{'))}`)).toMatchObject([
      { id: 2, error: { code: rpcCodes.outcomeUnknown } },
      { id: 3 },
    ])
  })
})

describe('server-initiated requests and cancellations', () => {
  it('a server-initiated request reaches the client, and its response reaches the node', async () => {
    let stream: ServerResponse | null = null
    const node = await startNode(({ name, text, response }) => {
      if (name === 'tools/call') {
        stream = response
        sendEvent(response, 'e0')
        sendEvent(response, 'e1', { id: 'q.n1.1.1.x', method: 'roots/list' })
        return true
      }
      if (text.includes('"roots"') && stream !== null) {
        sendEvent(stream, 'e2', { id: 1, result: { ok: true } })
        stream.end()
      }
      return false
    })
    const under = await open([node])
    await under.bridge.take(call('1'))
    expect(await answered(under)).toEqual([{ jsonrpc: '2.0', id: 'q.n1.1.1.x', method: 'roots/list' }])
    await under.bridge.take('{"jsonrpc":"2.0","id":"q.n1.1.1.x","result":{"roots":[]}}')
    expect((await answered(under, 2))[1]).toEqual({ jsonrpc: '2.0', id: 1, result: { ok: true } })
  })

  it('a cancellation follows its request, which gets no response', async () => {
    const streams = new Map<unknown, ServerResponse>()
    const node = await startNode(({ name, id, text, response }) => {
      if (name === 'tools/call') streams.set(id, response)
      if (name === 'notifications/cancelled')
        streams.get((JSON.parse(text) as { params: { requestId: unknown } }).params.requestId)?.end()
      return name === 'tools/call'
    })
    const under = await open([node])
    await under.bridge.take(call('1'))
    await under.bridge.take(call('"1"'))
    await waitFor('both', () => streams.size === 2)
    await under.bridge.take('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":"1"}}')
    await waitFor('the end of the one that was meant', () => streams.get('1')?.closed)
    // Request 1 must still be live: a cancelled request would not report its broken stream.
    streams.get(1)?.destroy()
    expect(await answered(under)).toMatchObject([{ id: 1, error: { code: rpcCodes.outcomeUnknown } }])
  })

  it('a request can be withdrawn while it waits for a connection, but not once it is sent', async () => {
    const node = await startNode(() => true)
    const nodes = new BridgedNodes({ urls: [node.url], silence: silenceDefaults, say() {} })
    onTestFinished(() => nodes.close())
    const post = (text: string) =>
      nodes.perform({ method: 'POST', body: text, headers: {}, limitMs: 0, message: () => undefined })
    const first = post(call('1'))
    await waitFor('the first', () => node.asked[0])
    const second = post(call('2'))
    expect([first.withdraw(), second.withdraw()]).toEqual([false, true])
    expect(await second.ended).toMatchObject({ end: { kind: 'not-sent' } })
    node.asked[0]?.response.end()
    expect(await first.ended).toMatchObject({ end: { kind: 'done' } })
    expect(node.asked).toHaveLength(1)
  })

  it('a request that no node has accepted is cancelled without notifying any', async () => {
    const node = await startNode()
    const under = await open([node])
    await under.bridge.finish(10_000)
    await node.close()
    await under.bridge.take(call('1'))
    await under.bridge.take('{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}')
    await under.bridge.finish(10_000)
    expect([under.lines, named(node, 'tools/call'), named(node, 'notifications/cancelled')]).toEqual([[], [], []])
  })
})

describe('failover', () => {
  it('continues the same session on another node when one does not answer', async () => {
    const [first, second] = [await startNode(), await startNode()]
    const under = await open([first, second])
    await waitFor('the GET', () => named(first, 'HTTP GET')[0])
    await first.close()
    // The request may go to a connection whose close has not been seen yet, and is then retried.
    await under.bridge.take('{"jsonrpc":"2.0","id":0,"method":"ping"}')
    await answered(under)
    await under.bridge.take(call('1'))
    expect((await answered(under, 2))[1]).toEqual({ jsonrpc: '2.0', id: 1, result: {} })
    expect(named(second, 'tools/call')[0]?.headers['mcp-session-id']).toBe('session-1')
    expect(under.said.at(-1)).toMatch(/(?:is unavailable \(ECONNREFUSED|broke \(UND_ERR_SOCKET)\); switching to http/)
  })

  it('resends a request that provably never reached the first node', async () => {
    const [first, second] = [await startNode(), await startNode()]
    await first.close()
    const under = bridgeTo([first, second])
    await under.bridge.take(initialize)
    expect(await answered(under)).toMatchObject([{ id: 0, result: { protocolVersion: '2025-11-25' } }])
    expect(under.said).toEqual([expect.stringMatching(/is unavailable \(ECONNREFUSED\); switching to http/)])
  })

  it('resends a request that a draining node refuses', async () => {
    const first = await startNode(({ name, response }) => {
      if (name === 'tools/call') answerJson(response, { id: 1, error: { code: -31_001, message: 'drains' } }, 503)
      return name === 'tools/call'
    })
    const under = await open([first, await startNode()])
    await under.bridge.take(call('1'))
    expect(await answered(under)).toEqual([{ jsonrpc: '2.0', id: 1, result: {} }])
  })

  it.each([
    ['was cut', 'another node'],
    ['its node has ended', 'the same node'],
  ])('resumes a stream that %s at %s, without repeating or missing events', async (how, where) => {
    const progress = (value: number): object => ({ method: 'notifications/progress', params: { progress: value } })
    const answer = ({ name, method, headers, response }: Asked): boolean => {
      if (name === 'tools/call') {
        sendEvent(response, 'e0')
        sendEvent(response, 'e1', progress(1))
        setImmediate(() => (how === 'was cut' ? response.destroy() : response.end()))
        return true
      }
      if (method !== 'GET' || headers['last-event-id'] === undefined) return false
      sendEvent(response, 'e2', progress(2))
      sendEvent(response, 'e3', { id: 1, result: {} })
      response.end()
      return true
    }
    const nodes = [await startNode(answer), await startNode(answer)]
    const under = await open(nodes)
    await under.bridge.take(call('1'))
    await under.bridge.finish(10_000)
    expect(under.lines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
      progress(1),
      progress(2),
      { id: 1, result: {} },
    ])
    const resumed = nodes.map((node) => node.asked.filter(({ headers }) => headers['last-event-id'] !== undefined))
    expect(resumed.map((asked) => asked.length)).toEqual(where === 'another node' ? [0, 1] : [1, 0])
    expect(resumed.flat()[0]?.headers).toMatchObject({ 'last-event-id': 'e1', 'mcp-session-id': 'session-1' })
  })

  it('resumes the standalone stream where it broke', async () => {
    const first = await startNode(({ method, response }) => {
      if (method !== 'GET') return false
      sendEvent(response, 'm1', { method: 'notifications/tools/list_changed' })
      setImmediate(() => void response.destroy())
      return true
    })
    const second = await startNode(({ method, response }) => {
      if (method !== 'GET') return false
      sendEvent(response, 'm2', { method: 'notifications/prompts/list_changed' })
      return true
    })
    const under = await open([first, second])
    expect(await answered(under, 2)).toMatchObject([
      { method: 'notifications/tools/list_changed' },
      { method: 'notifications/prompts/list_changed' },
    ])
    expect(named(second, 'HTTP GET')[0]?.headers['last-event-id']).toBe('m1')
  })

  it('treats a silent node as dead: streams resume elsewhere, and other calls have an unknown outcome', async () => {
    const first = await startNode(({ name, text, response }) => {
      if (name !== 'tools/call') return false
      // One stream has an event id to resume from, and the other stays silent.
      if (text.includes('"streams"')) sendEvent(response, 'e1', { method: 'notifications/progress', params: {} })
      return true
    })
    const second = await startNode(({ headers, response }) => {
      if (headers['last-event-id'] !== 'e1') return false
      sendEvent(response, 'e2', { id: 1, result: {} })
      response.end()
      return true
    })
    const under = await open([first, second], 3000, { ...patient, headMaxMs: 300, streamMaxMs: 300 })
    await under.bridge.take(call('1', 'streams'))
    await under.bridge.take(call('2', 'mute'))
    const lines = await answered(under, 3)
    expect(lines).toContainEqual({ jsonrpc: '2.0', id: 1, result: {} })
    expect(lines).toContainEqual(
      expect.objectContaining({ id: 2, error: expect.objectContaining({ code: rpcCodes.outcomeUnknown }) }),
    )
    expect([named(first, 'tools/call').length, named(second, 'tools/call').length]).toEqual([2, 0])
  })

  it('sends new calls to a ready node once its own is late, and still takes the late answer', async () => {
    const first = await startFreezingNode()
    const frozen = await startNode(() => true)
    const ready = await startNode(({ path, response }) => path === '/readyz' && !!response.end('{}'))
    const under = await open([first, frozen, ready], 3000, { ...patient, headLateMs: 300 })
    await under.bridge.take(call('1'))
    await waitFor('the switch', () => under.said.some((text) => text.includes(`new messages to ${ready.url.href}`)))
    await under.bridge.take(call('2'))
    await answered(under)
    answerJson(named(first, 'tools/call')[0].response, { id: 1, result: { late: true } })
    expect(await answered(under, 2)).toMatchObject([{ id: 2 }, { id: 1, result: { late: true } }])
    expect([first, frozen, ready].map((node) => named(node, 'tools/call').length)).toEqual([1, 0, 1])
  })

  it('writes no call to a node that froze while the bridge was idle', async () => {
    let isFrozen = false
    const first = await startNode(() => isFrozen)
    const ready = await startNode(({ path, response }) => path === '/readyz' && !!response.end('{}'))
    const under = await open([first, ready], 3000, { ...patient, headLateMs: 300 })
    await under.bridge.take(call('1'))
    await answered(under)
    isFrozen = true
    await untilQuiet()
    await under.bridge.take(call('2'))
    expect((await answered(under, 2))[1]).toMatchObject({ id: 2, result: {} })
    expect(named(first, 'tools/call').map(({ id }) => id)).not.toContain(2)
  })

  it('keeps no call behind a probe that lies in the backlog of a node that answers', async () => {
    const isBacklogged = (path) => path === '/readyz' && named(first, 'tools/call').length > 0
    const first = await startNode(({ id, path }) => id === 1 || isBacklogged(path))
    const under = await open([first, await startNode()], 3000, { ...patient, headMaxMs: 60_000 })
    await under.bridge.take(call('1'))
    const held = await waitFor('the call', () => named(first, 'tools/call')[0])
    await untilQuiet()
    await under.bridge.take(call('2'))
    await waitFor('the probe', () =>
      first.asked.some(({ path, response }) => path === '/readyz' && !response.headersSent),
    )
    answerJson(held.response, { id: 1, result: {} })
    await answered(under, 2)
    await untilQuiet()
    await under.bridge.take(call('3'))
    expect((await answered(under, 3))[2]).toMatchObject({ id: 3, result: {} })
  })

  it('sends no probe before a call to a node that keeps answering late', async () => {
    const first = await startNode(({ name, id, response }) => {
      if (name === 'tools/call') setTimeout(() => answerJson(response, { id, result: {} }), 600)
      return name === 'tools/call'
    })
    const unready = await startNode(({ response }) => !!response.writeHead(503).end())
    const under = await open([first, unready], 3000, { ...patient, headLateMs: 300 })
    for (const id of [1, 2]) {
      await under.bridge.take(call(String(id)))
      await answered(under, id)
    }
    await untilQuiet()
    const before = first.asked.length
    await under.bridge.take(call('3'))
    await answered(under, 3)
    expect(first.asked[before].name).toBe('tools/call')
  })

  it('stays with a node that has a slow call and answers a probe', async () => {
    const first = await startNode(({ id, path, response }) => id === 1 || (path === '/readyz' && !!response.end('{}')))
    const unready = await startNode(({ response }) => !!response.writeHead(503).end())
    const under = await open([first, unready], 3000, { ...patient, headLateMs: 300 })
    await under.bridge.take(call('1'))
    const probes = (node) => node.asked.filter(({ path }) => path === '/readyz').length
    // On a busy machine, a probe may be answered too late.
    await waitFor('a probe that nobody else gets', () => probes(first) >= probes(unready) + 2)
    expect(under.said.join()).not.toContain('is late')
  })

  it('repeats a call that was refused for lack of a replica while the late node may return', async () => {
    const first = await startFreezingNode()
    const error = { code: rpcCodes.unavailable, message: 'no', data: { code: 'server-unavailable', retry: 'after' } }
    const ready = await startNode(({ id, path, response }) => {
      if (path === '/readyz') return !!response.end('{}')
      if (id !== 2 || named(ready, 'tools/call').length > 1) return false
      answerJson(response, { id, error })
      return true
    })
    const under = await open([first, ready], 3000, { ...patient, headLateMs: 300, headMaxMs: 60_000 })
    await under.bridge.take(call('1'))
    await waitFor('the switch', () => under.said.join().includes('is late'))
    await under.bridge.take(call('2'))
    expect(await answered(under)).toEqual([{ jsonrpc: '2.0', id: 2, result: {} }])
    expect(named(ready, 'tools/call')).toHaveLength(2)
  })

  it('stays with a late node if no other is ready', async () => {
    const first = await startFreezingNode()
    const unready = await startNode(({ response }) => !!response.writeHead(503).end())
    const under = await open([first, unready], 3000, { ...patient, headLateMs: 50 })
    await under.bridge.take(call('1'))
    await waitFor('two probes', () => unready.asked.length >= 2)
    await under.bridge.take(call('2'))
    first.thaw()
    expect(await answered(under)).toMatchObject([{ id: 2, result: {} }])
    expect(new Set(unready.asked.map(({ path }) => path))).toEqual(new Set(['/readyz']))
  })

  it('keeps one probe open at a late node, however long it is late', async () => {
    const first = await startFreezingNode()
    const unready = await startNode(({ response }) => !!response.writeHead(503).end())
    const under = await open([first, unready], 3000, { ...patient, headLateMs: 50, headMaxMs: 60_000 })
    await under.bridge.take(call('1'))
    await waitFor('the call', () => first.held.length > 0)
    await waitFor('five rounds of probes', () => unready.asked.length >= 5)
    const probes = first.held.filter(({ path }) => path === '/readyz')
    // The second may be the greeting of the call, which then took another connection.
    expect([[false], [false, false]]).toContainEqual(probes.map(({ response }) => response.destroyed))
  })

  it('refuses a call as safe to repeat if the node has not accepted its connection', async () => {
    const node = await startNode(({ name, path, response }) => {
      response.setHeader('connection', 'close')
      return name === 'tools/call' || path === '/readyz'
    })
    const under = await open([node], 500, { ...patient, headMaxMs: 1000 })
    // The time that a large call gets for its upload does not prolong this wait.
    await under.bridge.take(call('1').replace('"x"', `"x","arguments":{"a":"${'a'.repeat(4_000_000)}"}`))
    const error = {
      message: expect.stringContaining('may be off, unreachable or overloaded'),
      data: { retry: 'after' },
    }
    expect(await answered(under)).toMatchObject([{ id: 1, error }])
    expect(named(node, 'tools/call')).toEqual([])
  })

  it('gives a large call time for its upload only while the node answers', async () => {
    let isFrozen = false
    const node = await startNode(({ name }) => isFrozen || name === 'tools/call')
    const under = await open([node], 500, { ...patient, headLateMs: 100, headMaxMs: 2000 })
    await under.bridge.take(call('1').replace('"x"', `"x","arguments":{"a":"${'a'.repeat(4_000_000)}"}`))
    await waitFor('probes beyond the limit', () => node.asked.filter(({ path }) => path === '/readyz').length > 25)
    expect(under.lines).toEqual([])
    isFrozen = true
    await under.bridge.finish(25_000)
    expect(under.lines.join()).toContain('outcome-unknown')
  })

  it('sends a whole burst of long calls to a node that is far away', async () => {
    const node = await startNode(({ id, name, method, response }) => {
      setTimeout(() => {
        if (name === 'initialize')
          answerJson(response.setHeader('mcp-session-id', 's'), { id, result: { protocolVersion: '2025-11-25' } })
        else if (name !== 'tools/call') response.writeHead(method === 'GET' ? 405 : 202).end()
        else sendEvent(response, null)
      }, 600)
      return true
    })
    const under = await open([node])
    for (let id = 1; id <= 50; id += 1) await under.bridge.take(call(String(id)))
    await waitFor('the calls', () => named(node, 'tools/call').length === 50 || under.lines.length > 0)
    expect(under.lines).toEqual([])
  })

  it('gives a live node enough time to send a keep-alive', () => {
    const { keepAliveMs, streamAfterMs } = defaultLimits
    expect(silenceDefaults.streamMaxMs).toBeGreaterThanOrEqual(2 * keepAliveMs)
    expect(silenceDefaults.streamLateMs).toBeGreaterThan(keepAliveMs)
    expect(silenceDefaults.headLateMs).toBeGreaterThan(streamAfterMs)
    expect(silenceDefaults.headMaxMs).toBeGreaterThanOrEqual(2 * streamAfterMs)
  })

  it('reports an unknown outcome for a call that broke without an event id, but repeats a list', async () => {
    const first = await startNode(({ name, response }) => {
      if (name.startsWith('tools/')) response.destroy()
      return name.startsWith('tools/')
    })
    const second = await startNode()
    const under = await open([first, second])
    await under.bridge.take(call('1'))
    expect(await answered(under)).toMatchObject([
      { id: 1, error: { code: rpcCodes.outcomeUnknown, data: { code: 'outcome-unknown', retry: 'outcome-unknown' } } },
    ])
    expect(named(second, 'tools/call')).toEqual([])
    const other = await open([first, second])
    await other.bridge.take('{"jsonrpc":"2.0","id":2,"method":"tools/list"}')
    expect(await answered(other)).toEqual([{ jsonrpc: '2.0', id: 2, result: {} }])
  })

  it('restarts the timeout whenever a node has had the call, however long it ran', async () => {
    const deliveryTimeoutMs = 20
    let tries = 0
    const node = await startNode(({ name, headers, response }) => {
      if (name !== 'tools/call' && headers['last-event-id'] !== 'e1') return false
      tries += 1
      if (tries === 1) response.writeHead(503).end()
      else if (tries === 4) sendEvent(response, 'e2', { id: 1, result: {} })
      else {
        if (tries === 2) sendEvent(response, 'e1')
        else response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
        setTimeout(() => void response.destroy(), 2 * deliveryTimeoutMs)
      }
      return true
    })
    const under = await open([node], deliveryTimeoutMs)
    await under.bridge.take(call('1'))
    expect(await answered(under)).toMatchObject([{ id: 1, result: {} }])
  })

  it('reports an unknown outcome at once for a call that no node knows', async () => {
    const first = await startNode(({ name, response }) => {
      if (name !== 'tools/call') return false
      sendEvent(response, 'e0')
      setImmediate(() => void response.destroy())
      return true
    })
    const second = await startNode(({ method, response }) => {
      if (method !== 'GET') return false
      answerJson(response, { id: null, error: { code: rpcCodes.refusedRequest, message: 'unknown session' } }, 404)
      return true
    })
    const under = await open([first, second])
    await under.bridge.take(call('1'))
    expect(await answered(under)).toMatchObject([{ id: 1, error: { code: rpcCodes.outcomeUnknown } }])
  })

  const isItOne = 'check that --url points to a Quorate node'
  it.each([
    [200, rpcCodes.outcomeUnknown, `no result received (${isItOne}); the request may have been executed`],
    [404, rpcCodes.unavailable, `HTTP status 404: ${isItOne}`],
  ])('tries another node when a web page answers with %d', async (status, code, message) => {
    const page = await startNode(({ response }) => {
      response.writeHead(status, { 'content-type': 'text/html' }).end('<p>Hello</p>')
      return true
    })
    const under = bridgeTo([page], 200)
    await under.bridge.take(initialize)
    expect(await answered(under)).toMatchObject([{ id: 0, error: { code, message } }])
  })

  it('finds a node after a web page', async () => {
    const page = await startNode(({ response }) => response.end('<p>Hello</p>').writableEnded)
    const under = bridgeTo([page, await startNode()])
    await under.bridge.take(initialize)
    expect(await answered(under)).toMatchObject([{ id: 0, result: {} }])
  })

  it('reports that no node is reachable after a timeout, and tries again for a later message', async () => {
    const node = await startNode()
    const under = await open([node], 200)
    await node.close()
    await under.bridge.take(call('1'))
    expect(await answered(under)).toMatchObject([
      { id: 1, error: { code: rpcCodes.unavailable, message: `cannot connect to ${node.url.href}` } },
    ])
  })
})

it('waits for a slow TLS handshake if no other node can be reached', { timeout: 60_000 }, async () => {
  const welcome = { jsonrpc: '2.0', id: 0, result: { protocolVersion: '2025-11-25', capabilities: {} } }
  const [busy, dead] = await Promise.all([slowTlsServer(welcome, 4000), startNode()])
  await dead.close()
  const slow = new URL('/mcp', busy.url)
  const answers = [[slow], [slow, dead.url], [dead.url, slow], [slow, slow]].map(async (urls) => {
    const answer = Promise.withResolvers<unknown>()
    const bridge = new StdioBridge({
      urls,
      accessTo: () => ({ ca: busy.cert }),
      random: new Random(1),
      deliveryTimeoutMs: 10_000,
      silence: silenceDefaults,
      write: (line) => answer.resolve(JSON.parse(line as string)),
      say() {},
    })
    onTestFinished(() => bridge.stop())
    await bridge.take(initialize)
    return answer.promise
  })
  expect(await Promise.all(answers)).toMatchObject(answers.map(() => welcome))
})

it.each(['http', 'https'])('names the variable of a proxy that refuses a node with %s', async (scheme) => {
  const proxy = createServer((_, response) => response.writeHead(403).end())
  proxy.on('connect', (_, socket) => socket.on('error', () => {}).end('HTTP/1.1 403 Forbidden\r\n\r\n'))
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    proxy.close().closeAllConnections()
    vi.unstubAllEnvs()
  })
  vi.stubEnv(`${scheme}_proxy`, `http://127.0.0.1:${proxy.address().port}`)
  vi.stubEnv('no_proxy', 'localhost')
  const under = bridgeTo([{ url: new URL(`${scheme}://127.0.0.2:1/mcp`) }], 200)
  await under.bridge.take(initialize)
  const message = expect.stringMatching(new RegExp(`the proxy in ${scheme}_proxy.*NO_PROXY$`))
  expect(await answered(under)).toMatchObject([{ error: { message } }])
})

describe('a saved key that has ended', () => {
  it('is named as the cause, and the next key brings back calls and notifications', async () => {
    let [saved, valid] = ['old', 'old']
    const node = await startNode(({ method, headers, response }) => {
      if (headers.authorization !== `Bearer ${valid}`) response.writeHead(401, { 'www-authenticate': 'Bearer' }).end()
      else if (method === 'GET') sendEvent(response, null)
      else return false
      return true
    })
    const [lines, said] = [[], []]
    const bridge = new StdioBridge({
      urls: [node.url],
      accessTo: () => ({ tokens: { current: () => saved, replace: async () => null, secrets: () => [] } }),
      random: new Random(1),
      deliveryTimeoutMs: 3000,
      silence: silenceDefaults,
      write: (line) => void lines.push(line),
      say: (text) => void said.push(text),
    })
    onTestFinished(() => bridge.stop())
    await bridge.take(initialize)
    await bridge.take(initialized)
    const stream = await waitFor('the stream', () => named(node, 'HTTP GET')[0])
    valid = 'new'
    stream.response.end()
    await waitFor('the refusal of the stream', () => said.find((text) => text.includes('401')))
    await bridge.take(call('1'))
    expect((await answered({ bridge, lines, said }, 2))[1]).toMatchObject({
      error: { message: expect.stringContaining('"quorate login"'), data: { code: 'unauthenticated', retry: 'never' } },
    })

    saved = 'new'
    await bridge.take(call('2'))
    expect((await answered({ bridge, lines, said }, 3))[2]).toMatchObject({ id: 2, result: {} })
    const again = await waitFor('a new stream', () => named(node, 'HTTP GET')[2])
    sendEvent(again.response, null, { method: 'notifications/tools/list_changed' })
    expect((await answered({ bridge, lines, said }, 4))[3]).toMatchObject({
      method: 'notifications/tools/list_changed',
    })
  })

  it('does not make the node that cuts its stream "unavailable"', async () => {
    const first = await startNode(({ method, response }) => method === 'GET' && (sendEvent(response, null), true))
    const under = await open([first, await startNode()])
    ;(await waitFor('the stream', () => named(first, 'HTTP GET')[0])).response.destroy()
    expect(await waitFor('the switch', () => under.said[0])).toMatch(/^the connection to \S+ broke .*switching/)
  })
})

describe('a session that the cluster has forgotten', () => {
  it('is recreated with its log level and subscriptions, and the client is told to list again', async () => {
    let opened = 0
    let forgotten = ''
    const node = await startNode(({ name, id, headers, response }) => {
      if (name === 'resources/subscribe' && headers['mcp-session-id'] === 'session-2') {
        answerJson(response, { id, error: { code: -32_002, message: 'gone' } })
        return true
      }
      if (name === 'initialize') {
        opened += 1
        response.setHeader('mcp-session-id', `session-${opened}`)
        const capabilities = { tools: { listChanged: true }, logging: {} }
        answerJson(response, { id: 'own', result: { protocolVersion: '2025-11-25', capabilities } })
        return true
      }
      if (headers['mcp-session-id'] !== forgotten) return false
      answerJson(response, { id: null, error: { code: -32_000, message: 'unknown session' } }, 404)
      return true
    })
    const under = await open([node])
    await under.bridge.take('{"jsonrpc":"2.0","id":1,"method":"logging/setLevel","params":{"level":"info"}}')
    await under.bridge.take('{"jsonrpc":"2.0","id":2,"method":"resources/subscribe","params":{"uri":"a"}}')
    await under.bridge.take('{"jsonrpc":"2.0","id":3,"method":"resources/subscribe","params":{"uri":"b"}}')
    await answered(under, 3)
    await under.bridge.take('{"jsonrpc":"2.0","id":4,"method":"resources/unsubscribe","params":{"uri":"a"}}')
    await answered(under, 4)
    under.lines.length = 0
    forgotten = 'session-1'
    const before = node.asked.length
    for (const id of ['5', '6']) await under.bridge.take(call(id))
    const lines = await answered(under, 3)
    expect(lines).toEqual([
      { jsonrpc: '2.0', method: 'notifications/tools/list_changed' },
      { jsonrpc: '2.0', id: expect.any(Number), result: {} },
      { jsonrpc: '2.0', id: expect.any(Number), result: {} },
    ])
    expect(opened).toBe(2)
    const later = node.asked.slice(before).filter(({ headers }) => headers['mcp-session-id'] === 'session-2')
    expect(later.filter(({ method }) => method === 'POST').map(({ name }) => name)).toEqual([
      'notifications/initialized',
      'logging/setLevel',
      'resources/subscribe',
      'tools/call',
      'tools/call',
    ])
    expect(later.some(({ text }) => text.includes('"uri":"b"'))).toBe(true)
    expect(under.said.filter((text) => text.includes('could not restore'))).toEqual([
      'the new session could not restore a subscription',
    ])
  })

  it('is recreated when its stream detects the loss, without a client message, however long that takes', async () => {
    let opened = 0
    let refused = 0
    const answer: Parameters<typeof startNode>[0] = ({ name, method, headers, response }) => {
      if (name === 'initialize' && opened === 1 && refused < 8) {
        refused += 1
        response.writeHead(503).end()
        return true
      }
      if (name === 'initialize') response.setHeader('mcp-session-id', `session-${(opened += 1)}`)
      if (name === 'initialize') answerJson(response, { id: 0, result: { protocolVersion: '2025-11-25' } })
      else if (method !== 'GET') return false
      else if (headers['mcp-session-id'] === 'session-1') response.writeHead(404).end()
      else sendEvent(response, 'e1', { method: 'notifications/message' })
      return true
    }
    const under = await open([await startNode(answer), await startNode(answer)], 50)
    expect(await answered(under)).toMatchObject([{ method: 'notifications/message' }])
    // A node that gives this response is serving.
    expect(under.said.filter((text) => text.includes('status 404'))).toEqual([])
  })

  it('opens one stream, even if the session is lost before the client has sent initialized', async () => {
    let opened = 0
    const node = await startNode(({ name, method, headers, response }) => {
      if (name === 'initialize') {
        opened += 1
        response.setHeader('mcp-session-id', `session-${opened}`)
        answerJson(response, { id: 'own', result: { protocolVersion: '2025-11-25', capabilities: {} } })
        return true
      }
      if (headers['mcp-session-id'] === 'session-1') {
        answerJson(response, { id: null, error: { code: -32_000, message: 'unknown session' } }, 404)
        return true
      }
      if (method === 'GET') sendEvent(response, 'e0')
      return method === 'GET'
    })
    const under = bridgeTo([node])
    await under.bridge.take(initialize)
    await under.bridge.take(initialized)
    await under.bridge.take(initialized)
    await under.bridge.take(call('1'))
    await answered(under, 2)
    await waitFor('the stream', () => named(node, 'HTTP GET')[0])
    await under.bridge.take('{"jsonrpc":"2.0","id":2,"method":"ping"}')
    await answered(under, 3)
    expect([opened, named(node, 'HTTP GET').length]).toEqual([2, 1])
  })
})

describe('shutdown', () => {
  it('waits for answers, and then ends the session', async () => {
    const node = await startNode(({ name, id, response }) => {
      if (name === 'tools/call') setImmediate(() => answerJson(response, { id, result: {} }))
      return name === 'tools/call'
    })
    const under = await open([node])
    await under.bridge.take(call('1'))
    await under.bridge.finish(10_000)
    expect(under.lines).toHaveLength(1)
    await under.bridge.stop()
    expect(named(node, 'HTTP DELETE').map(({ headers }) => headers['mcp-session-id'])).toEqual(['session-1'])
  })

  it('does not wait for an answer that does not come', async () => {
    const node = await startNode(({ name }) => name === 'tools/call')
    const under = await open([node])
    await under.bridge.take(call('1'))
    await under.bridge.finish(20)
    await under.bridge.stop()
    expect([under.lines, named(node, 'HTTP DELETE').length]).toEqual([[], 1])
  })
})

describe('a call that is lost with its node', () => {
  it.each([
    ['/mcp', { server: 's', readOnly: true }, '/v1/tools/x', 1],
    ['/gw/mcp/s', { server: 's', readOnly: true }, '/gw/v1/tools/s__x', 1],
    ['/mcp/s', { server: 'other', readOnly: true }, '/v1/tools/s__x', 0],
    ['/mcp', { server: 's', readOnly: false }, '/v1/tools/x', 0],
    ['/mcp', { server: 's' }, '/v1/tools/x', 0],
    ['/mcp/group/g', { server: 's', readOnly: true }, undefined, 0],
  ])('on %s is repeated only if the next node marks the tool: %j', async (endpoint, shown, asks, repeats) => {
    const dying = await startNode(({ name, response }) => name === 'tools/call' && Boolean(response.destroy()))
    const next = await startNode(({ path, response }) => path.includes('/v1/') && (answerJson(response, shown), true))
    const under = await open([dying, next].map((node) => ({ ...node, url: new URL(endpoint, node.url) })))
    await under.bridge.take(call('1'))
    expect(await answered(under)).toMatchObject([
      repeats ? { result: {} } : { error: { code: rpcCodes.outcomeUnknown } },
    ])
    expect(named(next, 'tools/call')).toHaveLength(repeats)
    expect(next.asked.find(({ path }) => path.includes('/v1/'))?.path).toBe(asks)
  })
})

describe('a refusal that names a wait', () => {
  const limited = (retryAfterMs: number) => ({
    code: -32_000,
    message: 'm',
    data: { code: 'rate-limited', retryAfterMs },
  })

  it('fails the call at once if the wait is beyond the deadline, and tries no other node', async () => {
    const refuses = ({ name, id, response }: Asked) => {
      if (name === 'tools/call') answerJson(response, { id, error: limited(60_000) }, 429)
      return name === 'tools/call'
    }
    const nodes = [await startNode(refuses), await startNode(refuses)]
    const under = await open(nodes)
    await under.bridge.take(call('1'))
    expect(await answered(under)).toMatchObject([{ error: limited(60_000) }])
    expect(nodes.flatMap((node) => named(node, 'tools/call'))).toHaveLength(1)
  })

  it('is waited out if it is shorter', async () => {
    let freeAt: number | undefined
    const node = await startNode(({ name, id, response }) => {
      if (name !== 'tools/call' || performance.now() >= (freeAt ??= performance.now() + 400)) return false
      answerJson(response, { id, error: limited(400) }, 429)
      return true
    })
    const under = await open([node], 60_000)
    await under.bridge.take(call('1'))
    expect([await answered(under), named(node, 'tools/call').length]).toMatchObject([[{ result: {} }], 2])
  })

  it.each(['3600', new Date(2 ** 42).toUTCString()])('may come from a proxy, as Retry-After: %s', async (wait) => {
    const node = await startNode(({ name, response }) => {
      if (name === 'tools/call') response.writeHead(429, { 'retry-after': wait }).end()
      return name === 'tools/call'
    })
    const under = await open([node])
    await under.bridge.take(call('1'))
    await answered(under)
    expect(named(node, 'tools/call')).toHaveLength(1)
  })
})

it('warns once of a node that ignores the choice of servers', async () => {
  const node = await startNode()
  node.url.search = '?servers=a'
  expect((await open([node])).said.filter((text) => text.includes('ignores your choice'))).toHaveLength(1)
})

describe('a node that drains', () => {
  /** Like a real one, it still answers calls, but closes each connection and is not ready. */
  const startDraining = () =>
    startNode(({ path, response }) => {
      response.setHeader('connection', 'close')
      return path === '/readyz' && !!response.writeHead(503).end()
    })

  async function callUntil(under: UnderTest, what: string, isDone: () => boolean): Promise<void> {
    await waitFor(what, async () => {
      const count = under.lines.length + 1
      await under.bridge.take(call(String(count)))
      await answered(under, count)
      return isDone()
    })
    expect(under.lines.filter((line) => !line.includes('"result"'))).toEqual([])
  }

  it('is left for a ready one, without a failed call', async () => {
    const nodes = [await startDraining(), await startDraining(), await startNode(answerReady)]
    const under = await open(nodes)
    await callUntil(under, 'a call to the ready node', () => named(nodes[2], 'tools/call').length > 0)
    expect(named(nodes[1], 'tools/call')).toEqual([])
  })

  it('is kept if no other is ready, and so is a ready node behind a proxy that closes connections', async () => {
    const closing = await startNode((asked) => (asked.response.setHeader('connection', 'close'), answerReady(asked)))
    for (const [first, other] of [
      [await startDraining(), await startDraining()],
      [closing, await startNode(answerReady)],
    ]) {
      const under = await open([first, other])
      await callUntil(under, 'many calls', () => named(first, 'tools/call').length >= 10)
      expect(named(other, 'tools/call')).toEqual([])
    }
  })

  const answerReady = ({ path, response }: Asked): boolean => path === '/readyz' && !!response.writeHead(200).end()
})
