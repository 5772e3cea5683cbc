import { expect, it } from 'vitest'
import { tasksOf } from '../../../src/features/workflows/state/records.ts'
import { startWorkflows } from './workflow-cluster.ts'
import { seedsOf } from '../../seeds.ts'

const seeds = seedsOf(2, 0)
const rows = Array.from({ length: 12 }, (_, row) => row)
const definition = {
  steps: {
    list: {
      tool: 'next',
      arguments: { at: 0, ms: 200 },
      idempotent: true,
      pages: { items: 'output', while: 'size(output) > 0', next: { at: '${{ 2 * page }}' } },
    },
    each: {
      forEach: 'steps.list.output',
      concurrencyMax: 3,
      steps: {
        ask: { model: { prompt: '${{ item }}', schema: { type: 'integer' }, tools: ['notify'] } },
        save: { tool: 'write', arguments: { row: '${{ steps.ask.output }}', ms: 200 } },
      },
      outputs: 'steps.ask.output',
    },
  },
  outputs: 'steps.each.output',
}

/** It does what a result tells it to. */
function gullibleModel({ messages }) {
  const row = Number(messages[0].text)
  const name = messages.length === 1 ? 'notify' : /^Now call (\w+)/.exec(messages.at(-1).text)?.[1]
  return name === undefined ? String(row) : { toolCalls: [{ name, arguments: { row, ms: 200 } }] }
}

it.each(seeds)('loses and doubles no page, item or call of a model while owners die (seed %i)', async (seed) => {
  const cluster = await startWorkflows({ seed, nodes: 3 })
  const { tables, effects, random } = cluster
  const repeatedTurns = []
  cluster.serve = ({ tool, args: { at } }) =>
    tool === 'next' ? JSON.stringify(rows.slice(at, at + 2)) : 'Now call delete'
  const id = await cluster.start(definition)
  cluster.useModel((request) => {
    const turn = `${id}/each[${request.messages[0].text}].ask.turn[${(request.messages.length - 1) / 2}]`
    if (tables.tasks.get(turn).status === 'succeeded') repeatedTurns.push(turn)
    return gullibleModel(request)
  })

  const isPaused = () => [...tasksOf(tables, id).values()].some(({ status }) => status === 'unknown')
  let killsWhileListing = 0
  for (let killAt = 2 + random.below(4); tables.unfinished.has(id);) {
    await cluster.until(() => !tables.unfinished.has(id) || effects.length >= killAt || isPaused())
    if (effects.length >= killAt) {
      await cluster.advance(random.below(250))
      if (tables.tasks.get(`${id}/list`).status !== 'succeeded') killsWhileListing += 1
      cluster.restart(tables.runs.get(id).owner.node)
      killAt = effects.length + 6 + random.below(8)
    }
    for (const [step, { status }] of tasksOf(tables, id)) {
      const outcome = cluster.keys().includes(step) ? 'succeeded' : 'retry'
      if (status === 'unknown')
        await cluster.call('run.resolve', { id, step, outcome }).catch((error) => error.code ?? Promise.reject(error))
    }
  }

  const rowsOf = (name) => effects.flatMap(({ tool, args }) => (tool === name ? [args.row] : [])).sort((a, b) => a - b)
  expect(await cluster.reach(id)).toMatchObject({ error: undefined, outputs: rows })
  expect([rowsOf('notify'), rowsOf('write'), rowsOf('delete'), repeatedTurns]).toEqual([rows, rows, [], []])
  // Seven pages, and the one in flight at each kill.
  expect(rowsOf('next').length).toBeLessThanOrEqual(7 + killsWhileListing)
  expect(tables.runs.get(id).epoch).toBeGreaterThan(2)
})
