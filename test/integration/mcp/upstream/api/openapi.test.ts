/** From an OpenAPI document to tools and their requests. */
import { Ajv2020 } from 'ajv/dist/2020.js'
import { afterAll, beforeEach, expect, it, onTestFinished } from 'vitest'
import { skippedOperations } from '../../../../../src/features/servers/apis/review.ts'
import { parseServerEntry } from '../../../../../src/config/server-entry.ts'
import { compile, linkTo, reply, startApi, tableOf } from './api-under-test.ts'

const api = await startApi()
afterAll(api.stop)
beforeEach(() => api.answer())

function open(document, entry = {}) {
  const link = linkTo({ url: api.url, ...entry }, { document })
  onTestFinished(link.close)
  return link
}

const single = (operation, path = '/a', method = 'get') => ({
  openapi: '3.0.3',
  paths: { [path]: { [method]: { operationId: 'op', ...operation } } },
})

it.each([
  ['query', undefined, undefined, ['a', 'b c'], '/a?p=a&p=b%20c'],
  ['query', 'form', false, ['a,b', 'c'], '/a?p=a%2Cb,c'],
  ['query', 'form', true, { r: 1, g: false }, '/a?r=1&g=false'],
  ['query', 'pipeDelimited', undefined, [1, 2], '/a?p=1%7C2'],
  ['query', 'pipeDelimited', undefined, { r: 1, g: 2 }, '/a?p=r%7C1%7Cg%7C2'],
  ['query', 'form', false, { r: 1, g: 2 }, '/a?p=r,1,g,2'],
  ['query', 'deepObject', true, { r: [1] }, '/a?p%5Br%5D%5B0%5D=1'],
  ['path', undefined, undefined, 'x/y', '/a/x%2Fy'],
  ['path', 'simple', true, { r: 1, g: 2 }, '/a/r=1,g=2'],
  ['path', 'label', true, [1, 2], '/a/.1.2'],
  ['path', 'matrix', false, [1, 2], '/a/;p=1,2'],
])('writes a %s parameter of style %s, explode %s', async (place, style, explode, p, url) => {
  const parameters = [{ name: 'p', in: place, style, explode, schema: { type: Array.isArray(p) ? 'array' : typeof p } }]
  await open(single({ parameters }, place === 'path' ? '/a/{p}' : '/a')).call('op', { p })
  expect(api.requests[0].url).toBe(url)
})

it('takes no list for a path parameter without a type, which a policy would not compare as text', async () => {
  expect((await open(single({}, '/users/{name}')).call('op', { name: ['admin'] })).text).toContain('of type string')
  expect(api.requests).toEqual([])
})

it('reads Swagger 2 as YAML, renames what collides, and hides credentials', async () => {
  const link = open(`
swagger: 2.0
securityDefinitions: { sudo: { type: apiKey, in: query, name: sudo } }
consumes: [application/x-www-form-urlencoded]
paths:
  /a/{id}:
    parameters: [{ name: id, in: path, type: integer }]
    put: { parameters: [&ids { name: id, in: query, type: array, items: { type: string } }] }
    post:
      operationId: things/create
      parameters:
        - *ids
        - { name: $top, in: query, type: array, collectionFormat: tsv }
        - { name: sudo, in: query, type: string }
        - { name: token, in: header, type: string, required: true }
        - { name: X-Trace, in: header, type: string }
        - { name: title, in: formData, type: string }`)
  expect((await link.list()).tools.map(({ name }) => name)).toEqual(['put_a_id', 'things_create'])
  const given = { id: 1, query_id: ['a', 'b'], top: [1, 2], 'X-Trace': 't', body: { title: 'x' } }
  await link.call('things_create', given)
  expect((await link.call('things_create', { id: 1, sudo: 'x' })).text).toContain('unknown argument "sudo"')
  expect((await link.call('things_create', { id: 1, top: { sudo: 'x' } })).text).toContain('must be of type array')
  expect((await link.call('things_create')).text).toContain('"id" is required')
  expect(api.requests).toMatchObject([
    { url: '/a/1?id=a,b&%24top=1%092', body: 'title=x', headers: { 'x-trace': 't' } },
  ])
})

it('gives a cyclic 3.0 schema its meaning in JSON Schema', async () => {
  const self = { $ref: '#/components/schemas/A%20node' }
  const properties = {
    id: { readOnly: true },
    nullable: { type: 'string', enum: ['a'], nullable: true, pattern: '(?i)a', required: true },
    size: { type: 'number', minimum: 0, exclusiveMinimum: true },
    child: self,
  }
  const link = open({
    ...single({ requestBody: { content: { '*/*': { schema: self } } } }, '/a', 'post'),
    components: { schemas: { 'A node': { type: 'object', required: ['id'], properties } } },
  })
  const accepts = new Ajv2020().compile((await link.list()).tools[0].inputSchema)
  expect([1, 0].map((size) => accepts({ body: { child: { child: { nullable: null, size } } } }))).toEqual([true, false])
})

it('names each operation that it cannot serve', () => {
  const item = {
    get: {},
    put: { parameters: [{ $ref: 'other.yaml#/a' }] },
    post: { requestBody: { content: { 'multipart/form-data': {} } } },
    patch: { parameters: [{ $ref: '#/loop' }] },
    delete: { servers: [{ url: '/other' }] },
    trace: {},
  }
  const { skipped } = tableOf({
    openapi: '3.1.0',
    servers: [{ url: '/' }],
    loop: { $ref: '#/loop' },
    paths: { '/a': item },
  })
  expect(skipped.map(({ name, reason }) => `${name} ${reason}`).join('\n')).toMatch(
    /put_a .*another file.*\npost_a multipart.*\npatch_a .*itself\ndelete_a .*another server.*\ntrace_a .*TRACE/,
  )
})

it.each([
  ['<html>private</html>', 'neither OpenAPI'],
  ['{"private": ', 'neither valid JSON nor YAML'],
  ['openapi: 3.1.0', 'no operation'],
  ['{openapi: 3.1.0, paths: {$ref: paths.yaml}}', 'bundle the document'],
  ['info:\n  title: "a\nprivate"', '(line 2): a quoted text'],
  ["info:\n  title: 'a\n  private'", 'not indented'],
  ['{openapi: 3.1.0, paths: {/a: {get: {parameters: [{in: query, schema: &a {items: *a}}]}}}}', 'too deeply'],
])('refuses %s', (text, problem) => {
  expect(compile(text).problem).toContain(problem)
  expect(compile(text).problem).not.toContain('private')
})

it('pages by declared parameters, or else by a link that is bound to the arguments', async () => {
  const link = open(single({ parameters: [{ name: 'page', in: 'query', schema: { type: 'integer' } }] }, '/r/{name}'))
  api.answer(...['/r/a?page=2', '/ids/7?after=x%3D'].map((to) => reply(200, [], { link: `<${to}>; rel=next` })))
  const second = (await link.call('op', { name: 'a' })).output.next
  expect(second).toEqual({ name: 'a', page: 2 })
  const third = (await link.call('op', second)).output.next
  expect((await link.call('op', third)).output.next).toBeNull()
  for (const change of [{ name: 'b' }, { nextPage: third.nextPage.replace('7', '8') }])
    expect((await link.call('op', { ...third, ...change })).text).toContain('does not belong')
  expect(api.requests.map(({ url }) => url)).toEqual(['/r/a', '/r/a?page=2', '/ids/7?after=x%3D'])
})

it.each([{ deny: ['secrets'] }, { allow: ['op'] }])(
  "follows a body's link to another path, unless %j hides the operation of that path",
  async (filter) => {
    const document = single({}, '/folders/{id}/messages')
    document.paths['/folders/{id}/secrets'] = { get: { operationId: 'secrets' } }
    const link = open(document, filter)
    async function nextOf(path) {
      api.answer(reply(200, { '@odata.nextLink': `${api.url}${path}?$skip=10` }))
      return (await link.call('op', { id: 'inbox' })).output.next
    }
    for (const path of ['/folders/inbox/secrets', "/folders('inbox')/Secrets", '/folders(%27a%27)/secret%73'])
      expect(await nextOf(path)).toEqual({ unfollowable: expect.stringContaining('operation secrets') })
    await link.call('op', await nextOf("/folders('inbox')/messages"))
    expect(decodeURIComponent(api.requests.at(-1).url)).toBe("/folders('inbox')/messages?$skip=10")
  },
)

const warningsOf = (document, entry = {}) =>
  skippedOperations(parseServerEntry('s', { url: api.url, ...entry }).server, tableOf(document))
const elsewhere = { $ref: 'other.yaml' }

it.each([
  [{ openapi: '3.0.0' }, elsewhere],
  [{ swagger: '2.0' }, elsewhere],
  [{ openapi: '3.0.0' }, { operationId: 'drop', parameters: elsewhere }],
  [{ openapi: '3.0.0' }, { operationId: 'drop', requestBody: { content: elsewhere } }],
])('makes no tool in %j of the operation %j', (version, operation) => {
  const document = { ...version, paths: { '/droplets': { get: {}, delete: operation } } }
  expect(tableOf(document).operations.map(({ method }) => method)).toEqual(['GET'])
  expect(warningsOf(document, { allow: ['drop*'] })).toEqual([expect.stringMatching(/drop.*bundle the document/)])
})

it('follows a reference to an operation within the document', async () => {
  const shared = { operationId: 'drop', parameters: [{ name: 'tag', in: 'query', required: true }] }
  const link = open({ openapi: '3.0.0', 'x-drop': shared, paths: { '/a': { delete: { $ref: '#/x-drop' } } } })
  expect((await link.call('drop')).text).toContain('"tag" is required')
})

it('names the operations and optional inputs that it leaves out', () => {
  const body = (properties) => ({ requestBody: { content: { 'application/json': { schema: { properties } } } } })
  const paths = {
    '/a': { get: body({}), put: { parameters: [{ name: 'c', in: 'cookie' }] }, additionalOperations: { COPY: {} } },
    '/b': { get: body({ query: {} }) },
  }
  const azure = { '/{blob}?comp=tags': { get: { operationId: 'Blob_GetTags' } } }
  expect(warningsOf({ openapi: '3.2.0', paths, 'x-ms-paths': azure }).join('\n')).toMatch(
    /^.*COPY.*\n.*Blob_GetTags.*x-ms-paths.*\n.*cookies.* for put_a\n.*body with a GET.* for get_b$/,
  )
})

it.each([
  ['delete', { required: true, schema: { type: 'array', minItems: 1 } }, [], 0],
  ['delete', { required: true, schema: { type: 'array' } }, [null], 0],
  ['delete', { required: true, style: 'deepObject' }, { tags: [] }, 0],
  ['delete', { required: true, in: 'header' }, [], 0],
  ['get', { explode: false, schema: { anyOf: [{ type: 'array', minItems: 1 }, { type: 'null' }] } }, [], 0],
  ['get', { schema: { type: 'array' } }, [], 1],
])('for a %s with the parameter %j as %j, sends %i requests', async (method, parameter, ids, requests) => {
  const link = open(single({ parameters: [{ name: 'ids', in: 'query', ...parameter }] }, '/items', method))
  expect((await link.call('op', { ids })).text).toContain(requests === 0 ? 'must not be empty' : '200')
  expect(api.requests).toHaveLength(requests)
})

const pet = { $ref: '#/components/schemas/Pet' }
it.each([
  [{ allOf: [{ description: 'd' }, pet] }, 'object', 'tool-error'],
  [{ allOf: [pet], nullable: true }, ['object', 'null'], 'tool-error'],
  [{ oneOf: [pet, { type: 'array' }] }, ['object', 'array'], 'tool-error'],
  [{ oneOf: [{ required: ['id'] }, { required: ['name'] }] }, 'object', 'tool-error'],
  [{ anyOf: [pet, { additionalProperties: true }, { enum: [null] }] }, ['object', 'null'], 'tool-error'],
  [{ oneOf: [pet, { items: pet }] }, ['object', 'array'], 'tool-error'],
  [{ oneOf: Array.from({ length: 300 }, () => pet) }, 'object', 'tool-error'],
  [{ $ref: '#/components/schemas/Animal' }, 'object', 'tool-error'],
  [{ anyOf: [pet, { type: 'string' }] }, ['object', 'string'], 'result'],
  [{ anyOf: [pet, {}] }, undefined, 'result'],
  [{ $ref: '#/components/schemas/Loop' }, undefined, 'result'],
])('gives the body %j the type %j, so that JSON text is a %s', async (schema, type, kind) => {
  const loop = { $ref: '#/components/schemas/Loop' }
  const [animal, cat] = ['Animal', 'Cat'].map((name) => ({ $ref: `#/components/schemas/${name}` }))
  const family = { Animal: { oneOf: [cat, pet] }, Cat: { allOf: [animal, { type: 'object' }] } }
  const link = open({
    ...single({ requestBody: { content: { 'application/json': { schema } } } }, '/a', 'post'),
    components: { schemas: { ...family, Pet: { properties: { name: {} } }, Loop: { oneOf: [loop, loop] } } },
  })
  expect((await link.list()).tools[0].inputSchema.properties.body.type).toEqual(type)
  expect((await link.call('op', { body: '{"name":"a"}' })).kind).toBe(kind)
})

it.each([
  [{}, ['x', 'y'], 'a=x,y'],
  [{}, [{ k: 1 }], 'a[0][k]=1'],
  [{ name: 'a[]' }, [1, 2], 'a[]=1&a[]=2'],
  [{ collectionFormat: 'multi' }, [1, 2], 'a=1&a=2'],
  [{ collectionFormat: 'tsv' }, [1, 2], 'a=1\t2'],
])('writes the list %j of a Swagger 2 form', async (given, value, sent) => {
  const parameter = { name: 'a', in: 'formData', type: 'array', items: { type: 'string' }, ...given }
  const { paths } = single({ parameters: [parameter], consumes: ['application/x-www-form-urlencoded'] }, '/a', 'post')
  await open({ swagger: '2.0', paths }).call('op', { body: { [parameter.name]: value } })
  expect(decodeURI(api.requests[0].body)).toBe(sent)
})

it('serves a Swagger 2 operation with its own scheme, and needs no form for a required credential', async () => {
  const token = { name: 'token', in: 'formData', type: 'string', required: true, description: 'Authentication token' }
  const operation = { parameters: [token], consumes: ['application/x-www-form-urlencoded'], schemes: ['https'] }
  await open({ swagger: '2.0', host: 'example.com', paths: single(operation, '/a', 'post').paths }).call('op')
  expect(api.requests).toHaveLength(1)
})

it('lists each value of an enum once', () => {
  const schema = { enum: ['s', 'm', 's', 1, '1', { a: 1 }, { a: 1 }] }
  const [{ parameters }] = tableOf(single({ parameters: [{ name: 'p', in: 'query', schema }] })).operations
  expect(parameters[0].schema.enum).toEqual(['s', 'm', 1, '1', { a: 1 }])
})

it.each([
  ['get_files_p', 'team%2Fapp', '/files/team%252Fapp'],
  ['get_files_p', 'team%2fapp', 'decode twice'],
  ['get_files_p', 'team%252Fapp', 'decode twice'],
  ['get_files_p', '..%2F..%2Fa', 'a segment'],
  ['get_files_p', 'a%2Fkeys', 'path of the operation get_files_p_keys'],
  ['get_files_p', '', '/files/'],
  ['delete_files_p', '', 'empty segment'],
  ['get_files_p_keys', '', 'empty segment'],
  ['get_users_p', '', 'path of the operation get_users'],
])('answers %s with the path value %j by %j', async (tool, p, expected) => {
  const get = {}
  const paths = {
    '/files/{p}': { get, delete: {} },
    '/files/{p}/keys': { get },
    '/users/{p}': { get },
    '/users': { get },
  }
  const { text } = await open({ openapi: '3.1.0', paths }).call(tool, { p })
  expect(api.requests[0]?.url ?? text).toContain(expected)
})
