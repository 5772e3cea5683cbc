import { expect, it } from 'vitest'
import { adminKey } from '../world/cluster.ts'
import { withApi } from './with-api.ts'

const form = 'application/x-www-form-urlencoded'
const list = { type: 'array', items: { type: 'string' } }
const posting = (operation) => ({ '/a': { post: { operationId: 'op', ...operation } }, '/b': { get: {} } })
const swagger = (parameter = {}) => ({
  swagger: '2.0',
  paths: posting({ consumes: [form], parameters: [{ name: 'a', in: 'formData', ...list, ...parameter }] }),
})
/** It has the table that release 0.8.0 made of `swagger()`. */
const repeating = {
  openapi: '3.0.0',
  paths: posting({ requestBody: { content: { [form]: { schema: { type: 'object', properties: { a: list } } } } } }),
}

it("keeps repeating a form's list when a document is read again, until the document states a format", () =>
  withApi({ document: repeating }, async ({ cluster, api, call, upload }) => {
    for (const document of [
      swagger(),
      swagger({ description: 'd' }),
      swagger({ collectionFormat: 'csv' }),
      swagger(),
    ]) {
      await cluster.admin('PATCH /servers/s', { api: await upload(document) })
      await cluster.time.sleep(30_000)
      await call('op', { body: { a: [1, 2] } })
    }
    expect(api.requests.map(({ text }) => text)).toEqual(['a=1&a=2', 'a=1&a=2', 'a=1,2', 'a=1,2'])
  }))

it('names the pinned tools that a document changes', () =>
  withApi({ document: swagger(), entry: { pinning: 'withhold' } }, async ({ cluster, upload }) => {
    const warningsOf = async (patch) => (await cluster.admin('PATCH /servers/s', patch)).warnings
    expect(await warningsOf({ timeoutMs: 5000, api: await upload(swagger()) })).toEqual([])
    expect(await warningsOf({ api: await upload(swagger({ description: 'd' })) })).toEqual([
      expect.stringContaining('pinned tools op, which are withheld'),
    ])
  }))

it('masks the listing of each account with its own secrets, and follows a change of allow', () => {
  const headers = { 'X-Api-Key': 'secret-of-the-team', Authorization: '${personal:token}' }
  const get = { summary: 'Try secret-of-the-team, or token-of-ann.' }
  const document = { openapi: '3.1.0', paths: { '/a': { get }, '/b': { get } } }
  return withApi({ document, entry: { headers, allow: ['get_a'] } }, async ({ cluster, api }) => {
    const keys = []
    for (const name of ['ann', 'bob']) {
      const { key } = await cluster.admin('POST /keys', { name, roles: ['client'] })
      await cluster.must(key, 'PUT /credentials/token?personal=true', { value: `token-of-${name}` })
      await cluster.must(key, 'POST /tools/s__get_a/call', {})
      keys.push(key)
    }
    expect(api.requests.map((request) => request.headers.authorization)).toEqual(['token-of-ann', 'token-of-bob'])
    await cluster.admin('PATCH /servers/s', { allow: ['get_b'] })
    await cluster.time.sleep(30_000)
    for (const [key, shown] of [
      [keys[0], '[redacted]'],
      [keys[1], 'token-of-ann'],
    ])
      expect((await cluster.must(key, 'GET /tools')).tools.filter(({ name }) => name.startsWith('s__'))).toMatchObject([
        { name: 's__get_b', definition: { description: `Try [redacted], or ${shown}.` } },
      ])
  })
})

const exploding = {
  openapi: '3.1.0',
  paths: posting({
    requestBody: {
      content: {
        [form]: {
          schema: { properties: { note: { type: 'string' }, extra: { type: 'object' }, tags: list } },
          encoding: { extra: { explode: true }, tags: { explode: true } },
        },
      },
    },
  }),
}
const policies = [{ name: 'p', tools: ['s__op'], when: 'arguments.?body.amount.orValue(0) > 100', deny: 'No' }]

it('checks the members of an exploded map as fields, also on a node without a replica', () => {
  const entry = { placement: { where: { node: 'n2' } } }
  return withApi({ nodes: 3, document: exploding, entry, config: { policies } }, async ({ cluster, api }) => {
    const [first, ...others] = cluster.machines
    const tested = { tool: 's__op', arguments: { body: { extra: { amount: 500 } } } }
    expect((await cluster.admin('POST /policies/test', tested, { machine: first })).reason).toBe('No')
    for (const machine of others) {
      const call = async (body) =>
        (await cluster.send(adminKey, 'POST /tools/s__op/call', { arguments: { body } }, { machine })).body
      await call({ extra: { amount: 5, note: 'a' } })
      for (const name of ['extra', 'tags']) expect((await call({ [name]: { amount: 500 } })).error.code).toBe('denied')
      expect((await call({ extra: { _method: 'DELETE' } })).result.isError).toBe(true)
    }
    expect(api.requests.map(({ text }) => text)).toEqual(['amount=5&note=a', 'amount=5&note=a'])
  })
})

it('evaluates calls with the new document after an update', () =>
  withApi({ document: repeating, config: { policies } }, async ({ cluster, api, call, upload }) => {
    const given = { body: { extra: { amount: 500 } } }
    await call('op', given)
    await cluster.admin('PATCH /servers/s', { api: await upload(exploding) })
    for (let count = 0; count < 30; count++) await call('op', given).then(() => cluster.time.sleep(200))
    expect(new Set(api.requests.map(({ text }) => text))).toEqual(new Set(['extra%5Bamount%5D=500']))
    expect((await call('op', given)).error.message).toMatch(/: No$/)
  }))
