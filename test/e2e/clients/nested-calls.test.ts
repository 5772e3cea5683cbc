import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { waitFor } from '../../wait.ts'
import { request } from '../http-json.ts'

const { createNode } = createRequire(import.meta.url)('quorate')
const dataDir = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-nested-')))
const anyPort = '127.0.0.1:0'
const listen = { http: anyPort, raft: anyPort, peer: anyPort }
let node, keys

beforeAll(async () => {
  node = await createNode({
    config: { node: { id: 'n1', dataDir }, listen, log: { level: 'error' }, mcp: { builtinTools: 'all' } },
  })
  const server = new McpServer({ name: 's', version: '1.0.0' })
  server.registerTool('fails_once', {}, ({ _meta }) => {
    keys.push(_meta?.['quorate/idempotencyKey'])
    return { content: [], isError: keys.length === 1 }
  })
  await node.mount('s', server)
})
beforeEach(() => void (keys = []))
afterAll(async () => {
  await node?.close({ drain: false })
  rmSync(dataDir, { recursive: true, force: true })
})

const define = (name, step) => node.workflows.apply(name, { name, steps: { a: step } })
const runsOf = async (workflow) => (await node.runs.list({ workflow })).runs
const direct = (tool, args) => ({ tool, arguments: args })
const relayed = (name, args) => direct('quorate__call_tool', { name, arguments: args })

describe('idempotency keys', () => {
  it.each(Object.entries({ direct, relayed }))('start one run for a retried %s step', async (name, stepOf) => {
    await define(`${name}-inner`, { sleepMs: 3_600_000 })
    const step = stepOf('quorate__run_workflow', { name: `${name}-inner`, wait: true })
    await define(name, { ...step, timeoutMs: 200, idempotent: true, retry: { maxAttempts: 3, delayMs: 0 } })
    expect((await node.workflows.run(name)).steps.a.attempts).toBe(3)
    expect(await waitFor('the run', async () => (await runsOf(`${name}-inner`)).length || null)).toBe(1)
  })

  it('reach the server on every attempt of a call_tool step', async () => {
    await define('retried', { ...relayed('s__fails_once', {}), retry: { delayMs: 0 } })
    const { id, status } = await node.workflows.run('retried')
    expect([status, keys]).toEqual(['succeeded', [`${id}/a`, `${id}/a`]])
  })

  it.each([
    ['meta', undefined],
    [undefined, 'argument'],
    ['same', 'same'],
    ['outer', 'inner'],
  ])('run call_tool once with %s in _meta and %s in the arguments', async (idempotencyKey, argument) => {
    const call = () =>
      node.callTool('quorate__call_tool', { name: 's__fails_once', idempotencyKey: argument }, { idempotencyKey })
    const first = { content: [], isError: true }
    expect([await call(), await call(), keys]).toEqual([first, first, [argument ?? idempotencyKey]])
  })
})

describe('the nesting limit', () => {
  // The condition ends the recursion if the limit does not.
  const when = 'inputs.level < 12'
  const inputs = { level: '${{ inputs.level + 1 }}' }
  const start = (name, stepOf, wait) => ({ ...stepOf('quorate__run_workflow', { name, inputs, wait }), when })

  it.each([
    { waiting: start('waiting', direct, true) },
    { detached: start('detached', relayed, false) },
    { even: start('odd', direct, true), odd: { workflow: 'even', inputs, when } },
    { upper: { workflow: 'lower', inputs, when }, lower: start('upper', direct, true) },
  ])('counts the runs that tools start (%#)', async (steps) => {
    const names = Object.keys(steps)
    for (const name of names) await define(name, steps[name])
    await node.workflows.run(names[0], { level: 0 })
    const runs = await waitFor('the runs to end', async () => {
      const all = (await node.runs.list({ limit: 100 })).runs.filter(({ workflow }) => names.includes(workflow))
      return all.every(({ status }) => status === 'succeeded' || status === 'failed') && all
    })
    expect(runs).toHaveLength(9)
    const errors = await Promise.all(runs.map(async ({ id }) => (await node.runs.show(id)).error?.message))
    expect(errors).toContainEqual(expect.stringContaining('nested deeper than the limit of 8'))
  })
})

it('admits queued calls when an update raises concurrencyMax', async () => {
  let open
  const gate = new Promise((resolve) => (open = resolve))
  // A cluster cannot be its own server, so another one serves the tool.
  const other = await createNode({
    config: { node: { id: 'other', dataDir: path.join(dataDir, 'other') }, listen, log: { level: 'error' } },
  })
  onTestFinished(() => other.close({ drain: false }))
  const server = new McpServer({ name: 's', version: '1.0.0' })
  server.registerTool('hold', {}, () => gate.then(() => ({ content: [] })))
  await other.mount('s', server)
  onTestFinished(() => open())
  const queued = (count) =>
    waitFor(`${count} queued calls`, async () => {
      const { body } = await request(new URL('/v1/routing/usage', node.urls.mcp).href)
      return body.nodes[0].queued === count
    })
  await node.servers.add('proxy', {
    url: `${other.urls.mcp}/s`,
    isolation: 'shared',
    concurrencyMax: 1,
    timeoutMs: 600_000,
  })
  await waitFor('the proxy', async () => (await node.listTools()).some(({ name }) => name === 'proxy__hold'))
  const calls = Promise.allSettled([1, 2, 3].map(() => node.callTool('proxy__hold')))
  await queued(2)
  await node.servers.update('proxy', { concurrencyMax: 2 })
  await queued(1)
  open()
  expect((await calls).map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'fulfilled'])
})
