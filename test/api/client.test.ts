import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { describe, expect, it, onTestFinished } from 'vitest'
import { ApiClient } from '../../src/api/client/client.ts'
import { kvGet, kvPut } from '../../src/features/kv/operations.ts'
import { serverUpload } from '../../src/features/servers/packages/upload/operations.ts'
import { FakeNode, refuse, runAgainst } from '../cli/fake-node.ts'
import { slowTlsServer } from '../slow-tls-server.ts'
import { waitFor } from '../wait.ts'

const written = { key: 'a', revision: 1 }
const put = (client) => client.call(kvPut, { key: 'a', value: 1 })

async function nodeThat(answer) {
  const node = new FakeNode()
  for (const method of ['GET', 'PUT']) node.answers.set(`${method} /v1/kv/a`, answer)
  onTestFinished(() => node.close())
  return Object.assign(node, { url: await node.open() })
}

function connect(urls, options = {}) {
  const client = new ApiClient({ urls, ...options })
  onTestFinished(() => client.close())
  return client
}

describe('failover', () => {
  it('moves a write past nodes that certainly did not apply it, and stays there', async () => {
    const [down, draining, up] = await Promise.all([{}, refuse(503, 'draining'), { body: written }].map(nodeThat))
    await down.close()
    const client = connect([down.url, draining.url, up.url])
    expect([await put(client), await put(client)]).toEqual([written, written])
    expect([draining.seen.length, up.seen.length]).toEqual([1, 2])
    await expect(put(connect([draining.url, down.url]))).rejects.toMatchObject({ code: 'draining' })
  })

  it.each([
    ['a lost connection', { cut: true }, 'outcome-unknown'],
    ['a truncated response', { stream: ['{"key"'], after: 'cut' }, 'outcome-unknown'],
    ["a proxy's 503", { status: 503, text: 'upstream reset' }, 'outcome-unknown'],
    ['an unknown outcome', refuse(504, 'outcome-unknown'), 'outcome-unknown'],
    ["a node's timeout", refuse(504, 'timeout'), 'timeout'],
  ])('never repeats a write after %s', async (_, answer, code) => {
    const [first, second] = await Promise.all([answer, { body: written }].map(nodeThat))
    await expect(put(connect([first.url, second.url]))).rejects.toMatchObject({ code })
    expect([first.seen.length, second.seen.length]).toEqual([1, 0])
  })

  it('skips a node whose release lacks the operation, and says so if no node has it', async () => {
    const unknownPath = (path) =>
      refuse(404, 'not-found', { message: `unknown path "${path}"; GET /v1/openapi.json lists the routes` })
    const answers = [unknownPath('/v1/kv/a'), { body: written }, unknownPath('/typo/v1/kv/a'), refuse(404, 'not-found')]
    const [old, upgraded, mistyped, withoutKey] = await Promise.all(answers.map(nodeThat))
    expect(await put(connect([old.url, upgraded.url]))).toEqual(written)
    await expect(put(connect(old.url))).rejects.toMatchObject({
      code: 'not-found',
      message: expect.stringContaining(`${old.url} may run an older release`),
    })
    await expect(put(connect([mistyped.url, upgraded.url]))).rejects.toThrow('lists the routes')
    await expect(put(connect([withoutKey.url, upgraded.url]))).rejects.toThrow('message of not-found')
  })

  it('repeats a read after a lost connection', async () => {
    const [first, second] = await Promise.all([{ cut: true }, { body: written }].map(nodeThat))
    expect(await connect([first.url, second.url]).call(kvGet, { key: 'a' })).toEqual(written)
  })
})

const tlsNode = (delayMs = 0) => slowTlsServer(written, delayMs)

async function deadUrl(): Promise<string> {
  const node = await nodeThat({})
  await node.close()
  return node.url
}

it('waits for a node that is slow with its handshake, unless another one answers', { timeout: 60_000 }, async () => {
  const [busy, frozen, up, dead] = await Promise.all([tlsNode(4000), tlsNode(600_000), tlsNode(), deadUrl()])
  const lists = [[busy.url], [busy.url, dead], [dead, busy.url]]
  const archive = (async function* () {})()
  const results = await Promise.all([
    ...lists.map((urls) => put(connect(urls, { ca: busy.cert }))),
    connect([busy.url, dead], { ca: busy.cert }).call(serverUpload, { archive }),
    put(connect([frozen.url, up.url], { ca: up.cert })),
  ])
  expect(results).toEqual(results.map(() => written))
})

it('names each address that has failed, and advises on the one that is up', async () => {
  const [first, { url }, last] = await Promise.all([deadUrl(), tlsNode(), deadUrl()])
  const { message } = await put(connect([first, url, last])).catch((error) => error)
  for (const dead of [first, last]) expect(message).toContain(`${dead} has failed (connect ECONNREFUSED`)
  expect(message).toContain(`cannot connect to ${url}; to trust a private CA`)
})

it('verifies TLS certificates, and knows that a failed handshake sent nothing', async () => {
  const { url, cert } = await tlsNode()
  await expect(put(connect(url))).rejects.toMatchObject({
    code: 'timeout',
    cause: { code: 'DEPTH_ZERO_SELF_SIGNED_CERT' },
  })
  expect(await put(connect(url, { ca: cert }))).toEqual(written)
})

describe('the CLI', () => {
  it('accepts the MCP URL and sends QUORATE_API_KEY', async () => {
    const node = await nodeThat({ body: written })
    node.answers.set('GET /mcp/v1/status', refuse(404, 'not-found'))
    const env = { QUORATE_API_KEY: 'secret\n' }
    expect(await runAgainst(`${node.url}/mcp`, ['kv', 'put', 'a', '1'], { env })).toMatchObject({ code: 0 })
    expect(node.seen).toMatchObject([
      { url: '/mcp/v1/status' },
      { url: '/v1/kv/a', headers: { authorization: 'Bearer secret' } },
    ])
  })

  it('exits with 5 on ETIMEDOUT after a write was sent', async () => {
    const node = await nodeThat(undefined)
    let socket
    const remember = (message) => (socket = message.socket)
    subscribe('net.client.socket', remember)
    onTestFinished(() => void unsubscribe('net.client.socket', remember))
    const run = runAgainst(node.url, ['kv', 'put', 'a', '1'])
    await waitFor('the write to arrive', () => node.seen.length === 1)
    socket.destroy(Object.assign(new Error('read ETIMEDOUT'), { code: 'ETIMEDOUT' }))
    expect(await run).toMatchObject({ code: 5, stderr: expect.stringContaining('ETIMEDOUT') })
  })

  it('does not guess which of several nodes should leave', async () => {
    const node = await nodeThat({})
    expect(await runAgainst(`${node.url},${node.url}/other`, ['node', 'leave'])).toMatchObject({ code: 2 })
    expect(node.seen).toEqual([])
  })
})

describe('a URL that ends in /mcp', () => {
  it.each([
    ['answers', { body: {} }],
    ['is forbidden', refuse(403, 'forbidden')],
  ])("is a proxy's prefix if the status below it %s", async (_, status) => {
    const proxy = await nodeThat({ body: { key: 'of another cluster', revision: 9 } })
    proxy.answers.set('GET /mcp/v1/status', status)
    proxy.answers.set('PUT /mcp/v1/kv/a', { body: written })
    expect(await put(connect(`${proxy.url}/mcp/`))).toEqual(written)
  })

  it('is otherwise the MCP URL, which is checked once', async () => {
    const node = await nodeThat({ body: written })
    node.answers.set('GET /mcp/v1/status', refuse(404, 'not-found'))
    const client = connect(`${node.url}/mcp`)
    expect([await put(client), await put(client)]).toEqual([written, written])
    expect([node.seen.length, client.url]).toEqual([3, node.url])
  })
})
