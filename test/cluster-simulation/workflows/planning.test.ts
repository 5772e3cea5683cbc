import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

/** Each server has one tool, which requires these others. */
const requirements = {
  data__list_tables: ['security__log_access'],
  compute__list_jobs: [],
  storage__backup_file: ['data__list_tables'],
  security__log_access: [],
  notification__send_message: ['storage__backup_file', 'compute__list_jobs'],
}
const inputSchema = { type: 'object', properties: { text: { type: 'string' } }, required: ['text'] }
const listings = { send_message: { description: 'Puts a message into the outbox', inputSchema } }

it('lets an agent find a tool, and draft, plan, run and read a workflow while a node is killed', () => {
  const [mcpServers, scripts, calls] = [{}, {}, []]
  for (const [name, requires] of Object.entries(requirements)) {
    const [server, tool] = name.split('__')
    mcpServers[server] = {
      command: server,
      placement: { replicas: 1 },
      tools: { [tool]: { requires, idempotent: true } },
    }
    scripts[server] = () => ({ tools: { [tool]: (input) => (calls.push([tool, input]), 'done') }, listings })
  }
  const config = { auth: {}, mcpServers, mcp: { builtinTools: 'all', planningTools: true } }
  return simulate({ config, scripts }, async (cluster) => {
    for (const server of Object.keys(mcpServers)) await cluster.serverWhen(server, ({ isServing }) => isServing)
    const agent = await McpClient.connect(cluster, { key: null, path: '/mcp/quorate', machine: cluster.machine('n1') })
    const use = async (name: string, input = {}) => JSON.parse((await agent.call(name, input)).replace(/^failed: /, ''))

    expect(await use('list_workflows')).toEqual({ workflows: [] })
    const { tools } = await use('search_tools', { query: 'message outbox' })
    const { definition } = await use('draft_workflow', { goal: tools[0].name })
    const plan = await use('plan_workflow', { definition })
    expect(plan.stages.map((stage) => stage.toSorted())).toEqual([
      ['list_jobs', 'log_access'],
      ['list_tables'],
      ['backup_file'],
      ['send_message'],
    ])
    expect(plan.inputs.required).toEqual(['text'])
    expect((await use('execute_workflow', { definition })).error.message).toMatch(/inputs.*required/)

    definition.steps.settle = { sleepMs: 2000 }
    definition.steps.list_tables.dependsOn.push('settle')
    const { id } = await use('execute_workflow', { definition, inputs: { text: 'hello' } })
    cluster.machine('n3').kill()
    await cluster.time.sleep(60_000)
    const run = await use('get_run', { id })
    expect(run.status).toBe('succeeded')
    const servers = Object.values(run.steps).flatMap(({ server }) => server ?? [])
    expect(new Set(servers)).toEqual(new Set(Object.keys(mcpServers)))
    expect(calls.filter(([tool]) => tool === 'send_message')).toEqual([['send_message', { text: 'hello' }]])
  })
})
