/** A run never stores the marker in place of data. */
import { expect, it } from 'vitest'
import { withApi } from './with-api.ts'

const zone = '023e105f4ecef8ad9ca31a8372d0c353'
const entry = { url: `http://api.test/zones/${zone}`, headers: { 'X-Scope-OrgID': 'production' } }
const record = { zone, env: 'production' }
const read = { tool: 's__get' }
const post = (expression, path = '/copy') => ({ tool: 's__post', arguments: { path, body: `\${{ ${expression} }}` } })
const copy = { steps: { read, write: post('steps.read.output.body') } }
const writesOf = (api) => api.requests.filter(({ method }) => method === 'POST').map(({ json }) => json)

it('fails the step that would pass on a masked id, until api.public lists it', () =>
  withApi({ nodes: 3, entry }, async ({ cluster, api, run }) => {
    api.serve = () => ({ body: record })
    const masked = '${{ steps.read.output.body.zone }}'
    await cluster.admin('PUT /workflows/reader', { steps: { read }, outputs: { zone: masked } })
    await cluster.admin('PUT /workflows/writer', { inputs: { properties: { zone: {} } }, steps: { w: post('inputs') } })
    const definitions = [
      copy,
      { steps: { read, write: post('base64.encode(bytes(toJson(steps.read.output.body)))') } },
      { steps: { read, write: post('urlEncode(steps.read.output.body.zone)') } },
      { steps: { read, write: { workflow: 'writer', arguments: { zone: masked } } } },
      { steps: { read: { workflow: 'reader' }, write: post('steps.read.output') } },
      { steps: { read, write: { ...post('1'), once: masked } } },
      { steps: { read }, remember: { zone: masked }, concurrency: { max: 1 } },
    ]
    for (const definition of definitions)
      expect(await run(definition)).toMatchObject({
        status: 'failed',
        error: { message: expect.stringMatching(/of server s;.*api\.public/) },
      })
    expect(writesOf(api)).toEqual([])

    await cluster.admin('PATCH /servers/s', { api: { public: [zone] } })
    await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
    expect((await run(copy)).status).toBe('succeeded')
    expect(writesOf(api)).toEqual([record])
  }))

it('still writes undamaged values, reads, and cleans up', () =>
  withApi({ entry }, async ({ cluster, api, run }) => {
    api.serve = () => ({ body: record })
    const cleanup = post('steps.read.output.body.zone')
    const { id } = await run({
      steps: {
        read,
        first: { ...post('steps.read.output.body.env'), compensate: cleanup },
        again: { ...read, dependsOn: ['first'], arguments: { query: '${{ steps.read.output.body }}' } },
        write: post('steps.again.output.body'),
      },
      finally: { cleanup },
    })
    await cluster.time.sleep(5000)
    expect(await cluster.admin(`GET /runs/${id}`)).toMatchObject({ status: 'compensated', error: { step: 'write' } })
    expect(writesOf(api)).toEqual(['production', '[redacted]', '[redacted]'])
  }))

it("passes on a declared secret's marker, and one that the API itself wrote", () =>
  withApi({ entry: { ...entry, headers: { Authorization: 'Bearer a-long-token' } } }, async ({ api, run }) => {
    api.serve = () => ({ body: ['a-long-token', '[redacted]'] })
    expect((await run(copy)).status).toBe('succeeded')
    expect(writesOf(api)).toEqual([['[redacted]', '[redacted]']])
  }))

it('remembers the masking when a guard replaces the result', () => {
  const policies = [{ name: 'p', tools: ['s__get'], check: { tool: 'g__check', on: 'result' } }]
  const check = ({ result: { content, structuredContent } }) =>
    JSON.stringify({ decision: 'redact', result: { content, structuredContent } })
  const scripts = { g: () => ({ tools: { check } }) }
  return withApi({ entry, config: { policies }, scripts }, async ({ cluster, api, run }) => {
    await cluster.admin('POST /servers', { name: 'g', url: 'http://g/mcp' })
    await cluster.serverWhen('g', ({ isServing }) => isServing)
    api.serve = () => ({ body: record })
    expect((await run(copy)).error?.message).toContain('api.public')
    expect(writesOf(api)).toEqual([])
  })
})
