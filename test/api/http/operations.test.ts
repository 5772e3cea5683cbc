import { once } from 'node:events'
import { Ajv2020 } from 'ajv/dist/2020.js'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { ApiClient } from '../../../src/api/client/client.ts'
import { openApiDocument } from '../../../src/api/http/openapi.ts'
import { kvGet, kvPut } from '../../../src/features/kv/operations.ts'
import { ClusterEvents } from '../../../src/features/observability/events/cluster-events.ts'
import { clusterEvents } from '../../../src/features/observability/status/operations.ts'
import { rolePermissions } from '../../../src/operations/operation.ts'
import { RawJson } from '../../../src/operations/raw-json.ts'
import { operationContext } from '../../../src/operations/registry.ts'
import { EventStream, eventStream } from '../../../src/operations/streams.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { waitFor } from '../../wait.ts'
import { kvInMemory, startAdmin } from './scripted.ts'

async function start(scripted = {}, options = {}) {
  const node = await startAdmin(scripted, options)
  const client = new ApiClient({ urls: `http://127.0.0.1:${node.port}` })
  onTestFinished(() => Promise.all([client.close(), node.stop()]))
  return { ...node, client }
}

const thingPut = {
  name: 'thing.put',
  summary: 'Store a thing',
  method: 'PUT',
  path: '/v1/things/{name}',
  input: z.strictObject({
    name: z.string(),
    wait: z.boolean().default(false),
    ports: z.array(z.int()).optional(),
    label: z.string().optional(),
    spec: z.strictObject({ replicas: z.int().min(1), extra: z.json().optional() }),
  }),
  output: z.unknown(),
  permission: 'operate',
  mutates: true,
  query: ['wait', 'ports', 'label'],
  status: 202,
  statusOf: (_, { wait }) => (wait ? 200 : 202),
}
const thingLogs = {
  ...thingPut,
  method: 'GET',
  input: z.object({ name: z.string() }),
  output: eventStream,
  mutates: false,
}

describe('an operation over HTTP', () => {
  it('receives the input and context that the client sent', async () => {
    const { operations, client } = await start()
    operations.register({ ...thingPut, idempotencyKey: true }, (input, context) => ({ input, ...context }))
    const input = { name: 'a/b ü?%41', wait: true, ports: [80, 443], label: '007', spec: { replicas: 2 } }
    const options = { idempotencyKey: 'k1', timeoutMs: 1234 }
    const shown = await client.call(thingPut, input, options)
    expect(shown).toEqual({ input, ...options, via: 'http', request: { principal: null }, signal: {} })
  })

  it('can be registered after the first request, and chooses its status', async () => {
    const { operations, send } = await start()
    const put = async (query) =>
      (await send({ method: 'PUT', path: `/v1/things/a${query}`, body: '{"spec":{"replicas":1}}' })).status
    expect(await put('')).toBe(404)
    operations.register(thingPut, () => ({}))
    expect([await put(''), await put('?wait=true')]).toEqual([202, 200])
    expect(() => operations.register({ ...thingPut, name: 'other' }, () => ({}))).toThrow('same name or route')
  })

  it.each([
    ['missing field "spec"', '', '{}'],
    ['invalid "spec.replicas"', '', '{"spec":{"replicas":0}}'],
    ['unknown field "spec.replica"', '', '{"spec":{"replica":1}}'],
    ['invalid "wait"', '?wait=yes', '{}'],
    ['unknown query parameter "spec"', '?spec=1', '{}'],
    ['"name" belongs in the path', '', '{"name":"b"}'],
    [
      'nested deeper than the limit of 128 levels',
      '',
      `{"spec":{"replicas":1,"extra":${'['.repeat(50_000)}${']'.repeat(50_000)}}}`,
    ],
  ])('answers 400: %s', async (message, query, body) => {
    const { operations, send } = await start()
    operations.register(thingPut, () => ({}))
    const { status, json } = await send({ method: 'PUT', path: `/v1/things/a${query}`, body })
    expect([status, json.error.message]).toEqual([400, expect.stringContaining(message)])
  })

  it('carries text and raw JSON unchanged', async () => {
    const { operations, client } = await start({ kv: kvInMemory() })
    const apply = {
      ...thingPut,
      input: z.object({ name: z.string(), source: z.string() }),
      body: { field: 'source', format: 'text' },
      contentType: 'text/yaml',
    }
    operations.register(apply, ({ source }) => source)
    expect(await client.call(apply, { name: 'a', source: 'a: 1 # ü\r\n' })).toBe('a: 1 # ü\r\n')
    await client.call(kvPut, { key: '..', value: new RawJson('[1.0, 12345678901234567890]'), ifRevision: 0 })
    expect((await client.callWithText(kvGet, { key: '..' })).text).toContain('[1.0, 12345678901234567890]')
  })

  it('stops a generator when the client leaves, and delivers its error otherwise', async () => {
    const { operations, client } = await start()
    let stopped = 0
    operations.register(thingLogs, ({ name }) =>
      EventStream.from(async function* (closed) {
        try {
          yield { event: 'line', id: 1, data: 'a\nb' }
          if (name === 'fails') throw new OperatingError('conflict', 'removed')
          await once(closed, 'abort')
        } finally {
          stopped += 1
        }
      }),
    )
    const lines = client.stream(thingLogs, { name: 'waits' })
    expect((await lines.next()).value).toEqual({ event: 'line', id: '1', data: '"a\\nb"' })
    await lines.return()
    await waitFor('the generator to stop', () => stopped === 1)
    const failing = client.stream(thingLogs, { name: 'fails' })
    await failing.next()
    await expect(failing.next()).rejects.toMatchObject({ code: 'conflict' })
  })

  it('streams a burst of events that a feature publishes', async () => {
    const events = new ClusterEvents(() => 7)
    const { client } = await start({ events: () => events.open(), status: () => ({ node: 'n1' }) })
    const stream = client.stream(clusterEvents, {})
    await stream.next()
    for (let n = 0; n < 2000; n += 1) events.publish('thing-added', { n })
    for (let n = 0; n < 2000; n += 1)
      expect((await stream.next()).value).toMatchObject({ event: 'thing-added', data: `{"time":7,"n":${n}}` })
  })
})

describe('an interceptor', () => {
  it('can deny every operation, on the fast path and in process too, even with invalid input', async () => {
    const request = { principal: { id: 'key:ci', roles: [] } }
    const { operations, send } = await start({}, { contextOf: () => request })
    const deny = ({ operation, context }) => {
      throw new OperatingError('denied', `${context.request.principal.id} ${operation.name}`)
    }
    operations.handleAfter([() => deny])
    expect(operations.list()).toContain(kvPut)
    for (const operation of operations.list()) {
      const { name, method, selectedBy } = operation
      const path = operation.path.replaceAll(/\{\w+\}/g, 'x') + (selectedBy ? `?${selectedBy}=x` : '')
      const error = { code: 'denied', message: `key:ci ${name}` }
      expect(await send({ method, path, body: method.startsWith('P') ? '{}' : undefined })).toMatchObject({
        status: 403,
        json: { error },
      })
      await expect(
        operations.invoke(operation, {}, operationContext({ request, via: 'library' })),
      ).rejects.toMatchObject(error)
    }
  })

  it('wraps the later stages, and sees validated input', async () => {
    const { operations, send } = await start({ kv: kvInMemory() })
    const seen = []
    const noting = (name) => (next) => (invocation) =>
      next(invocation).finally(() => seen.push([name, invocation.input.consistency]))
    operations.handleAfter([noting('outer'), noting('inner')])
    await send({ path: '/v1/kv/a' })
    expect(seen).toEqual([
      ['inner', 'linearizable'],
      ['outer', 'linearizable'],
    ])
  })
})

it('applies the key-value limits to callers in this process', async () => {
  const { operations } = await start({ kv: kvInMemory() })
  const put = (key, value) =>
    operations.invoke(kvPut, { key, value }, operationContext({ request: { principal: null }, via: 'library' }))
  expect(await put('a', null)).toEqual({ key: 'a', revision: 1 })
  await expect(put('a', 'x'.repeat(2 ** 20))).rejects.toMatchObject({ code: 'too-large' })
  await expect(put('\ud800', 1)).rejects.toMatchObject({ details: { fields: ['key'] } })
  await expect(put('a')).rejects.toMatchObject({ details: { fields: ['value'] } })
})

it('describes parameters and a recursive body in OpenAPI', () => {
  const { paths, components } = openApiDocument([thingPut], '1')
  const { parameters, requestBody } = paths['/v1/things/{name}'].put
  expect(parameters.map((each) => `${each.in} ${each.name} ${each.required}`)).toEqual([
    'path name true',
    'query wait false',
    'query ports false',
    'query label false',
  ])
  const accepts = new Ajv2020({ strict: false }).compile({
    ...requestBody.content['application/json'].schema,
    components,
  })
  expect([accepts({ spec: { replicas: 1, extra: [{ a: [] }] } }), accepts({ spec: {} })]).toEqual([true, false])
})

it('lets viewers change nothing, and keeps join tokens and backups for admins', async () => {
  const { operations } = await start()
  const grantedTo = (role) => operations.list().filter(({ permission }) => rolePermissions[role].includes(permission))
  expect(grantedTo('viewer').filter(({ mutates }) => mutates)).toEqual([])
  expect(grantedTo('operator').filter(({ name }) => /^(?:token|snapshot)/.test(name))).toEqual([])
  expect(grantedTo('admin')).toEqual(operations.list())
})
