import { expect, it } from 'vitest'
import { replyOf } from '../../../src/features/clients/query/chat-completions.ts'
import { answerIn } from '../../../src/features/workflows/core/model-answer.ts'
import { whyUnfinished, withoutThoughts } from '../../../src/model/model-text.ts'

it('sends back thoughts within a line, but not a mention of their tags', () => {
  expect(whyUnfinished('Yes. <think>Wait, it is not.</think> No.', [])).toContain('thoughts')
  for (const text of [
    'It writes <think> and </think> around them.',
    'Use `<think>a</think>`.',
    'It uses <think>...</think> tags.',
    '{"a":"b <think>c</think>"}',
  ])
    expect(whyUnfinished(text, [])).toBeNull()
})

it.each(['scratchpad', 'reflection', 'mm:think', 'Thinking', 'inner_monologue'])(
  'drops thoughts in <%s>, unless the prompt names it',
  (tag) => {
    const reply = `<${tag}>Perhaps yes.</${tag}>\nNo.`
    expect([withoutThoughts(reply, ''), withoutThoughts(reply, `Begin with a ${tag} element.`)]).toEqual(['No.', reply])
  },
)

it('takes no example that a model gives in place of an answer', () => {
  const answerTo = (text) =>
    answerIn(text, text, { checkAnswer: (value) => value, schema: { properties: {} }, tools: [] })
  expect(answerTo('I cannot tell. An answer would look like this:\n```json\n{"level":"low"}\n```')).toHaveProperty(
    'problem',
  )
  expect(answerTo('Here is an example: {"level":"low"}')).toEqual({ value: { level: 'low' } })
})

it('refuses text beside a call in the legacy field', () => {
  const replyWith = (call) =>
    replyOf({ choices: [{ finish_reason: 'stop', message: { content: 'Saving.', function_call: call } }] }, '')
  expect(() => replyWith({ name: 'save', arguments: '{}' })).toThrow('function_call')
  expect(replyWith(null).text).toBe('Saving.')
})
