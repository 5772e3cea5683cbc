// Random workflows over the whole language. TEST_SEED=N replays one seed, and SIMULATION_REPORT=1 prints what the seeds
// have reached.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { definitionJsonSchema } from '../../../../src/features/workflows/definition/schema.ts'
import { stepsOf } from '../../../../src/features/workflows/definition/uses.ts'
import { areSeedsUsual, seedsOf } from '../../../seeds.ts'
import { limits } from '../../world/cluster.ts'
import { startWorkflows } from '../workflow-cluster.ts'
import { Choices } from './choices.ts'
import { Definitions } from './definitions.ts'
import { commands } from './operator.ts'
import { faults, play, refusals } from './play.ts'
import { guardHabits, habits, valueBytes } from './servers.ts'

const seeds = seedsOf(150)
const reached = new Map<string, number>()

/** An entry also covers the keys below it. */
const excusedKeys = {
  $schema: 'Only editors read it.',
  description: 'No run reads it.',
  'step.description': 'No run reads it.',
  'webhook.verify.hmac': 'A signature is checked before a run exists; see senders.test.ts.',
  'webhook.verify.token': 'A token is checked before a run exists; see senders.test.ts.',
}

const excusedCommands = {
  'run.execute': 'A one-off run shares no keys, and is otherwise like any run.',
  'signal.receive': 'It checks a token, and then does what run.signal does.',
  'workflow.delete': 'It drops the memory on purpose, so nothing is promised across it.',
}

const realBytes = limits.valueBytes
beforeAll(() => void (limits.valueBytes = valueBytes))
afterAll(() => {
  limits.valueBytes = realBytes
  if (process.env['SIMULATION_REPORT']) console.log(Object.fromEntries(reached))
})

/** The keys of a JSON Schema as dotted paths. It does not enter maps, such as `steps`. */
function declaredKeys({ properties = {}, anyOf = [] }, prefix = ''): string[] {
  return [
    ...anyOf.flatMap((option) => declaredKeys(option, prefix)),
    ...Object.entries(properties).flatMap(([key, inner]) => [prefix + key, ...declaredKeys(inner, `${prefix}${key}.`)]),
  ]
}

it('generates or excuses every key of a definition', () => {
  const schema = definitionJsonSchema()
  const step = [schema.properties.steps.additionalProperties, ...Object.values(schema.$defs)].find(
    ({ properties }) => properties?.tool,
  )
  const samples = Array.from({ length: 150 }, (_, index) => new Definitions(new Choices(index + 1)))
    .flatMap(({ workflows }) => Object.values(workflows))
    .flatMap((workflow) => [workflow, ...stepsOf(workflow).map(({ call }) => ({ step: call }))])
  const unused = [...declaredKeys(schema), ...declaredKeys(step, 'step.')].filter((key) =>
    samples.every((sample) => key.split('.').reduce((value, name) => value?.[name], sample) === undefined),
  )
  const outermost = unused.filter((key) => !unused.some((outer) => key.startsWith(`${outer}.`)))
  expect(new Set(outermost)).toEqual(new Set(Object.keys(excusedKeys)))
})

it('sends or excuses every command that changes a workflow or a run', async () => {
  const { operations } = (await startWorkflows()).parts()
  const unused = operations
    .list()
    .filter(({ name, mutates }) => mutates && /^(run|workflow|approval|signal|webhook)\./.test(name))
    .flatMap(({ name }) => (name in commands ? [] : name))
  expect(new Set(unused)).toEqual(new Set(Object.keys(excusedCommands)))
})

it.each(seeds)('repeats no write, and drops no item without a report (seed %i)', async (seed) => {
  const { violations, story } = await play(seed, reached)
  expect(violations.length, violations.length > 0 ? story() : '').toBe(0)
})

it.runIf(areSeedsUsual)('reaches every habit, command, fault and ending', () => {
  const endings = ['succeeded', 'failed', 'compensated', 'compensation-failed', 'cancelled'].map((end) => `run ${end}`)
  const named = Object.keys({ ...habits, ...commands, ...refusals })
  const wanted = [...named, ...guardHabits, ...faults, ...endings, 'failed key', 'marker']
  expect(wanted.filter((kind) => !reached.has(kind))).toEqual([])
})
