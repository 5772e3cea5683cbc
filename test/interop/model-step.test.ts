/**
 * A `model` step against llama.cpp with a model of 360 million parameters, which chooses between two tools by itself.
 * It then repeats its call instead of answering, so only the choice is checked.
 */
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { api, waitForRun } from '../../scripts/lib/workflow-api.ts'
import { startLlama } from './llama.ts'

const patienceMs = 500_000
const server = `
  import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
  import { StdioServerTransport } from '@modelcontextprotocol/sdk/server/stdio.js'
  import { z } from 'zod'
  const server = new McpServer({ name: 'city', version: '1.0.0' })
  for (const [name, text] of [['get_population', '700000'], ['get_weather', 'snow']])
    server.registerTool(name, { inputSchema: { city: z.string() } }, () => ({ content: [{ type: 'text', text }] }))
  await server.connect(new StdioServerTransport())`

it('lets a real model choose a tool and its arguments', async () => {
  const template = `${import.meta.dirname}/tools-with-example.jinja`
  const url = await startLlama('chooser', ['--ctx-size', '1024', '--chat-template-file', template])
  const llm = { baseUrl: `${url}/v1`, model: 'smollm2', timeoutMs: patienceMs, parameters: { max_tokens: 60 } }
  const cluster = await startLocalCluster({
    nodes: 1,
    config: { llm, mcp: { naming: 'never' } },
    servers: {
      city: { command: process.execPath, args: ['--input-type=module', '-e', server], cwd: import.meta.dirname },
    },
  })
  onTestFinished(async () => {
    await cluster.stop()
  })

  const [node] = cluster.nodes
  const model = {
    system: 'Use the functions.',
    prompt: 'What is the weather in Oslo?',
    tools: ['get_population', 'get_weather'],
    turnsMax: 2,
  }
  await api(node, 'PUT /v1/workflows/weather', { steps: { ask: { model, timeoutMs: patienceMs } } })
  const { id } = await api(node, 'POST /v1/workflows/weather/runs')
  await waitForRun(node, id, ({ finishedAt, steps }) => finishedAt ?? steps['ask.call'].finishedAt, patienceMs)
  expect((await api(node, `GET /v1/runs/${id}`)).steps).toMatchObject({
    'ask.call': { items: [{ tool: 'get_weather', input: { city: 'Oslo' }, output: 'snow' }] },
  })
})
