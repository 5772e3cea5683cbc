import * as fc from 'fast-check'
import { afterAll, describe, expect, it, vi } from 'vitest'
import { llmSection, querySection } from '../../../../src/config/sections/query.ts'
import { checkModel } from '../../../../src/features/clients/query/check.ts'
import { Conversation } from '../../../../src/features/clients/query/conversation.ts'
import { portableSchema } from '../../../../src/features/clients/query/core/portable-schema.ts'
import { endpointModel } from '../../../../src/features/clients/query/endpoint-model.ts'
import { selectTools } from '../../../../src/features/clients/query/toolbox.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { calls, says, startModelEndpoint } from './model-endpoint.ts'
import { providers } from './providers.ts'
import { scaled } from '../../../scale.ts'
import { seedOr } from '../../../seeds.ts'

const names = Object.keys(providers)
const endpoints = Object.fromEntries(
  await Promise.all(names.map(async (name) => [name, await startModelEndpoint(providers[name])])),
)
afterAll(() => Object.values(endpoints).forEach((endpoint) => endpoint.close()))

const awkward = {
  $schema: 'http://json-schema.org/draft-07/schema#',
  $defs: { node: { type: 'object', properties: { next: { $ref: '#/$defs/node' }, tag: { const: 'x' } } } },
  properties: {
    list: { type: 'array' },
    pair: { type: 'array', items: [{ type: 'string' }] },
    level: { type: ['integer', 'null'], enum: [1, 2], exclusiveMinimum: 0 },
    $filter: { type: 'string' },
    any: true,
    tree: { $ref: '#/$defs/node' },
  },
  anyOf: [{ properties: { id: { type: 'integer' } }, required: ['id'] }, { required: ['list'] }],
  additionalProperties: { type: 'integer' },
}
const signal = new AbortController().signal
const repeatsResult = ({ messages }) => says(messages.at(-1).content)

function portsOf(endpoint, { llm = {}, query = {} } = {}) {
  const model = endpointModel(llmSection.parse({ baseUrl: endpoint.baseUrl, model: 'm', ...llm }), realClock)
  return { model, limits: querySection.parse(query), clock: realClock, log: silentLog }
}

function converse(endpoint, { prompt = 'question', adapt = portableSchema, ...settings } = {}) {
  const ports = portsOf(endpoint, settings)
  const text = JSON.stringify({ inputSchema: awkward, annotations: { readOnlyHint: true } })
  const entries = ['s__find', '1password__get', `s__${'long'.repeat(20)}`].map((name) => ({ name, text }))
  const { tools } = selectTools(entries, ports.limits, () => undefined, adapt)
  const callTool = () => Promise.resolve('{"content":[{"type":"text","text":"found"}]}')
  return new Conversation({ ...ports, tools, callTool, progress: vi.fn<() => void>() }).run(prompt, signal)
}

const check = (endpoint, settings) => checkModel(portsOf(endpoint, settings), { signal, progress: vi.fn<() => void>() })

describe.each(names)('%s', (name) => {
  const endpoint = endpoints[name]

  it('answers after malformed, invalid and valid calls of a tool with an awkward schema', async () => {
    const find = (...all) => calls(all.map((text) => ['s__find', text]))
    endpoint.script(find('{"id":', '{"level":1}'), find('{"id":1}'), repeatsResult)
    expect(await converse(endpoint)).toMatchObject({
      answer: 'found',
      calls: [{ status: 'rejected' }, { status: 'rejected' }, { status: 'succeeded' }],
      warnings: [],
    })
  })

  it("refuses the server's own schema, and the error has its reason", async () => {
    endpoint.script(says('unreachable'))
    await expect(converse(endpoint, { adapt: (schema) => schema })).rejects.toThrow(
      /HTTP 400: (Invalid schema|Unknown name|json: cannot)/,
    )
  })

  it('passes the check', async () => {
    endpoint.script(calls([['get_tracking_code', '{"order":4711}']]), repeatsResult)
    const { ok, checks } = await check(endpoint, { query: { contextCharsMax: 24_000 } })
    expect(checks.map((each) => each.name)).toEqual(['request', 'context', 'tool-call', 'tool-result'])
    expect(ok).toBe(true)
  })
})

it('adapts any schema so that every provider accepts it', async () => {
  const { schema } = fc.letrec((tie) => ({
    schema: fc.oneof(
      { maxDepth: 4 },
      fc.constantFrom(true, false, null, [], { $ref: '#' }, { $ref: '#/properties/a' }, { $ref: '#/missing' }),
      fc.record(
        {
          type: fc.constantFrom('object', 'array', 'string', 'any', ['array', 'null'], ['object', 'array'], []),
          properties: fc.dictionary(fc.constantFrom('a', 'b', '__proto__'), tie('schema')),
          required: fc.constantFrom(['a'], ['a', 'c'], true, {}),
          items: tie('schema'),
          enum: fc.constantFrom(['x'], [1], ['', 'x']),
          ...Object.fromEntries(
            ['anyOf', 'oneOf', 'allOf'].map((key) => [key, fc.array(tie('schema'), { maxLength: 2 })]),
          ),
        },
        { requiredKeys: [] },
      ),
    ),
  }))
  const property = fc.property(schema, schema, (a, b) => {
    const parameters = JSON.parse(JSON.stringify(portableSchema(Object.assign({ properties: { a } }, b))))
    const body = { messages: [], tools: [{ function: { name: 'f', parameters } }] }
    expect(names.map((name) => providers[name].problemOf(body)).filter(Boolean)).toEqual([])
  })
  await fc.assert(property, { seed: seedOr(39), numRuns: scaled(75) })
})

it('keeps what the model needs to know in the adapted schema', () => {
  expect(portableSchema(awkward)).toMatchObject({
    description: expect.stringContaining('Give one of these sets: (id), (list).'),
    properties: {
      id: { type: 'integer' },
      level: { type: 'integer', description: '{"exclusiveMinimum":0,"nullable":true,"enum":[1,2]}' },
      tree: { properties: { next: { type: 'object' }, tag: { enum: ['x'] } } },
    },
  })
})

it('bounds references that multiply', () => {
  const level = (at) => ({
    properties: Object.fromEntries(['a', 'b', 'c', 'd'].map((key) => [key, { $ref: `#/$defs/${at + 1}` }])),
  })
  const $defs = Object.fromEntries(Array.from({ length: 40 }, (_, at) => [at, level(at)]))
  expect(JSON.stringify(portableSchema({ $defs, ...level(0) })).length).toBeLessThan(200_000)
})

it("counts a provider's reasoning against the context, and runs no call beyond it", async () => {
  const reply = calls([['s__find', '{"id":1}']])
  reply.body.choices[0].message.reasoning = 'x'.repeat(30_000)
  endpoints.openai.script(reply)
  await expect(converse(endpoints.openai, { query: { contextCharsMax: 20_000 } })).rejects.toMatchObject({
    message: expect.stringContaining('query.contextCharsMax'),
    details: { calls: [] },
  })
})

it('names the setting that a reasoning model needs for tools', async () => {
  const { openai } = endpoints
  await expect(converse(openai, { llm: { model: 'gpt-5.6' } })).rejects.toThrow('set llm.api to responses')
  openai.script(says('hello'))
  const llm = { model: 'gpt-5.6', parameters: { reasoning_effort: 'none' } }
  expect((await converse(openai, { llm })).answer).toBe('hello')
})

it.each([
  ['ollama', 40_000, 1],
  ['ollama', 24_000, 1],
  ['ollama', 12_000, 0],
  ['openai', 40_000, 0],
])('warns when %s cuts a prompt of %i characters', async (name, chars, count) => {
  endpoints[name].script(says('hello'))
  const { warnings } = await converse(endpoints[name], { prompt: 'some words '.repeat(chars / 11) })
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining('OLLAMA_CONTEXT_LENGTH')))
})

it('gets an answer from a model that calls tools whenever it has any', async () => {
  const { ollama } = endpoints
  const resultLineOf = ({ messages }) => /^Result.*/m.exec(messages.at(-1).content)[0]
  const stubborn = (body) => (body.tools ? calls([['s__find', '{"id":1}']]) : says(resultLineOf(body)))
  ollama.script(stubborn, stubborn, stubborn)
  expect(await converse(ollama, { query: { roundsMax: 2 } })).toMatchObject({
    answer: expect.stringContaining('"found"'),
    calls: [{ round: 1 }],
  })
  expect(ollama.requests[1].body.messages[0].content).toContain('Answer now')
})

it.each([
  ['openai', [], 'request', 'the script has ended'],
  ['ollama', [calls([['get_tracking_code', '{"order":1}']]), repeatsResult], 'context', 'OLLAMA_CONTEXT_LENGTH'],
  ['openai', [calls([['get_tracking_code', '{}']]), says('Sorry.')], 'tool-call', 'no valid call (invalid arguments'],
  ['openai', [calls([['track', '{"order":1}']]), says('Sorry.')], 'tool-call', 'no valid call (tool "track" is not'],
  ['openai', [says('I cannot know.')], 'tool-call', 'supports tools'],
  ['openai', [says(`${'Well. '.repeat(50)}{"name":"get_tracking_code"}`)], 'tool-call', 'as text'],
  ['openai', [calls([['get_tracking_code', '{"order":1}']]), says('ABC')], 'tool-result', 'lacks'],
  ['gemini', [calls([['get_tracking_code', '{"order":1}']])], 'tool-result', 'the script has ended'],
])('the check says what is wrong: %s %#', async (provider, script, name, detail) => {
  endpoints[provider].script(...script)
  const { ok, checks } = await check(endpoints[provider])
  expect(checks.filter((each) => !each.ok)).toEqual([{ name, ok: false, detail: expect.stringContaining(detail) }])
  expect(ok).toBe(false)
})
