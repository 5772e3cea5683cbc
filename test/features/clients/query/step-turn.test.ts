import { afterAll, expect, it } from 'vitest'
import { llmSection, querySection } from '../../../../src/config/sections/query.ts'
import { askForTurn } from '../../../../src/features/clients/query/step-turn.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { calls, fails, says, startModelEndpoint } from './model-endpoint.ts'
import { providers } from './providers.ts'

const endpoint = await startModelEndpoint(providers.deepseek)
afterAll(() => endpoint.close())

const inputSchema = { properties: { $filter: { items: { properties: { 'a[b]': {} } } } }, required: ['$filter'] }

function ask({ prompt = 'Hi', earlier = [], truncate = false, llm = {}, ...ports } = {}) {
  return askForTurn(
    { prompt, system: '', tools: ['s__find'], earlier, truncate, isLast: false },
    {
      llm: () => llmSection.parse({ baseUrl: endpoint.baseUrl, model: 'm', ...llm }),
      entries: [{ name: 's__find', text: JSON.stringify({ inputSchema }) }],
      policyOf: () => undefined,
      limits: querySection.parse({}),
      timeoutMs: null,
      cancelled: new AbortController().signal,
      clock: realClock,
      log: silentLog,
      ...ports,
    },
  )
}

/**
 * The first timer is the request's limit. Each later one is a pause, which `onPause` ends or lets the limit interrupt.
 */
function clockWith(onPause) {
  let expire
  function after(ms, resume) {
    if (expire !== undefined) return realClock.after(0, () => onPause({ ms, resume, expire }))
    expire = resume
    return realClock.after(ms, resume)
  }
  return { after, monotonic: () => 0 }
}

it('sends an invalid answer back with its reasoning', async () => {
  endpoint.script(says('wrong', 'stop', { tool_calls: [] }), says('right'))
  await ask({ earlier: [{ reply: await ask(), outcomes: [], correction: 'no' }] })
  const message = endpoint.requests[1].body.messages[2]
  expect(message).toMatchObject({ content: 'wrong', reasoning_content: 'I need the data.' })
  expect(message).not.toHaveProperty('tool_calls')
})

it('renames arguments on the way to the model and back', async () => {
  let written
  endpoint.script(({ tools }) => {
    const { properties, required } = tools[0].function.parameters
    written = `{"${required[0]}":[{"${Object.keys(properties[required[0]].items.properties)[0]}":12345678901234567890}]}`
    return calls([['s__find', written]])
  }, says('done'))
  const reply = await ask()
  expect(written).toMatch(/^\{"\w+":\[\{"\w+":/)
  expect(reply.calls).toMatchObject([{ tool: 's__find', arguments: '{"$filter":[{"a[b]":12345678901234567890}]}' }])
  await ask({ earlier: [{ reply, outcomes: [{ result: '{}' }] }] })
  expect(endpoint.requests[1].body.messages[2].tool_calls[0].function.arguments).toBe(written)
})

const details = [{ '@type': 'type.googleapis.com/google.rpc.RetryInfo', retryDelay: '90s' }]

it.each([fails(429, 'busy', { 'retry-after-ms': '90000' }), { status: 429, body: [{ error: { details } }] }])(
  'waits as the provider asks, within its own timeout %#',
  async (busy) => {
    const pauses = []
    const clock = clockWith(({ ms, resume }) => {
      pauses.push(ms)
      resume()
    })
    endpoint.script(busy, says('done'), busy)
    expect([(await ask({ clock })).text, pauses]).toEqual(['done', [90_000]])
    await expect(ask({ timeoutMs: 80_000 })).rejects.toThrow('a wait of 90000 ms')
  },
)

it('names the limit that applied', async () => {
  endpoint.script('hang')
  const clock = clockWith(({ expire }) => expire())
  await expect(ask({ llm: { timeoutMs: 20 }, timeoutMs: 60_000, clock })).rejects.toThrow(/20 ms; see llm.timeoutMs$/)
  const limits = querySection.parse({ timeoutMs: 1 })
  await expect(ask({ model: () => new Promise(() => {}), limits })).rejects.toThrow('raise query.timeoutMs')
})

it('shortens a result of a tool only if the step allows that', async () => {
  const contextCharsMax = 10_000
  async function seen(chars: number, truncate: boolean): Promise<string> {
    const result = JSON.stringify({ content: [{ type: 'text', text: `${'x'.repeat(chars)}ERROR` }] })
    const reply = { text: '', calls: [{ id: '1', name: 's__find', arguments: '{}' }] }
    const model = ({ messages }) => messages.at(-1).text
    const limits = querySection.parse({ contextCharsMax })
    return (await ask({ earlier: [{ reply, outcomes: [{ result }] }], truncate, model, limits })).text
  }
  await expect(seen(96_000, false)).rejects.toThrow(/query\.contextCharsMax \(10000\).*model\.truncate/)
  expect(await seen(8000, false)).toMatch(/xERROR$/)
  expect(await seen(96_000, true)).toMatch(/\[truncated\]$/)
})

function askCounted(
  chars: number,
  tokens: number | undefined,
  { truncate = false, text = 'The quick brown fox. ' } = {},
) {
  endpoint.script({ body: { ...says('done').body, object: undefined, usage: { prompt_tokens: tokens } } })
  return ask({ prompt: text.repeat(chars / text.length), truncate })
}

it.each([2048, 2050, 4096])('fails if the server has cut the prompt to %i tokens, unless it may', async (tokens) => {
  await expect(askCounted(40_000, tokens)).rejects.toThrow(/OLLAMA_CONTEXT_LENGTH.*model\.truncate/)
  expect((await askCounted(40_000, tokens, { truncate: true })).warning).toContain('probably cut')
})

it.each([
  { cache_read_input_tokens: 7000 },
  { cache_creation_input_tokens: 7000, cache_read_input_tokens: 0 },
  { prompt_tokens_details: { cached_tokens: 7000 } },
])('counts the cached tokens that an endpoint lists apart: %j', async (cached) => {
  const usage = { prompt_tokens: 2048, ...cached }
  endpoint.script({ body: { ...says('done').body, object: undefined, usage } })
  const { text, warning } = await ask({ prompt: 'The quick brown fox. '.repeat(2000) })
  expect([text, warning]).toEqual(['done', undefined])
})

it.each([2000, 2048])('finds a cut although the count includes %i cached tokens', async (cached) => {
  const usage = { prompt_tokens: 2048, cache_read_input_tokens: cached, prompt_tokens_details: null }
  endpoint.script({ body: { ...says('done').body, object: undefined, usage } })
  await expect(ask({ prompt: 'The quick brown fox. '.repeat(2000) })).rejects.toThrow('probably cut')
})

it.each([
  ['a short prompt', 100, 30],
  ['a long one', 40_000, 9000],
  ['one whose count is a power of two by chance', 18_000, 4096],
  ['long words with such a count', 25_000, 4096],
  ['an endpoint without counts', 40_000, undefined],
  ['an endpoint that counts nothing', 40_000, 0],
  ['an endpoint that leaves out cached tokens', 40_000, 300],
  ['an indented text', 40_000, 2048, `${' '.repeat(40)}a = 1\n`],
  ['a table with rules', 40_000, 2048, `|${'-'.repeat(40)}|ab\n`],
  ['a text with a token for each character', 8000, 8192, '天地玄黄'],
])('accepts %s', async (_, chars, tokens, text) => {
  expect((await askCounted(chars, tokens, { text })).text).toBe('done')
})

it.each([
  ['an empty result', [0]],
  ['a line', [80]],
  ['a page', [3000]],
  ['more than half of the limit', [6000]],
  ['nearly the limit', [9000]],
  ['two results', [4000, 4000]],
  ['a long and a short one', [8000, 10]],
  ['many short ones', Array.from({ length: 10 }, () => 500)],
  ['a result with a large image', [100], { type: 'image', mimeType: 'image/png', data: 'A'.repeat(50_000) }],
  ['a result with a large recording', [100], { type: 'audio', mimeType: 'audio/wav', data: 'A'.repeat(50_000) }],
])('gives the model %s whole', async (_, lengths, ...more) => {
  const texts = lengths.map((length) => 'x'.repeat(length))
  const outcomes = texts.map((text) => ({ result: JSON.stringify({ content: [{ type: 'text', text }, ...more] }) }))
  const reply = { text: '', calls: texts.map((_text, at) => ({ id: `${at}`, name: 's__find', arguments: '{}' })) }
  const model = ({ messages }) => String(texts.every((text, at) => messages[2 + at].text.includes(text)))
  const limits = querySection.parse({ contextCharsMax: 10_000 })
  expect((await ask({ earlier: [{ reply, outcomes }], model, limits })).text).toBe('true')
})
