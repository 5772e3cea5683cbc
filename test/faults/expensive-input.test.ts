/** Input just under the limits, which takes a node minutes to work through. */
import { expect, it } from 'vitest'
import { brief, computing, reading, repeat, run, send, testShapes } from '../e2e/security/small-heap.ts'
import { expensiveExpressions, expensiveVariables } from '../expressions/expensive.ts'
import { shapes } from '../fixtures/json-shapes.mjs'

testShapes('others')

it('passes as 32 MiB of text, through a step', async () => {
  expect(await run(computing('inputs'), `"€${'a'.repeat(33_500_000)}"`)).toMatch(/^200.*"succeeded"/)
})

it('is served or deferred when many requests come at once', async () => {
  await send('PUT /v1/workflows/w', computing('size(inputs)'))
  for (const inputs of [shapes['empty objects'](999_900), `"€${'a'.repeat(30_000_000)}"`]) {
    const body = `{"inputs":${inputs}}`
    const all = await Promise.all(Array.from({ length: 8 }, () => send('POST /v1/workflows/w/runs?wait=true', body)))
    expect(all.map(({ status }) => status).filter((status) => status !== 503)).toContain(200)
    expect(all.filter(({ status }) => status !== 503 && status !== 200).map(brief)).toEqual([])
  }
})

it('passes in many runs at once', async () => {
  await send('PUT /v1/workflows/w', reading({ shape: 'empty objects', values: 999_900, as: 'text' }))
  const all = await Promise.all(Array.from({ length: 10 }, () => send('POST /v1/workflows/w/runs?wait=true', {})))
  expect(all.map(brief).filter((text) => !text.includes('"status":"succeeded"'))).toEqual([])
})

it.each([
  [
    '5,000 steps',
    () =>
      `steps:\n${repeat(5000, (at) => `  s${at}:\n    tool: a__b\n    arguments:\n      x: \${{ inputs.x + 1 }}\n      y: hello\n    retry: { maxAttempts: 3 }\n`)}`,
  ],
  ['tiny values', () => `steps: {a: {sleepMs: 1}}\noutputs: {l: [${'1,'.repeat(160_000)}1]}`],
  ['tiny expressions', () => `steps: {a: {sleepMs: 1}}\noutputs: {a: "${'${{1}}'.repeat(22_000)}"}`],
  [
    'long expressions',
    () => `steps: {a: {sleepMs: 1}}\noutputs: {a: "${`\${{[${'1+1+1+1,'.repeat(900)}1]}}`.repeat(34)}"}`,
  ],
  [
    'subschemas',
    () =>
      JSON.stringify({
        steps: { a: { sleepMs: 1 } },
        inputs: {
          properties: Object.fromEntries(
            Array.from({ length: 44 }, (_, at) => [
              `p${at}`,
              {
                anyOf: Array.from({ length: 44 }, () => ({
                  minLength: 1,
                  maximum: 2,
                  pattern: 'a',
                  uniqueItems: true,
                })),
              },
            ]),
          ),
        },
      }),
  ],
])('passes as a definition of %s', async (_, text) => {
  expect(brief(await send('PUT /v1/workflows/large', text()))).toMatch(/^200/)
})

it.each(['nested loops', 'empty maps', 'upperAscii', 'toJson of numbers', 'distinct numbers', 'matching', 'contains'])(
  'ends at the cost limit in an expression: %s',
  async (name) => {
    const { controls: _, ...variables } = expensiveVariables()
    const source = `cel.bind(x, inputs, ${expensiveExpressions[name]})`
    expect(await run(computing(source), JSON.stringify(variables))).toMatch(/"failed".*cost limit/)
  },
)
