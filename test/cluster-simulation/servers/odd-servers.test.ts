import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const never = new Promise(() => undefined)
const odd = (process) => ({
  capabilities: { tools: {}, events: {}, experimental: {} },
  methods: { 'events/list': () => ({ events: [{ name: 'mail.received' }] }) },
  tools: {
    async long({ steps }, { _meta }) {
      for (let progress = 1; progress <= steps; progress += 1) {
        await process.sleep(400)
        const progressToken = _meta?.progressToken
        if (progressToken) process.send({ method: 'notifications/progress', params: { progressToken, progress } })
      }
      return 'done'
    },
    async write({ lines, answerMs }, _, request) {
      for (const line of lines) process.write(line.replace('ID', JSON.parse(request.text).id))
      await (answerMs === undefined ? never : process.sleep(answerMs))
      return 'done'
    },
  },
})

/** Returns the text of the response to a stateless client. */
async function ask(cluster, method, params = {}) {
  const _meta = {
    'io.modelcontextprotocol/protocolVersion': '2026-07-28',
    'io.modelcontextprotocol/clientCapabilities': {},
    ...params._meta,
  }
  const headers = {
    authorization: `Bearer ${adminKey}`,
    accept: 'application/json, text/event-stream',
    'content-type': 'application/json',
    'mcp-protocol-version': '2026-07-28',
    'mcp-method': method,
    ...(params.name && { 'mcp-name': params.name }),
  }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params: { ...params, _meta } })
  return (await cluster.fetch('/mcp/odd', { method: 'POST', headers, body })).text
}

const withServer = (entry, test) =>
  simulate({ nodes: 1, scripts: { odd } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'odd', command: 'odd', ...entry })
    await cluster.serverWhen('odd', ({ isServing }) => isServing)
    const call = async (tool, input) =>
      JSON.stringify((await cluster.send(adminKey, `POST /tools/odd__${tool}/call`, { arguments: input })).body)
    await test(call, cluster)
  })

it('asks for progress itself once the entry writes timeoutMaxMs, and names that key until then', () =>
  withServer({ timeoutMs: 1000 }, async (call, cluster) => {
    expect(await call('long', { steps: 5 })).toContain('within 1000 ms; raise timeoutMs, or set timeoutMaxMs')
    await cluster.admin('PATCH /servers/odd', { timeoutMaxMs: 3000 })
    await cluster.serverWhen('odd', ({ updating }) => !updating)
    expect(await call('long', { steps: 5 })).toContain('done')
    expect(await call('long', { steps: 10 })).toContain('within 3000 ms; raise timeoutMaxMs')
  }))

it('does so for a new server, and relays only the progress that the client wants', () =>
  withServer({ timeoutMs: 1000, state: 'stateless' }, async (_, cluster) => {
    const call = { name: 'long', arguments: { steps: 5 } }
    const silent = await ask(cluster, 'tools/call', call)
    expect(silent).toContain('done')
    expect(silent).not.toContain('progress')
    expect(await ask(cluster, 'tools/call', { ...call, _meta: { progressToken: 'mine' } })).toContain('"mine"')
  }))

it('skips log lines that have the id of the request', () =>
  withServer({}, async (call) => {
    const lines = [
      '{"level":"info","id":ID,"msg":"called"}',
      '{"level":"warn","id":ID,"error":"will retry"}',
      '{"level":"warn","jsonrpc":"2.0","id":ID,"error":"will retry"}',
      '{"level":"warn","id":ID,"error":"will retry","upstream":{"jsonrpc":"2.0","id":1,"error":{"code":1}}}',
      '{"event":"received","response":{"jsonrpc":"2.0","id":ID,"result":"0x1"}}',
      'got {"jsonrpc":"2.0","id":ID,"method":"tools/call","params":{"result":1}}',
    ]
    expect(await call('write', { lines, answerMs: 5000 })).toContain('done')
    const echo = 'sending {"jsonrpc":"2.0","id":ID,"result":{}}'
    expect(await call('write', { lines: [echo], answerMs: 10 })).toContain('done')
  }))

it('reports a malformed response as such', () =>
  withServer({ timeoutMs: 20_000, circuitBreaker: { enabled: false } }, async (call) => {
    const certain = {
      '{"jsonrpc":"2.0","id":ID,"result":{"n":NaN}}': 'it is not valid JSON',
      'working...{"jsonrpc":"2.0","id":ID,"result":{}}': 'it is not valid JSON',
      '{"jsonrpc":"2.0","id":ID,"result":"text"}': 'its result is not an object',
      '{"jsonrpc":"2.0","id":ID,"error":"text"}': 'it has neither a result nor a valid error',
    }
    for (const [line, fault] of Object.entries(certain))
      expect(await call('write', { lines: [line] })).toContain(`malformed response to tools/call write: ${fault}`)
    const likely = [['{', '"jsonrpc": "2.0",', '"id": ID,', '"result": {}', '}'], ['{"jsonrpc":"2.0","result":{}}']]
    for (const lines of likely) expect(await call('write', { lines })).toContain('sent a malformed message meanwhile')
  }))

it("relays an unknown capability on the server's own endpoint, and says that /mcp does not", () =>
  withServer({}, async (_, cluster) => {
    expect(await ask(cluster, 'server/discover')).toContain('"events":{}')
    expect(await ask(cluster, 'events/list')).toContain('mail.received')
    expect((await cluster.admin('GET /servers/odd')).warnings).toContain(
      '/mcp and groups do not relay its capability "events"; a client that needs that connects to /mcp/odd',
    )
  }))
