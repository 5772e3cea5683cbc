/**
 * Queries against llama.cpp with a model of 135 million parameters. It answers badly, so nothing here checks an answer.
 * A relay records the requests, and can dictate the beginning or all of the model's first reply, because it rarely
 * makes a valid call. The relay changes no response.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { freePorts } from '../../scripts/lib/free-ports.ts'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { fixture } from '../e2e/mcp-client.ts'
import { waitFor } from '../wait.ts'

const tools = process.env['INTEROP_DIR'] ?? ''
const dir = await mkdtemp(path.join(tmpdir(), 'quorate-model-'))
const [modelPort, relayPort] = await freePorts(2)
const modelUrl = `http://127.0.0.1:${modelPort}`
const contextTokens = 2048
const endOfTurn = 2
const question = 'How many products are there? Call sql__query.'
let llama, cluster, exchanges, opening

const relay = createServer((request, response) => void pass(request, response))

async function pass(request, response) {
  const left = new AbortController()
  response.on('close', () => left.abort())
  const exchange = { sent: await json(request) }
  const key = 'input' in exchange.sent ? 'input' : 'messages'
  const begun = exchanges.length === 0 && opening ? [{ type: 'message', role: 'assistant', content: opening }] : []
  const ending = begun[0]?.content.endsWith('</tool_call>') && { logit_bias: [[endOfTurn, 100]] }
  const body = JSON.stringify({ ...exchange.sent, ...ending, [key]: [...exchange.sent[key], ...begun] })
  exchanges.push(exchange)
  try {
    const answer = await fetch(modelUrl + request.url, { method: 'POST', body, signal: left.signal })
    Object.assign(exchange, { status: answer.status, text: await answer.text() })
    response.writeHead(exchange.status).end(exchange.text)
  } catch {
    exchange.isAborted = left.signal.aborted
    response.destroy()
  }
}

async function post(route, body, signal) {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(`${cluster.nodes[0].url}/v1/${route}`, {
    method: 'POST',
    headers,
    body: JSON.stringify(body),
    signal,
  })
  return response.json()
}

const get = (url) => fetch(url).then((response) => response.json())
const isGenerating = async () => (await get(`${modelUrl}/slots`))[0].is_processing
const ask = (signal) => post('query', { query: question, domain: 'shop' }, signal)

async function configure(api, { llm, query, first } = {}) {
  const file = path.join(cluster.dir, 'n1/cluster.yaml')
  const sections = {
    llm: { baseUrl: `http://127.0.0.1:${relayPort}/v1`, model: 'smollm2', api, timeoutMs: 600_000, ...llm },
    query: { contextCharsMax: 6000, toolsMax: 1, roundsMax: 3, timeoutMs: 900_000, ...query },
  }
  await writeFile(file, JSON.stringify({ ...JSON.parse(await readFile(file, 'utf8')), ...sections }))
  expect(await post('config/reload', {})).not.toHaveProperty('error')
  exchanges = []
  opening = first
}

beforeAll(async () => {
  const options = `--port ${modelPort} --ctx-size ${contextTokens} --parallel 1 --threads 1 --temp 0 --no-warmup`
  const files = ['--model', `${tools}/model.gguf`, '--chat-template-file', `${import.meta.dirname}/tools.jinja`]
  llama = spawn(`${tools}/llama/bin/llama-server`, [...files, ...options.split(' ')], { stdio: 'ignore' })
  await once(relay.listen(relayPort, '127.0.0.1'), 'listening')
  await writeFile(`${dir}/terms.json`, JSON.stringify({ terms: { products: 'what the shop sells' } }))
  await writeFile(`${dir}/long.json`, JSON.stringify({ rows: { all: Array.from({ length: 5000 }, (_, at) => at) } }))
  const server = (domain, ...args) => ({ command: process.execPath, args, domains: [domain], isolation: 'shared' })
  cluster = await startLocalCluster({
    nodes: 1,
    config: { gather: { timeoutMs: 120_000 } },
    servers: {
      sql: {
        ...server('shop', path.join(builtCli, '../../demo/sql.js')),
        allow: { tools: ['query'], resources: ['sql://schema'] },
      },
      glossary: { ...server('shop', fixture('glossary'), `${dir}/terms.json`), deny: { tools: ['*'] } },
      archive: server('archive', fixture('glossary'), `${dir}/long.json`),
    },
  })
  const statuses = async () => (await get(`${cluster.nodes[0].url}/v1/servers`)).servers.map(({ status }) => status)
  await waitFor('the servers', async () => (await statuses()).join() === 'ready,ready,ready', 120_000)
  await waitFor(
    'the model',
    () =>
      fetch(`${modelUrl}/health`).then(
        ({ ok }) => ok,
        () => false,
      ),
    120_000,
  )
})

afterAll(async () => {
  llama?.kill('SIGKILL')
  relay.close().closeAllConnections()
  await cluster?.stop()
  await rm(dir, { recursive: true })
})

describe.each([
  ['chat-completions', 'max_tokens'],
  ['responses', 'max_output_tokens'],
])('llama.cpp with %s', (api, tokensKey) => {
  const tokens = (count) => ({ parameters: { [tokensKey]: count } })
  const endless = { parameters: { ignore_eos: true, [tokensKey]: 1200 }, maxAttempts: 1 }

  const opened = '<tool_call>\n{"name": "sql__query", "arguments": '
  const calling = (args) => `${opened}${JSON.stringify(args)}}\n</tool_call>`
  /** The model may fail to answer after the call, and the error then has the trace. */
  const callsOf = (result) => result.calls ?? result.error.details.calls

  it('accepts the resources of two servers, a tool, and the result of a call', async () => {
    await configure(api, { llm: tokens(4), first: calling({ sql: 'SELECT count(*) FROM products' }) })
    const [call] = callsOf(await ask())
    expect(call).toMatchObject({ tool: 'sql__query', status: 'succeeded' })
    expect(exchanges.map(({ status }) => status).join()).toMatch(/^200(,200)+$/)
    expect(JSON.stringify(exchanges[0].sent)).toMatch(/CREATE TABLE.*Entities:.*what the shop sells/s)
    expect(JSON.stringify(exchanges[1].sent)).toContain(JSON.stringify(call.output).slice(1, -1))
  })

  it.each([
    ['arguments that break the schema', calling({ sql: 'SELECT 1', limit: 0 }), 'rejected'],
    ['a statement that the server refuses', calling({ sql: 'DROP TABLE products' }), 'failed'],
  ])('tells the model of %s, and goes on', async (_, first, status) => {
    await configure(api, { llm: tokens(4), first })
    expect(callsOf(await ask())[0]).toMatchObject({ status })
    expect(exchanges[1]).toMatchObject({ status: 200 })
  })

  it('names the cause when llama.cpp cannot parse a call', async () => {
    await configure(api, {
      llm: { ...tokens(4), maxAttempts: 1 },
      first: `${opened}{"sql": "SELECT 1"}, "parameters": {"sql`,
    })
    expect((await ask()).error).toMatchObject({
      message: expect.stringContaining('malformed tool call'),
      retry: 'after',
      details: { calls: [] },
    })
  })

  it('takes a reply that the token limit has cut off for neither a call nor an answer', async () => {
    for (const first of [`${opened}{"sql": "SELECT`, undefined]) {
      await configure(api, { llm: tokens(2), first })
      expect((await ask()).error).toMatchObject({ code: 'generation-failed', details: { calls: [] } })
    }
  })

  it('names the setting when the context is too small, and does not try again', async () => {
    await configure(api, { query: { contextCharsMax: 120_000 } })
    const { error } = await post('query', { query: question })
    expect(error.message).toContain('lower query.contextCharsMax')
    expect(exchanges).toHaveLength(1)
  })

  it('stops the model at a timeout', async () => {
    await configure(api, { llm: endless, query: { timeoutMs: 2000 } })
    expect((await ask()).error.message).toContain('query.timeoutMs')
    await expectStopped()
  })

  it('stops the model when the caller leaves', async () => {
    await configure(api, { llm: endless })
    const caller = new AbortController()
    const asked = ask(caller.signal).catch(({ name }) => name)
    await expect.poll(isGenerating).toBe(true)
    caller.abort()
    expect(await asked).toBe('AbortError')
    await expectStopped()
  })

  async function expectStopped() {
    await expect.poll(() => exchanges).toMatchObject([{ isAborted: true }])
    // Frequent requests for the slots delay llama.cpp in noticing that a connection has closed.
    await expect.poll(isGenerating, { interval: 3000 }).toBe(false)
  }
})

it('fits resources that exceed the context into it', async () => {
  await configure('chat-completions', { llm: { parameters: { max_tokens: 1 } }, query: { denyTools: ['*'] } })
  const result = await post('query', { query: 'Which rows are there?', domain: 'archive' })
  expect(result.warnings ?? result.error.details.warnings).toEqual([
    expect.stringContaining('only part of the resources'),
  ])
  expect(exchanges).toMatchObject([{ status: 200 }])
})
