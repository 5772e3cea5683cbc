import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { Workspace } from '../../../examples/pipeline/workspace.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { connectClient, fixture, textOf } from '../mcp-client.ts'
import { execCli } from '../built-cli.ts'

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-planning-'))
const requires = {
  data: { list_tables: ['security__log_access'] },
  compute: { list_jobs: [] },
  storage: { backup_file: ['data__list_tables'] },
  integration: { create_webhook: [] },
  security: { log_access: [] },
  notification: { send_message: ['storage__backup_file', 'compute__list_jobs', 'integration__create_webhook'] },
}
const example = ([name, tools]) => [
  name,
  {
    command: process.execPath,
    args: [path.resolve(`examples/pipeline/servers/${name}.ts`)],
    env: { PIPELINE_WORKSPACE: path.join(dir, name), PIPELINE_ENDPOINT: 'unused' },
    placement: { replicas: 1 },
    tools: Object.fromEntries(
      Object.entries(tools).map(([tool, first]) => [tool, { requires: first, idempotent: true }]),
    ),
  },
]
const devices = (node, resources, more) => ({
  command: process.execPath,
  args: [fixture('devices'), dir],
  placement: { where: { node }, resources },
  ...more,
})
const patienceMs = 180_000
let cluster

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 3,
    servers: {
      ...Object.fromEntries(Object.entries(requires).map(example)),
      left: devices('n3', { gpu: 1 }, { fallback: ['spare'] }),
      right: devices('n3', { gpu: 1 }, { healthCheck: { method: 'resources' } }),
      spare: devices(
        'n1',
        {},
        { tools: { where: { resources: { gpu: 2 } } }, capabilities: ['tools'], enforceCapabilities: true },
      ),
    },
    config: {
      node: { capacity: { gpu: [0, 1] } },
      mcp: { builtinTools: 'all', planningTools: true },
      policies: [{ name: 'ask', tools: ['spare__guarded'], approval: {} }],
    },
  })
  const isReady = async () =>
    (await api(cluster.node('n1'), 'GET /v1/servers')).servers.filter(({ isServing }) => isServing).length >= 9
  await waitFor('the servers', isReady, patienceMs)
}, 300_000)

afterAll(async () => {
  await cluster?.stop()
  rmSync(dir, { recursive: true })
})

const call = (tool, headers) => api(cluster.node('n1'), `POST /v1/tools/${tool}/call`, {}, headers)
const where = async (server, headers) => (await call(`${server}__where`, headers)).result.structuredContent
const whereBoth = () =>
  waitFor(
    'both replicas',
    async () => {
      const both = await Promise.all([where('left'), where('right')]).catch(() => null)
      return both?.every((each) => each.devices !== '') && both
    },
    patienceMs,
  )

it('tells each replica its device, also after a restart, and enforces capabilities', { timeout: 300_000 }, async () => {
  const before = await whereBoth()
  await api(cluster.node('n1'), 'POST /v1/servers/right/restart', {})
  await waitFor('the restart', async () => (await whereBoth())[1].pid !== before[1].pid, patienceMs)
  expect((await whereBoth()).map((each) => each.devices).toSorted()).toEqual(['0', '1'])
  const { prompts } = await api(cluster.node('n1'), 'GET /v1/prompts')
  expect(prompts.map(({ name }) => name).toSorted()).toEqual(['left__hello', 'right__hello'])
})

it('drafts and runs a file from the command line without storing it', { timeout: 300_000 }, async () => {
  const env = { QUORATE_URL: cluster.node('n1').url }
  const cli = async (...args) => (await execCli(['workflow', ...args], { env })).stdout
  const file = path.join(dir, 'draft.yaml')
  writeFileSync(file, await cli('draft', '--goal', 'data__list_tables'))
  expect(await cli('run', file, '--once', '-i', 'subject=1.10', '-i', 'resource=r')).toContain('purchases')
})

it('lets an agent draft, plan, run and read a workflow while a node is killed', { timeout: 400_000 }, async () => {
  const agent = await connectClient(`${cluster.node('n1').mcpUrl}/quorate`)
  onTestFinished(() => agent.close())
  const use = async (name, given = {}) => JSON.parse(textOf(await agent.callTool({ name, arguments: given })))

  expect(await use('list_workflows')).toEqual({ workflows: [] })
  const { tools } = await use('search_tools', { query: 'message outbox' })
  const { definition } = await use('draft_workflow', { goal: tools[0].name })
  const plan = await use('plan_workflow', { definition })
  expect(plan.stages.map((stage) => stage.toSorted())).toEqual([
    ['create_webhook', 'list_jobs', 'log_access'],
    ['list_tables'],
    ['backup_file'],
    ['send_message'],
  ])
  expect((await use('execute_workflow', { definition })).error.message).toMatch(/inputs.*required/)

  definition.steps.settle = { sleepMs: 2000 }
  definition.steps.list_tables.dependsOn.push('settle')
  const inputs = Object.fromEntries(
    plan.inputs.required.map((name) => [name, name === 'from' ? import.meta.filename : name]),
  )
  const { id } = await use('execute_workflow', { definition, inputs })
  await cluster.node('n3').kill('SIGKILL')
  const hasEnded = (run) => run.finishedAt !== undefined && run
  const run = await waitFor('the run', () => use('get_run', { id }).then(hasEnded, () => false), patienceMs)
  expect(run.status).toBe('succeeded')
  expect(new Set(Object.values(run.steps).flatMap(({ server }) => server ?? []))).toEqual(
    new Set(Object.keys(requires)),
  )
  expect(new Workspace(dir).readAll('notification/outbox')).toEqual([{ to: 'to', text: 'text' }])
})

it('falls back while that node is down, and shares no device when it returns', { timeout: 400_000 }, async () => {
  const n1 = cluster.node('n1')
  const keyed = { 'idempotency-key': 'once' }
  const answer = await where('left', keyed)
  expect(answer).toMatchObject({ devices: '', own: { gpu: ['0', '1'] } })
  const { calls } = await api(n1, 'GET /v1/calls?server=left&limit=1')
  expect(calls).toMatchObject([{ outcome: 'ok', answeredBy: 'spare', replica: 'n1' }])
  await expect(call('left__guarded')).rejects.toThrow('server-unavailable')
  expect((await api(n1, 'GET /v1/approvals')).approvals).toEqual([])
  const definition = { steps: { a: { tool: 'left__where' } }, outputs: 'steps.a.output' }
  expect((await api(n1, 'POST /v1/runs', { definition, wait: true })).outputs).toEqual(answer)

  await cluster.node('n3').restart()
  expect((await whereBoth()).map((each) => each.devices).toSorted()).toEqual(['0', '1'])
  expect(existsSync(path.join(dir, 'clashes'))).toBe(false)
  expect(await where('left', keyed)).toEqual(answer)
})
