/** Resources, subscriptions, templates, embedding, prompts and completion. */
import assert from 'node:assert/strict'
import { FastMCP } from 'quorate'
import { z } from 'zod'
import { TestClient, until } from './clients.js'

const server = new FastMCP<{ captain: string }>({ name: 'Logbook', version: '1.0.0' })
server.addResources([
  {
    uri: 'log://today',
    name: 'Today',
    mimeType: 'text/plain',
    async load(auth, context) {
      context?.log.info('opened')
      return { text: `calm, says ${auth?.captain ?? 'nobody'}` }
    },
  },
  { uri: 'log://pages', name: 'Pages', load: async () => [{ text: 'one' }, { blob: 'dHdv' }] },
])
server.addResourceTemplate({
  uriTemplate: 'chart://{sea}/{path}',
  name: 'Charts',
  arguments: [
    { name: 'sea', required: true, complete: async (typed) => ({ values: [`${typed}tic`] }) },
    { name: 'path', required: true },
  ],
  load: async ({ sea, path }) => ({ text: `${sea.toUpperCase()}: ${path}` }),
})
server.addTool({
  name: 'attach',
  parameters: z.object({ uri: z.string() }),
  execute: async ({ uri }) => ({ content: [{ type: 'resource', resource: await server.embedded(uri) }] }),
})
server.addPrompt({
  name: 'shanty',
  description: 'A song for the crew',
  arguments: [
    { name: 'port', required: true, enum: ['Bergen', 'Cadiz'] },
    { name: 'mood', complete: async (typed, auth) => ({ values: [`${typed} ${auth?.captain}`] }) },
  ],
  load: async ({ port, mood }, auth) => `Sing of ${port}, ${mood ?? 'loudly'}, for ${auth?.captain}.`,
})

const client = new TestClient()
await client.inMemory(server, { captain: 'Ines' })
const read = async (uri: string) => (await client.readResource({ uri })).contents
assert.deepEqual(await read('log://today'), [{ uri: 'log://today', mimeType: 'text/plain', text: 'calm, says Ines' }])
assert.equal((await read('log://pages')).length, 2)
const [chart] = await read('chart://baltic/north/inner%20bay')
assert.equal(chart && 'text' in chart && chart.text, 'BALTIC: north/inner bay')
await assert.rejects(read('log://tomorrow'), { code: -32_601 })
assert.match(JSON.stringify(await client.callTool({ name: 'attach', arguments: { uri: 'chart://a/b' } })), /"A: b"/)
assert.deepEqual(await server.embedded('log://today'), {
  uri: 'log://today',
  mimeType: 'text/plain',
  text: 'calm, says nobody',
})

await client.subscribeResource({ uri: 'log://today' })
await server.sendResourceUpdated('log://pages')
await server.sendResourceUpdated('log://today')
server.removeResource('Pages')
await until(() => client.received('resources/list_changed').length > 0)
assert.deepEqual(client.received('resources/updated'), [{ uri: 'log://today' }])

const sing = (args: Record<string, string>) => client.getPrompt({ name: 'shanty', arguments: args })
assert.deepEqual((await sing({ port: 'Hull' })).messages, [
  { role: 'user', content: { type: 'text', text: 'Sing of Hull, loudly, for Ines.' } },
])
await assert.rejects(sing({}), { code: -32_600 })
const complete = async (ref: Parameters<typeof client.complete>[0]['ref'], name: string, value: string) =>
  (await client.complete({ ref, argument: { name, value } })).completion.values
assert.deepEqual(await complete({ type: 'ref/prompt', name: 'shanty' }, 'port', 'Berg'), ['Bergen'])
assert.deepEqual(await complete({ type: 'ref/prompt', name: 'shanty' }, 'mood', 'like'), ['like Ines'])
assert.deepEqual(await complete({ type: 'ref/resource', uri: 'chart://{sea}/{path}' }, 'sea', 'bal'), ['baltic'])
await client.close()
