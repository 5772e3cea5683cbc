/** An admin hears of a masked value when the server is defined, and again when a run has read it. */
import { expect, it } from 'vitest'
import { adminKey } from '../world/cluster.ts'
import { withApi } from './with-api.ts'

const zone = '023e105f4ecef8ad9ca31a8372d0c353'
const url = `http://api.test/zones/${zone}`
const fromCredential = 'http://api.test/zones/${credential:zone}'
const read = { tool: 's__get' }
const copy = { steps: { read, write: { tool: 's__post', arguments: { body: '${{ steps.read.output.body }}' } } } }
const recordWarning = async (cluster) => (await cluster.admin('GET /workflows/w')).record.warning

async function update(cluster, patch) {
  const { warnings } = await cluster.admin('PATCH /servers/s', patch)
  await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
  return warnings
}

it('refuses a new URL with a guessed value, until that is public or a credential', () =>
  withApi({}, async ({ cluster }) => {
    const refusal = async (route: string, body: object) =>
      (await cluster.send(adminKey, route, body)).body.error?.message
    const ofZone = expect.stringMatching(/^segment 2 in the path of url may be a secret.*api\.public.*a credential$/)
    expect(await refusal('POST /servers', { name: 't', url, api: true })).toEqual(ofZone)
    expect(await refusal('PUT /servers/t?dryRun=true', { entry: { url, api: true } })).toEqual(ofZone)
    expect(await refusal('PATCH /servers/s', { url })).toEqual(ofZone)

    await cluster.admin('PUT /credentials/zone', { value: 'f'.repeat(8) + zone })
    const paths = [
      'v1',
      'api/v2.1',
      'repos/ada/application',
      'repos/ada/elasticsearch-exporter-v2',
      'odata/API_SALES_ORDER_SRV_0001',
      '2024-10-01/accounts',
      'v1?region=eu-central-1',
      'zones/42',
    ]
    const entries = [
      ...paths.map((path) => ({ url: `http://api.test/${path}`, api: true })),
      { url, api: { public: [zone] } },
      { url: fromCredential, api: true },
      { url: 'http://api.test', headers: { 'X-Account': zone }, api: true },
      { url },
    ]
    for (const [at, entry] of entries.entries())
      expect(await refusal('POST /servers', { name: `t${at}`, disabled: true, ...entry })).toBeUndefined()
  }))

it('names a guessed value that an entry has already, and lets no client write its placeholder', () =>
  withApi({ entry: { url } }, async ({ cluster, api, call }) => {
    const ofZone = [expect.stringMatching(/^segment 2 in the path of url may be a secret, so results show/)]
    expect((await cluster.admin('GET /servers/s')).warnings).toEqual(ofZone)
    expect(await update(cluster, { url: `${url}/records` })).toEqual(ofZone)
    const entry = { url: `${url}/records`, api: {} }
    // A daily `apply --check --strict` must not see a change.
    expect(await cluster.admin('PUT /servers/s', { entry })).toMatchObject({ action: 'none', warnings: [] })

    api.serve = () => ({ body: { zone, name: 'www' } })
    const { body } = (await call('get')).result.structuredContent
    expect(JSON.stringify(await call('put', { body }))).toMatch(/was not sent.*api\.public/)
    await call('get', { query: { zone: body.zone } })
    await call('put', { body: { name: '[REDACTED]' } })
    expect(api.requests.map(({ method }) => method)).toEqual(['GET', 'GET', 'PUT'])

    const listed = { api: { public: [zone] } }
    expect((await cluster.admin('PATCH /servers/s?dryRun=true', listed)).warnings).toEqual([])
    expect(await update(cluster, listed)).toEqual([])
    await call('put', { body })
    expect(api.requests.at(-1).json).toEqual(body)
  }))

it('sends every other request to an API that masks a guessed value', () =>
  withApi({ entry: { url } }, async ({ api, call }) => {
    const requests = [
      ['get', { query: { q: '[redacted]' } }],
      ['get', { path: '/records' }],
      ['delete', { path: '/records/7' }],
      ['post', {}],
      ['post', { body: { name: 'www' } }],
      ['put', { body: { zone, name: 'www' } }],
      ['patch', { body: { redacted: true } }],
      ['post', { body: { tags: ['redacted'] } }],
      ['post', { body: { text: 'The name was redacted.' } }],
      ['post', { body: { text: 'Dear [REDACTED], see [1]' } }],
    ]
    for (const [tool, given] of requests) await call(tool, given)
    expect(api.requests.map(({ method }) => method.toLowerCase())).toEqual(requests.map(([tool]) => tool))
  }))

it("warns in a run, its parent and the workflow's record, until the value is no longer masked", () => {
  const headers = { Authorization: 'Bearer a-long-token', 'X-Account': '1234567890' }
  return withApi({ nodes: 3, entry: { url, headers } }, async ({ cluster, api, run }) => {
    const steps = { read, notify: { tool: 's__post', when: `steps.read.output.body.zone == "${zone}"` } }
    expect((await run({ steps: { read } })).warning).toBeUndefined()
    expect(await recordWarning(cluster)).toBeUndefined()

    api.serve = () => ({ body: { zone } })
    await cluster.admin('PUT /workflows/child', { steps })
    expect((await run({ steps: { each: { workflow: 'child', forEach: [1, 2] } } })).warning).toMatch(
      /^step "each\/read" /,
    )
    const { id, status, warning } = await run({ steps })
    expect(status).toBe('succeeded')
    expect(warning).toMatch(/^step "read" got .* from url of server s,.*api\.public.*into a credential$/)

    await cluster.admin(`DELETE /runs/${id}`)
    await run({ steps: { idle: { value: 1 } } })
    expect(await recordWarning(cluster)).toBe(`in run ${id}, ${warning}`)
    await update(cluster, { api: { public: [zone] } })
    expect(await recordWarning(cluster)).toBeUndefined()
    expect((await run({ steps })).warning).toBeUndefined()
  })
})

it('warns in a run that writes back the masked value of a credential', () =>
  withApi({}, async ({ cluster, api, run }) => {
    await cluster.admin('PUT /credentials/zone', { value: zone })
    expect(await update(cluster, { url: fromCredential, headers: { Authorization: 'Bearer a-long-token' } })).toEqual(
      [],
    )
    api.serve = () => ({ body: { zone } })
    const { status, warning } = await run(copy)
    expect(status).toBe('succeeded')
    expect(warning).toMatch(/^step "read" got .* from url of server s, and step "write" passed .*always masked/)
    expect(await recordWarning(cluster)).toContain(warning)
  }))

it('warns of the masked value of a credential only if the run or a child writes it', () =>
  withApi({}, async ({ cluster, api, run }) => {
    await cluster.admin('PUT /credentials/zone', { value: zone })
    await update(cluster, { url: fromCredential })
    api.serve = () => ({ body: { zone, name: 'www' } })
    const post = (body: string) => ({ tool: 's__post', arguments: { body: `\${{ ${body} }}` } })
    const warningOf = async (steps: object) => {
      const { status, warning } = await run({ steps })
      expect(status).toBe('succeeded')
      return warning
    }
    expect(await warningOf({ read })).toBeUndefined()
    expect(await warningOf({ read, write: post('steps.read.output.body.name') })).toBeUndefined()
    expect(await recordWarning(cluster)).toBeUndefined()

    expect(await warningOf({ read, write: post('urlEncode(steps.read.output.body.zone)') })).toContain('"write"')
    const remember = { zone: '${{ steps.read.output.body.zone }}' }
    const remembering = await run({ steps: { read }, remember, concurrency: { max: 1 } })
    expect(remembering).toMatchObject({ status: 'succeeded', warning: expect.stringMatching(/^step "read" got/) })
    await cluster.admin('PUT /workflows/writer', { steps: { write: post('inputs') } })
    const save = { workflow: 'writer', inputs: '${{ steps.read.output.body }}' }
    expect(await warningOf({ read, save })).toMatch(/^step "read" .* step "save\/write" passed/)
    await cluster.admin('PUT /workflows/reader', { steps: { read }, outputs: '${{ steps.read.output.body }}' })
    expect(await warningOf({ load: { workflow: 'reader' }, write: post('steps.load.output') })).toMatch(
      /^step "load\/read" .* step "write" passed/,
    )
  }))

it('warns if the masked value of a credential is remembered through a child, or comes from run_workflow', () =>
  withApi({ config: { mcp: { builtinTools: 'all' } } }, async ({ cluster, api, run }) => {
    await cluster.admin('PUT /credentials/zone', { value: zone })
    await update(cluster, { url: fromCredential })
    api.serve = () => ({ body: { zone } })
    const remembering = (value: string) => ({ remember: { zone: `\${{ ${value} }}` }, concurrency: { max: 1 } })
    await cluster.admin('PUT /workflows/reader', { steps: { read }, outputs: '${{ steps.read.output.body }}' })
    await cluster.admin('PUT /workflows/keeper', { steps: { one: { value: 1 } }, ...remembering('inputs.zone') })

    const ofChild = await run({ steps: { load: { workflow: 'reader' } }, ...remembering('steps.load.output.zone') })
    expect(ofChild.warning).toMatch(/^step "load\/read" got/)
    expect(await recordWarning(cluster)).toContain(ofChild.warning)
    const keep = { workflow: 'keeper', inputs: '${{ steps.read.output.body }}' }
    expect((await run({ steps: { read, keep } })).warning).toMatch(/^step "read" got/)

    const load = { tool: 'quorate__run_workflow', arguments: { name: 'reader', wait: true } }
    const write = { tool: 's__post', arguments: { body: '${{ steps.load.output.outputs }}' } }
    const reading = await run({ steps: { load } })
    expect([reading.status, reading.warning]).toEqual(['succeeded', undefined])
    expect((await run({ steps: { load, write } })).warning).toMatch(/^step "load" .* built-in tool, and step "write"/)
  }))

it("refuses a credential's value in api.public, whichever is set first", () =>
  withApi({}, async ({ cluster }) => {
    const refusal = async (route: string, body: object) =>
      (await cluster.send(adminKey, route, body)).body.error?.message
    const alwaysMasked = /api\.public\[0\] is the value of credential "zone", and a credential is always masked/
    const listed = { url: fromCredential, api: { public: [zone] } }
    await cluster.admin('PUT /credentials/zone', { value: zone })
    expect(await refusal('POST /servers', { name: 't', ...listed })).toMatch(alwaysMasked)
    expect(await refusal('PATCH /servers/s', listed)).toMatch(alwaysMasked)

    await cluster.admin('PUT /credentials/zone', { value: 'another-value' })
    await update(cluster, listed)
    expect(await refusal('PUT /credentials/zone', { value: zone })).toMatch(alwaysMasked)
  }))
