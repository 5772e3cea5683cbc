import { expect, it } from 'vitest'
import { withApi } from './with-api.ts'

const data = Buffer.from(Array.from({ length: 600_000 }, (_, at) => (at * at) % 251))
const download = { body: data, headers: { 'content-type': 'application/octet-stream' } }
const entry = { api: { files: true } }
const read = { tool: 's__get', arguments: { saveAs: 'a.db' }, files: { out: ['a.db'] } }
const write = {
  tool: 's__put',
  arguments: { file: 'b.db' },
  files: { in: { 'b.db': "${{ steps.read.files['a.db'] }}" } },
}
const serve = ({ method }) => (method === 'GET' ? download : {})
const copies = ({ requests }) =>
  requests.filter(({ method }) => method === 'PUT').map(({ bytes }) => bytes.equals(data))

it('copies a file, although its download breaks once and the node that stored it dies', () =>
  withApi({ nodes: 3, entry }, async ({ cluster, api, start, settled }) => {
    api.serve = (request) => (api.requests.length === 1 ? { ...download, cutAt: 400_000 } : serve(request))
    const steps = { read, nap: { sleepMs: 20_000, dependsOn: 'read' }, write: { ...write, dependsOn: 'nap' } }
    expect((await cluster.admin('PUT /workflows/w', { steps })).warnings).toEqual([])
    const id = await start({ steps })
    await cluster.time.sleep(10_000)
    api.requests[1].machine.kill()
    expect([(await settled(id)).status, copies(api)]).toEqual(['succeeded', [true]])
  }))

it('takes longer than the timeout while bytes flow', () =>
  withApi({ entry: { ...entry, timeoutMs: 2000 } }, async ({ api, run }) => {
    api.serve = () => ({ ...download, chunkMs: 1000 })
    expect([(await run({ steps: { read } })).status, api.requests.length]).toEqual(['succeeded', 1])
  }))

it("keeps only the last poll's response", () =>
  withApi({ entry }, async ({ api, run }) => {
    const steps = { read: { ...read, until: 'output.status != 202' }, write }
    const answers = [{ status: 202, body: 'soon' }, download, {}, { status: 202, body: 'soon' }, { status: 304 }]
    api.serve = () => answers.shift()
    expect((await run({ steps })).status).toBe('succeeded')
    expect([(await run({ steps })).error.code, copies(api)]).toEqual(['file-missing', [true]])
  }))

it.each(['text', 'body', 'base64'])('sends bytes in %s as bytes, or not at all', (argument) =>
  withApi({ entry }, async ({ api, run }) => {
    api.serve = serve
    const copy = { tool: 's__put', arguments: { [argument]: '${{ base64.decode(steps.read.output.body) }}' } }
    const { error } = await run({ steps: { read: { tool: 's__get' }, copy } })
    expect(copies(api)).toEqual(argument === 'base64' ? [true] : [])
    expect(error?.message ?? 'sent').toContain(argument === 'base64' ? 'sent' : 'api.files')
  }),
)

it('warns of files that the tool cannot reach', () =>
  withApi({}, async ({ cluster }) => {
    expect((await cluster.admin('PUT /workflows/w', { steps: { read } })).warnings.join()).toContain('set api.files')
  }))

const guarded = (on: string, policy = {}) => ({
  entry,
  config: {
    mcpServers: { g: { command: 'g' } },
    policies: [{ name: 'p', tools: ['s__*'], check: { tool: 'g__look', on }, ...policy }],
  },
  scripts: { g: () => ({ tools: { look: () => '{"decision":"allow"}' } }) },
})

it.each([
  ['arguments', 'file', 1],
  ['result', 'saveAs', 0],
])('under a check of the %s, refuses %s', (on, argument, requests) =>
  withApi(guarded(on), async ({ api, run }) => {
    api.serve = serve
    expect((await run({ steps: { read, write } })).error.message).toContain(`cannot see the bytes of ${argument}`)
    expect(api.requests).toHaveLength(requests)
  }),
)

it.each([
  [{}, 'cannot see the bytes of base64', 1],
  [{ mode: 'report' }, 'sent', 4],
  [{ when: 'arguments.path != "/uploads"' }, 'sent', 4],
])('refuses base64 only where a check of the arguments is enforced: %j', (policy, expected, requests) =>
  withApi(guarded('arguments', policy), async ({ api, call }) => {
    const post = async (given) => (await call('post', { path: '/uploads', ...given })).error?.message ?? 'sent'
    const base64 = btoa('confidential')
    const file = { filename: 'a', base64 }
    for (const given of [{ base64 }, { multipart: { file } }, { multipart: { a: [{ b: file }] } }])
      expect(await post(given)).toContain(expected)
    expect(await post({ multipart: { title: 'hello' } })).toBe('sent')
    expect(api.requests).toHaveLength(requests)
  }),
)

it('sends the file of a held step once it is approved', () => {
  const config = { policies: [{ name: 'p', tools: ['s__put'], approval: {} }] }
  return withApi({ entry, config }, async ({ cluster, api, start }) => {
    api.serve = serve
    const id = await start({ steps: { read, write } })
    const held = await cluster.waitFor('the approval', async () => (await cluster.admin('GET /approvals')).approvals[0])
    expect(copies(api)).toEqual([])
    const { key } = await cluster.admin('POST /keys', { name: 'bo', roles: ['operator'] })
    await cluster.must(key, `POST /approvals/${held.id}/approve`, {})
    await cluster.waitFor('the run', async () => (await cluster.admin(`GET /runs/${id}`)).status === 'succeeded')
    expect(copies(api)).toEqual([true])
  })
})
