/** A run never writes `[redacted]` in place of data. */
import { expect, it } from 'vitest'
import { addApi, withApi } from './with-api.ts'
import { nextCommands } from '../../../src/cli/printers/run-hints.ts'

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
    const inputs = { properties: { zone: {} } }
    await cluster.admin('PUT /workflows/outer', {
      inputs,
      steps: { w: { workflow: 'writer', arguments: { zone: '${{ inputs.zone }}' } } },
    })
    const definitions = [
      copy,
      { steps: { read, write: post('"zone " + steps.read.output.body.zone') } },
      { steps: { read, write: { workflow: 'writer', arguments: { zone: masked } } } },
      { steps: { read: { workflow: 'reader' }, write: post('steps.read.output') } },
      { steps: { read, write: { workflow: 'outer', arguments: { zone: masked } } } },
    ]
    for (const definition of definitions) {
      const failed = await run(definition)
      expect(failed).toMatchObject({
        status: expect.stringMatching(/^(?:failed|compensated)$/),
        error: { message: expect.stringMatching(/of server s;.*api\.public.*into a credential/) },
      })
      expect(await nextCommands(null, failed)).toEqual([])
    }
    expect(writesOf(api)).toEqual([])

    await cluster.admin('PATCH /servers/s', { api: { public: [zone] } })
    await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
    expect((await run(copy)).status).toBe('succeeded')
    expect(writesOf(api)).toEqual([record])
  }))

it.each(['[REDACTED]', '[Redacted]', '[ redacted ]', '%5Bredacted%5D'])('writes a title with %s', (text) =>
  withApi({ entry }, async ({ api, run }) => {
    api.serve = () => ({ body: { zone, title: `Leak of ${text}` } })
    const write = { ...post('steps.read.output.body.title'), once: 'steps.read.output.body.title' }
    for (const _ of [1, 2]) expect((await run({ steps: { read, write } })).status).toBe('succeeded')
    expect(writesOf(api)).toEqual([`Leak of ${text}`])
  }),
)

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

it("passes on a declared secret's placeholder, and one that the API itself wrote", () =>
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
    const { error, warning } = await run(copy)
    expect([error.message, warning]).toEqual([
      expect.stringContaining('api.public'),
      expect.stringContaining('from url'),
    ])
    expect(writesOf(api)).toEqual([])
  })
})

it('runs a child that gets the placeholder and does not write it', () =>
  withApi({ entry }, async ({ cluster, api, run }) => {
    api.serve = () => ({ body: record })
    await cluster.admin('PUT /workflows/child', {
      inputs: { properties: { record: {} } },
      steps: { w: post('inputs.record.env') },
    })
    const child = { workflow: 'child', arguments: { record: '${{ steps.read.output.body }}' } }
    expect((await run({ steps: { read, child } })).status).toBe('succeeded')
    expect(writesOf(api)).toEqual(['production'])
  }))

const poll = (forEach = 'steps.read.output.body') => ({
  ...post('item.id'),
  forEach,
  once: '[item.zone, item.env, item.id]',
})

it('writes each item once while the parts of its key are unmasked one by one', () =>
  withApi({ entry }, async ({ cluster, api, run }) => {
    async function list(ids, env) {
      api.serve = () => ({ body: ids.map((id) => ({ zone, env, id })) })
      expect((await run({ steps: { read, write: poll() } })).status).toBe('succeeded')
    }
    // This is what a run of 0.8.0 saw.
    await list([1], '[redacted]')
    await list([1, 2], 'production')
    await cluster.admin('PATCH /servers/s', { api: { public: [zone] } })
    await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
    await list([1, 2, 3], 'production')
    await list([1, 2, 3], 'production')
    expect(writesOf(api)).toEqual([1, 2, 3])
    await list([1], 'development')
    expect(writesOf(api)).toEqual([1, 2, 3, 1])
  }))

it('refuses a masked key only if the items of two servers could share it', () =>
  withApi({ entry }, async ({ cluster, api, run }) => {
    const other = zone.replace('023', '999')
    await addApi(cluster, { name: 't', url: `http://api.test/zones/${other}` })
    await cluster.serverWhen('t', ({ isServing }) => isServing)
    api.serve = (request) => ({
      body: [1, 2].map((id) => ({ ...record, id, zone: request.path.includes(other) ? other : zone })),
    })
    const both = { read, more: { tool: 't__get' }, write: poll('steps.read.output.body + steps.more.output.body') }
    expect((await run({ steps: both })).error?.message).toMatch(/deduplication key.*api\.public/)
    await run({ steps: { read, write: { ...poll(), tool: 't__post', concurrencyMax: 1 } } })
    expect(writesOf(api)).toEqual([1, 2])
  }))

/** The servers `s` and `t` list items with the same ids, each in its own zone. */
function withTwoZones(scenario) {
  return withApi({ entry }, async (world) => {
    const { cluster, api } = world
    const zones = { s: zone, t: zone.replace('023', '999') }
    await addApi(cluster, { name: 't', url: `http://api.test/zones/${zones.t}` })
    await cluster.serverWhen('t', ({ isServing }) => isServing)
    api.serve = ({ path }) => ({ body: [1, 2].map((id) => ({ env: 'e', id, zone: path.split('/')[2] })) })
    async function unmask() {
      for (const [name, id] of Object.entries(zones)) {
        await cluster.admin(`PATCH /servers/${name}`, { api: { public: [id] } })
        await cluster.serverWhen(name, ({ rollout }) => rollout.status === 'complete')
      }
    }
    await scenario({ ...world, unmask })
  })
}

it.each([
  ['its own step', poll()],
  ['a child', { workflow: 'each', arguments: { items: '${{ steps.read.output.body }}' } }],
])("does not take one server's masked key for another's in %s", (_, write) =>
  withTwoZones(async ({ cluster, api, run, unmask }) => {
    const each = { inputs: { properties: { items: {} } }, steps: { write: poll('inputs.items') } }
    await cluster.admin('PUT /workflows/each', each)
    const from = (server) => run({ steps: { read: { tool: `${server}__get` }, write } })
    for (const server of ['s', 's']) expect((await from(server)).status).toBe('succeeded')
    expect((await from('t')).error?.message).toMatch(/deduplication key.*api\.public/)
    await unmask()
    await from('s')
    expect(writesOf(api)).toEqual([1, 2])
    for (const server of ['t', 't', 's']) await from(server)
    expect(writesOf(api)).toEqual([1, 2, 1, 2])
  }),
)

it("writes a second server's items although the first has left masked keys", () =>
  withTwoZones(async ({ api, run, unmask }) => {
    await run({ steps: { read, write: poll() } })
    await unmask()
    const write = poll('steps.more.output.body + steps.read.output.body')
    await run({ steps: { read, more: { tool: 't__get' }, write } })
    expect(writesOf(api)).toEqual([1, 2, 1, 2])
  }))

it('lets two servers each have a loop with masked keys', () =>
  withTwoZones(async ({ api, run, unmask }) => {
    const { forEach, ...write } = poll('steps.list.output')
    const list = { value: '${{ steps.more.output.body }}' }
    const steps = { read, more: { tool: 't__get' }, list, first: poll(), second: { forEach, steps: { write } } }
    for (const _ of [1, 2]) expect((await run({ steps })).status).toBe('succeeded')
    await unmask()
    expect((await run({ steps })).status).toBe('succeeded')
    expect(writesOf(api)).toHaveLength(4)
  }))

it("follows a child's outputs to the servers that they come from", () =>
  withTwoZones(async ({ cluster, api, run, unmask }) => {
    async function listing(items) {
      await cluster.admin('PUT /workflows/list', { steps: { read, more: { tool: 't__get' } }, outputs: { items } })
      return run({ steps: { read: { workflow: 'list' }, write: poll('steps.read.output.items') } })
    }
    const both = '${{ steps.read.output.body + steps.more.output.body }}'
    expect((await listing(both)).error?.message).toMatch(/deduplication key/)
    expect((await listing('${{ steps.read.output.body }}')).status).toBe('succeeded')
    await unmask()
    await listing('${{ steps.read.output.body }}')
    expect(writesOf(api)).toEqual([1, 2])
  }))

it('remembers a masked value for a comparison, but neither writes it nor sends it back', () =>
  withApi({ entry }, async ({ api, run }) => {
    api.serve = () => ({ body: record })
    const remembering = (last, steps) => run({ steps, remember: { last }, concurrency: { max: 1 } })
    const notify = { ...post('1'), when: 'toJson(steps.read.output.body) != memory.last' }
    for (const _ of [1, 2])
      expect((await remembering('${{ toJson(steps.read.output.body) }}', { read, notify })).status).toBe('succeeded')
    expect((await remembering('${{ memory.last }}', { idle: { value: 1 } })).status).toBe('succeeded')
    for (const use of [post('memory.last'), { ...read, arguments: { query: { after: '${{ memory.last }}' } } }])
      expect((await remembering('${{ memory.last }}', { use })).error?.message).toMatch(/api\.public.*"remember"/)
    expect(writesOf(api)).toEqual([1])
  }))
