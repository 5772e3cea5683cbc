import { expect, it } from 'vitest'
import { ValueError } from '../../../src/expressions/budget.ts'
import { replyOf } from '../../../src/features/clients/query/chat-completions.ts'
import { answerIn } from '../../../src/features/workflows/core/model-answer.ts'
import { whyUnfinished, withoutThoughts } from '../../../src/model/language-model/answer-text.ts'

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

const takingNoText = {
  schema: { anyOf: [{ type: 'object' }, { type: 'array' }] },
  tools: [],
  checkAnswer(value) {
    if (typeof value === 'string') throw new ValueError('answer must be an object or an array')
    return value
  },
}

it.each([
  ['The result is {"a":1} because nothing is wrong.', { a: 1 }],
  ['It is not urgent, so I rate it `{"a":1}`, but keep an eye on it.', { a: 1 }],
  ['{"a":1} is my answer', { a: 1 }],
  ['Die Antwort lautet {"a":1}, wie gewünscht.', { a: 1 }],
  ['I chose ["x", "y"] for you.', ['x', 'y']],
  ['The ids are [7] in this case.', [7]],
])('takes the value of %j only if it is repeated', (text, value) => {
  expect(answerIn(text, text, takingNoText)).toEqual({ value })
  for (const previous of ['', 'It is {"a":2} here.'])
    expect(answerIn(text, previous, takingNoText)).toHaveProperty('problem')
})

it.each([
  'At first I thought {"a":1} would fit.',
  'Maybe {"a":1} fits.',
  'It is {"a":1}, but wait, that ignores the date.',
  'It is not {"a":1} at all.',
  '{"a":1} would be wrong.',
  'Is {"a":1} what you want?',
  'Use a format like {"a":1} for it.',
  'Either {"a":1} or {"a":2} fits.',
  'It was {"a":1} and is now {"a":',
  'The report [1] names none.',
  'Well. <think>It is {"a":1} here</think> I do not know.',
])('never takes the value of %j', (text) => {
  expect(answerIn(text, text, takingNoText)).toHaveProperty('problem')
})

it('refuses text beside a call in the legacy field', () => {
  const replyWith = (call) =>
    replyOf({ choices: [{ finish_reason: 'stop', message: { content: 'Saving.', function_call: call } }] }, '')
  expect(() => replyWith({ name: 'save', arguments: '{}' })).toThrow('function_call')
  expect(replyWith(null).text).toBe('Saving.')
})
