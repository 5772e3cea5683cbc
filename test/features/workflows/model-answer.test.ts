import { expect, it } from 'vitest'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { runTest } from '../../../src/features/workflows/testing/run-test.ts'

function failuresOf(texts, outputs, model = {}) {
  const steps = { a: { model: { prompt: 'Hi', tools: ['s__send'], ...model } } }
  const workflow = compileWorkflow({ name: 'w', steps, outputs: 'steps.a.output' })
  const results = { a: texts.map((text) => ({ text })) }
  return runTest(workflow, { results, expect: { outputs, calls: { a: texts.length } } }).failures
}

const schema = { properties: { n: { type: 'integer' } } }

it.each([
  '<think>\nNo\n</think>\n\nYes',
  'Perhaps no.</think>Yes',
  '<think>End with `</think>`.</think><think>More</think>Yes',
  '[THINK]No[/THINK]Yes',
  '<thinking><tool_call>{}</thinking> Yes',
  '<|channel|>analysis<|message|>No<|end|><|start|>assistant<|channel|>final<|message|>Yes',
])('drops the thoughts of %j', (text) => {
  expect(failuresOf([text], 'Yes')).toEqual([])
})

it.each([
  ' Models write <think>thoughts</think> first.\n',
  'It ends with `</think>`.',
  'The log has a <tool_call> tag.',
  'I called s__send(to=1), and it worked.',
  '{"name":"Ada","arguments":3}',
  '{"line":"a</think><tool_call>{"}',
])('keeps %j', (text) => {
  expect(failuresOf([text], text)).toEqual([])
})

it.each(['<reasoning>a</reasoning> b', 'a </think> b'])('keeps %j if the prompt has the tag', (text) => {
  expect(failuresOf([text], text, { prompt: `Repeat ${text}` })).toEqual([])
})

it.each([
  '<think>It never ends',
  'No\n<think>Wrong.</think>Yes',
  'I will send it.\n<tool_call>\n{"name":"send"}',
  '[TOOL_CALLS]s__send[ARGS]{}',
  'Now <function=s__send>{}</function>',
  '<｜tool▁calls▁begin｜>s__send',
  '<|python_tag|>send()',
  'Sending:\n```json\n{"name":"s__send","parameters":{}}\n```',
  '[s__send(to="a")]',
  'Calling:\ns__send("a")',
  's__send{"to":"a"}',
  '{"tool":"s__send","params":{}}',
])('sends %j back', (text) => {
  expect(failuresOf([text, 'Yes'], 'Yes')).toEqual([])
})

it.each([
  '<think>```json\n{"n":1}\n```</think>{"n":2}',
  'The answer is {"n":2}.',
  'Here: {"n":2} Hope that helps!',
  'Sure:\n```json\n{"n":2}\n```\nLet me know if you need more.',
  '<answer>{"n":2}</answer>',
])('reads the JSON of %j', (text) => {
  expect(failuresOf([text], { n: 2 }, { schema })).toEqual([])
})

it.each([
  '```json\n{"n":1}\n```\nCorrection: {"n":2}',
  'At first I thought {"n":1}, but it is two.',
  '{"n":1}\nWait, that is wrong.',
  'I cannot tell; see [1]',
  '<analysis>\n{"n":1}\n</analysis>',
  '{"name":"s__send","arguments":{}}',
])('takes no JSON from %j', (text) => {
  expect(failuresOf([text, '{"n":2}'], { n: 2 }, { schema })).toEqual([])
})

it('accepts JSON with a remark once the model has repeated it', () => {
  expect(failuresOf(['{"n":2}\nI counted.', '{"n":2}\nAs I said.'], { n: 2 }, { schema })).toEqual([])
})

it('accepts the description of a call if the schema asks for one', () => {
  const call = { name: 's__send', arguments: {} }
  expect(failuresOf([JSON.stringify(call)], call, { schema: { properties: { arguments: {} } } })).toEqual([])
})

it.each([
  '```json\n{"n":2}\n```\nThe ticket names two items.',
  '```json\n{"n":2}\n```\nSee [1].',
  'Here you go {"n":2}',
  '{"n":2}<|im_end|>',
])('needs neither a further model request nor a further result for %j', (text) => {
  expect(failuresOf([text], { n: 2 }, { schema, turnsMax: 1 })).toEqual([])
})

it('lets the model take back the value of its last answer, once', () => {
  const texts = ['{"n":1}\nWait, it is 2.', '{"n":2}']
  expect(failuresOf(texts, { n: 2 }, { schema, turnsMax: 1 })).toEqual([])
  expect(failuresOf(['{"n":0}\nOr 1.', ...texts], { n: 2 }, { schema, turnsMax: 1 }).join()).toContain(
    'no valid answer',
  )
})

it.each(['At first I thought {"n":1}, but it is two.', '```json\n{"n":1}\n```\nCorrection: {"n":2}'])(
  'takes no JSON from %j, however often it comes',
  (text) => {
    expect(failuresOf([text, text, '{"n":2}'], { n: 2 }, { schema })).toEqual([])
  },
)

it("does not confirm one item's value with the result for the next", () => {
  const steps = { a: { forEach: [1, 2], concurrencyMax: 1, model: { prompt: 'Hi', schema } } }
  const workflow = compileWorkflow({ name: 'w', steps, outputs: 'steps.a.output' })
  const results = { a: [{ text: '{"n":1}\nI counted.' }, { text: '{"n":2}' }] }
  expect(runTest(workflow, { results, expect: { outputs: [{ n: 1 }, { n: 2 }] } }).failures).toEqual([])
})
