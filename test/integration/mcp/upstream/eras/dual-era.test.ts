import { getRequestListener } from '@hono/node-server'
import { createMcpHandler, McpServer } from '@modelcontextprotocol/server'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { waitFor } from '../../../../wait.ts'
import { listen } from '../raw-http-server.ts'
import { httpServer, resultOf, startUpstreams } from '../upstreams-under-test.ts'

const outputs = {
  array: [z.array(z.number()), [1]],
  nullable: [z.object({ a: z.number() }).nullable(), { a: 1 }],
  object: [z.object({ result: z.number() }), { result: 1 }],
}

it('keeps the output schemas and results that an SDK 2 server has in the legacy era', async () => {
  const tools = { ...outputs }
  const handler = createMcpHandler(() => {
    const server = new McpServer({ name: 's', version: '1' })
    for (const [name, [outputSchema, structuredContent]] of Object.entries(tools))
      server.registerTool(name, { outputSchema }, () => ({ content: [], structuredContent }))
    return server
  })
  const http = await listen(getRequestListener((request) => handler.fetch(request)))
  const under = await startUpstreams([
    httpServer('auto', http.url),
    { ...httpServer('legacy', http.url), protocol: 'legacy' },
  ])
  onTestFinished(async () => {
    await under.stop()
    await http.close()
  })
  await Promise.all([under.ready('auto'), under.ready('legacy')])
  const listed = (server) => JSON.parse(under.upstreams.statuses().get(server).offer.tools)
  const outputOf = async (server, name, client?) => {
    const params = JSON.stringify({ name })
    const call = { id: 'c', server, method: 'tools/call', params, timeoutMs: null, origin: null, client }
    const listener = { onEvent: () => undefined, hasCaller: true }
    return resultOf(await under.upstreams.call(call, listener, new AbortController().signal)).structuredContent
  }

  // Only a listen stream carries this change, so the new list proves that the modern era is in use.
  tools.added = outputs.object
  await waitFor('the new list', () => {
    handler.notify.toolsChanged()
    return listed('auto').length === 4
  })
  expect(listed('auto').slice(0, 3)).toEqual(listed('legacy').slice(0, 3))
  for (const name of Object.keys(outputs)) {
    const expected = await outputOf('legacy', name)
    expect(expected).toHaveProperty('result')
    expect(await outputOf('auto', name)).toEqual(expected)
    expect(await outputOf('auto', name, { capabilities: '{}' })).toEqual(expected)
  }
})
