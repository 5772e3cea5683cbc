import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { fixture } from '../mcp-client.ts'
import { apiKeysOf, send, sendUntil } from './principals.ts'

const locks = mkdtempSync(path.join(tmpdir(), 'quorate-devices-'))
const server = { command: process.execPath, args: [fixture('devices'), locks] }
let cluster, node

beforeAll(async () => {
  const roles = { narrow: { tools: ['first__*'], operations: ['discover', 'use'] } }
  cluster = await startLocalCluster({
    nodes: 1,
    servers: {
      // "where" needs more devices than the replica has, so this server never takes it.
      first: {
        ...server,
        fallback: ['second'],
        tools: { where: { resources: { gpu: 2 } }, guarded: { requires: ['second__where'] } },
        placement: { resources: { gpu: 1 } },
      },
      second: server,
      mine: { ...server, env: { KEY: '${personal:key}' } },
      stubborn: {
        command: process.execPath,
        args: [fixture('stubborn'), locks],
        tools: { work: { resources: { gpu: 1 } } },
      },
    },
    config: {
      node: { capacity: { gpu: ['0', '1'] } },
      auth: { roles, apiKeys: apiKeysOf({ admin: 'admin', agent: 'client', narrow: 'narrow' }) },
      mcp: { builtinTools: 'all', planningTools: true },
      policies: [
        { name: 'ask', tools: ['quorate__execute_workflow'], when: 'has(arguments.inputs)', approval: {} },
        { name: 'hold', tools: ['stubborn__held'], approval: {} },
        { name: 'never', tools: ['second__guarded'], deny: 'no' },
      ],
    },
  })
  ;[node] = cluster.nodes
  await sendUntil(node, 'admin', 'GET /servers', ({ servers }) => servers.filter((each) => each.isServing).length >= 4)
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  rmSync(locks, { recursive: true })
})

const execute = (who, tool) => send(node, who, 'POST /runs', { definition: { steps: { a: { tool } } }, wait: true })

it("gives a one-off run its caller's roles and policies", async () => {
  expect((await execute('agent', 'second__where')).body).toMatchObject({ status: 'succeeded', startedBy: 'key:agent' })
  expect((await execute('agent', 'second__guarded')).body).toMatchObject({
    status: 'failed',
    error: { code: 'denied' },
  })
  expect((await execute('narrow', 'second__where')).text).toContain('no server offers you the tool')
})

it('names no hidden tool in a draft or a plan', async () => {
  const draft = (who) => send(node, who, 'POST /workflow-drafts', { goal: 'first__guarded' })
  expect(Object.keys((await draft('agent')).body.definition.steps)).toEqual(['where', 'guarded'])
  const plan = await send(node, 'narrow', 'POST /workflow-plans', {
    definition: { steps: { a: { tool: 'first__guarded' } } },
  })
  const refused = await draft('narrow')
  expect([plan.status, refused.status]).toEqual([200, 400])
  expect(plan.text + refused.text).not.toContain('second')
})

it('falls back only to a server that the caller may use', async () => {
  const call = (who) => send(node, who, 'POST /tools/first__where/call', {})
  expect((await call('agent')).body.result.structuredContent.devices).toBe('')
  expect((await call('narrow')).body.error.code).toBe('overloaded')
})

it('masks the secret inputs of a held execute_workflow', async () => {
  const definition = 'inputs: {properties: {pin: {writeOnly: true}}}\nsteps: {a: {value: 1}}'
  const given = { arguments: { definition, inputs: { pin: 'planted' } }, timeoutMs: 50 }
  await send(node, 'agent', 'POST /tools/quorate__execute_workflow/call', given)
  const isIt = ({ tool }) => tool === 'quorate__execute_workflow'
  const { approvals } = await sendUntil(node, 'admin', 'GET /approvals', (body) => body.approvals.some(isIt))
  expect(approvals.find(isIt).arguments.inputs).toEqual({ pin: '[redacted]' })
})

it('stops waiting for a one-off run when a policy holds its step', async () => {
  const { steps } = (await execute('agent', 'stubborn__held')).body
  expect(steps.a).toMatchObject({ status: 'waiting', error: { code: 'approval-pending' } })
})

it('says that a personal server needs an account, instead of suggesting the tool of another', async () => {
  expect((await execute('agent', 'mine__where')).text).toContain('call mine__connect_account first')
  expect((await execute('narrow', 'mine__where')).text).not.toContain('connect_account')
})

it('keeps the device of a timed-out call until its server has finished', async () => {
  const work = (timeoutMs) => send(node, 'agent', 'POST /tools/stubborn__work/call', { timeoutMs })
  expect((await work(500)).body.error.code).toBe('outcome-unknown')
  expect((await work(500)).body.error.code).toBe('overloaded')
  writeFileSync(path.join(locks, 'finish'), '')
  expect((await work(60_000)).body.result.structuredContent).toEqual({ others: 0 })
})
