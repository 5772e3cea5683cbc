import * as fc from 'fast-check'
import { expect, it, vi } from 'vitest'
import { querySection } from '../../../../src/config/sections/query.ts'
import { Conversation } from '../../../../src/features/clients/query/conversation.ts'
import { buildPrompt } from '../../../../src/features/clients/query/core/prompt.ts'
import { argumentProblem, selectionWarnings, selectTools } from '../../../../src/features/clients/query/toolbox.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

const entry = (own, rest = {}) => ({ server: 's', name: `s__${own}`, own, text: JSON.stringify(rest) })
const entries = [entry('read', { annotations: { readOnlyHint: true } }), entry('marked'), entry('write')]
const select = (limits) =>
  selectTools(entries, querySection.parse(limits), () => ({ tools: { marked: { readOnly: true } } })).tools
const keepsCalling = (name) => () => ({ toolCalls: [{ name }] })

function converse(model, callTool = () => Promise.resolve('{}'), limits = {}) {
  const ports = { progress: vi.fn<() => unknown>(), clock: realClock, log: silentLog }
  const options = { ...ports, model, callTool, tools: select(limits), limits: querySection.parse(limits) }
  return new Conversation(options).run('question', new AbortController().signal)
}

it.each([
  [{}, ['s__read', 's__marked']],
  [{ trustAnnotations: false }, ['s__marked']],
  [{ allowTools: ['s__*'], denyTools: ['*read'] }, ['s__marked', 's__write']],
  [{ toolsMax: 1 }, ['s__read']],
])('offers tools by %j', (limits, names) => {
  expect(select(limits).map(({ publicName }) => publicName)).toEqual(names)
})

it('names the tools that were left out, except those that are denied or meant only for an app', () => {
  const forApp = { annotations: { readOnlyHint: true }, _meta: { ui: { visibility: ['app'] } } }
  const all = [...entries, entry('poll', forApp), entry('drop')]
  const selection = selectTools(all, querySection.parse({ denyTools: ['*drop'] }), () => undefined)
  expect(selection.tools.map(({ publicName }) => publicName)).toEqual(['s__read'])
  expect(selectionWarnings(selection)).toEqual([expect.stringMatching(/: s__marked, s__write; .*query\.allowTools/)])
})

it('demands an answer in the last round and runs no call from it', async () => {
  const model = vi.fn<() => unknown>(keepsCalling('s__read'))
  const error = await converse(model, undefined, { roundsMax: 3 }).catch((thrown) => thrown)
  expect(error).toMatchObject({ code: 'generation-failed', details: { calls: [{ round: 1 }, { round: 2 }] } })
  expect(model.mock.calls.map(([{ toolChoice }]) => toolChoice)).toEqual(['auto', 'auto', 'none'])
})

it('keeps large results within the context limit', async () => {
  const large = JSON.stringify({ content: [{ type: 'text', text: 'x'.repeat(100_000) }] })
  const model = ({ toolChoice, messages }) =>
    toolChoice === 'none' ? messages.map(({ text }) => text).join('') : keepsCalling('s__read')()
  const { answer, warnings } = await converse(model, () => Promise.resolve(large), {
    contextCharsMax: 10_000,
    roundsMax: 100,
  })
  expect(answer).toContain('[truncated]')
  expect(warnings).toContainEqual(expect.stringContaining('only the start of a result of s__read'))
  expect(answer.length).toBeLessThan(10_000)
})

it('does not let the model repeat a write of unknown outcome', async () => {
  const callTool = vi.fn<() => unknown>(() => Promise.reject(new OperatingError('outcome-unknown', 'lost')))
  await expect(converse(keepsCalling('s__write'), callTool, { allowTools: ['*'] })).rejects.toMatchObject({
    code: 'outcome-unknown',
  })
  expect(callTool).toHaveBeenCalledOnce()
})

it('accepts only a finished answer', async () => {
  const call = 'Reading. <tool_call>{"name":"s__read"}'
  const replies = [call, '<think>No</think>Yes']
  expect(await converse(() => replies.shift())).toMatchObject({ answer: 'Yes', rounds: 2 })
  await expect(converse(() => call)).rejects.toThrow('tool call parser')
})

it('tells the caller of a server that is down or has lost its state', async () => {
  const model = ({ messages }) => (messages.length === 1 ? keepsCalling('s__read')() : 'None')
  const failing = (code, message) => converse(model, () => Promise.reject(new OperatingError(code, message)))
  expect((await failing('server-unavailable', 'down')).warnings).toEqual(['the model got no result from s__read: down'])
  expect((await failing('denied', 'no')).warnings).toEqual([])
  await expect(failing('outcome-unknown', "s lost this session's state")).rejects.toThrow('lost this')
})

it('runs nothing that a model requests after the timeout', async () => {
  const callTool = vi.fn<() => unknown>()
  const late = ({ signal }) =>
    new Promise((resolve) => signal.addEventListener('abort', () => resolve(keepsCalling('s__read')())))
  await expect(converse(late, callTool, { timeoutMs: 10 })).rejects.toThrow('query.timeoutMs')
  await new Promise((resolve) => setImmediate(resolve))
  expect(callTool).not.toHaveBeenCalled()
})

it.each([
  [() => Promise.reject(new Error('private')), 'node log'],
  [() => 42, 'must return'],
  [() => ' ', 'neither an answer'],
])('reports a broken model function %#', async (model, message) => {
  await expect(converse(model)).rejects.toThrow(message)
})

it('interrupts a slow pattern and leaves a broken schema to the server', () => {
  const slow = { properties: { a: { pattern: '^(a+)+$' } } }
  expect(argumentProblem({ inputSchema: slow }, { a: `${'a'.repeat(50)}!` })).toBe('validation took too long')
  expect(argumentProblem({ inputSchema: { $ref: '#/missing' } }, {})).toBeNull()
})

it('fits any resources into the prompt, and says when it cut them', async () => {
  const texts = fc.array(
    fc.tuple(fc.string({ unit: 'binary-ascii' }), fc.nat(300)).map(([text, n]) => text.repeat(n)),
    { maxLength: 20 },
  )
  const property = fc.property(texts, (all) => {
    const servers = [{ name: 's', resources: all.map((text, at) => ({ uri: `x://${at}`, contents: [{ text }] })) }]
    const { text, isTruncated } = buildPrompt('q', { entities: [], servers }, 3000)
    const lines = text.split('\n').filter((line) => line.startsWith('{'))
    expect(lines.join('\n').length).toBeLessThanOrEqual(3000)
    expect(isTruncated).toBe(JSON.stringify(lines.map((line) => JSON.parse(line).content)) !== JSON.stringify(all))
  })
  await fc.assert(property)
})

it.each([100, 50_000])('begins every prompt alike, with a resource of %i characters', (length) => {
  const servers = [{ name: 's', resources: [{ uri: 'x://1', contents: [{ text: 'x'.repeat(length) }] }] }]
  const mention = (text) => ({ mention: 'vat', server: 's', entity: { name: 'vat', path: [], value: { text } } })
  const plain = buildPrompt('Why?', { entities: [], servers }, 8000)
  const defined = buildPrompt('What is vat?', { entities: [mention('a tax')], servers }, 8000)
  expect(defined.text.slice(0, defined.sharedChars)).toBe(plain.text.slice(0, plain.sharedChars))
  expect(defined.text.slice(defined.sharedChars)).toMatch(/^Entities:\n.*a tax.*\n\nQuestion: What is vat\?$/)
  const long = buildPrompt('vat', { entities: [mention('y'.repeat(3500))], servers }, 8000)
  expect(long.text).toContain('y'.repeat(3500))
  expect(long.text.length).toBeLessThan(9100)
})
