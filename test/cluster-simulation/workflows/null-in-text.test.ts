/** A text never gets the word "null" in place of a missing value. */
import { expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

const inputs = { name: null, city: 'Oslo', empty: '', zero: 0, no: false, row: { a: null }, names: ['Ada', null] }
const sending = (text: string, more = {}) => ({ steps: { a: { tool: 'send', arguments: { text } } }, ...more })
const greeting = 'Hello ${{ inputs.name }}!'

it.each([
  'inputs.name',
  'inputs.row.a',
  'inputs.names[1]',
  'inputs.?absent',
  'inputs.no ? inputs.city : inputs.name',
  'run.scheduledAt',
])('fails a step whose text would get null from %s, and its advice works', async (source) => {
  const cluster = await startWorkflows()
  const { status, error } = await cluster.run(sending(`Hello \${{ ${source} }}!`), inputs)
  expect([status, cluster.effects]).toEqual(['failed', []])
  const [, advice] = /give a default, as in (\$\{\{.*\}\})/.exec(error.message)
  await cluster.run(sending(`Hello ${advice}!`), inputs)
  expect(cluster.effects.map(({ args }) => args.text)).toEqual(['Hello none!'])
})

it.each([
  ['join()', sending('${{ inputs.names.join(", ") }}')],
  ['format()', sending('${{ "Hello %s!".format([inputs.name]) }}')],
  ['a value', { steps: { a: { value: greeting } } }],
  ['an approval', { steps: { a: { approval: { message: greeting } } } }],
  ['the outputs', { steps: { a: { value: 1 } }, outputs: { greeting } }],
])('fails a run with a null in the text of %s', async (_place, definition) => {
  const { status, error } = await (await startWorkflows()).run(definition, inputs)
  expect([status, error.message]).toEqual(['failed', expect.stringContaining('the text would contain "null"')])
})

it('refuses it in a concurrency key, a one-off run and a child run', async () => {
  const cluster = await startWorkflows()
  const keyed = sending('hi', { concurrency: { max: 1, key: greeting } })
  await expect(cluster.run(keyed, inputs)).rejects.toThrow('would contain "null"')
  const oneOff = await cluster.call('run.execute', { definition: sending(greeting), inputs, wait: true })
  await cluster.apply({ name: 'child', ...sending(greeting) })
  const parent = await cluster.run({ steps: { a: { workflow: 'child', inputs: '${{ inputs }}' } } }, inputs)
  for (const { error } of [oneOff, parent]) expect(error.message).toContain('would contain "null"')
  expect(cluster.effects).toEqual([])
})

it('advises no default for a part of a deduplication key', async () => {
  const steps = { a: { tool: 'send', once: 'user-${{ inputs.name }}' } }
  const { error } = await (await startWorkflows()).run({ steps }, inputs)
  expect(error.message).toContain('with no null or empty part')
})

it('accepts every other use of null and of empty values', async () => {
  const uses = [
    ['${{ inputs.name }}', null],
    ['${{ inputs.name }}\n', null],
    ['a${{ inputs.empty }}b', 'ab'],
    ['${{ inputs.zero }} and ${{ inputs.no }}', '0 and false'],
    ['row: ${{ inputs.row }}', 'row: {"a":null}'],
    ['names: ${{ inputs.names }}', 'names: ["Ada",null]'],
    ['{"name": ${{ toJson(inputs.name) }}}', '{"name": null}'],
    ['VALUES (${{ sqlQuote(inputs.name) }})', 'VALUES (NULL)'],
    ['Hello ${{ inputs.?absent.orValue("you") }}', 'Hello you'],
    ['missing: ${{ inputs.name == null }}', 'missing: true'],
    ['${{ inputs.names.filter(n, n != null).join(", ") }}', 'Ada'],
    ['${{ inputs.city }} is not null', 'Oslo is not null'],
  ]
  const cluster = await startWorkflows()
  const steps = { a: { tool: 'send', arguments: { texts: uses.map(([text]) => text) } } }
  expect((await cluster.run({ steps }, inputs)).error).toBeUndefined()
  expect(cluster.effects[0].args.texts).toEqual(uses.map(([, expected]) => expected))
})

it('leaves a version that was stored below feature level 14 as it was, until it is changed', async () => {
  const cluster = await startWorkflows({ config: { cluster: { featureLevelMax: 13 } } })
  expect((await cluster.run(sending(greeting), inputs)).status).toBe('succeeded')
  await cluster.call('upgrade.finalize', {})
  await cluster.until(() => cluster.parts().cluster.state.featureLevel === 14)
  expect((await cluster.run(sending(greeting), inputs)).status).toBe('succeeded')
  expect((await cluster.run(sending(greeting, { description: 'new' }), inputs)).status).toBe('failed')
  expect(cluster.effects.map(({ args }) => args.text)).toEqual(['Hello null!', 'Hello null!'])
})
