import { expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { seedsOf } from '../../seeds.ts'

// Overlapping polls of a growing list, while calls fail, runs are stopped, and nodes die, freeze or are cut off.
// TEST_SEED=N replays one seed.
const seeds = seedsOf(3, 0)

it.each(seeds)('once handles no key twice, and drops none unseen (seed %i)', async (seed) => {
  const server = { loadBalancing: { strategy: 'round_robin' }, affinity: 'none' }
  const cluster = await startWorkflows({ seed, nodes: 3, server })
  const { random, nodes, tables, effects } = cluster
  const pick = (list) => list[random.below(list.length)]
  const onUnknown = pick(['pause', 'fail'])
  const call = (tool) => ({ tool, arguments: { id: '${{ item }}', ms: random.below(400) }, onUnknown })
  const compensate = pick([undefined, call('undo')])
  const steps = { a: { ...call('create'), compensate }, b: { ...call('send'), dependsOn: 'a' } }
  const options = { concurrencyMax: pick([undefined, 1, 3]), continueOnError: pick([true, false]) }
  await cluster.apply({ steps: { each: { forEach: 'inputs.ids', once: 'item', steps, ...options } } })
  cluster.serve = () => (random.below(40) === 0 ? 'unknown' : { content: [], isError: random.below(10) === 0 })

  const ids = []
  // A request may meet a fault, or a run that has ended. The checks hold whatever became of it.
  const attempt = (...request) => void Promise.allSettled([(async () => cluster.invoke(...request))()])
  for (let round = 0; round < 8; round++) {
    for (let count = 0; count < 4; count++) ids.push(ids.length)
    for (const node of nodes) attempt('workflow.run', { name: 'w', inputs: { ids: [...ids, pick(ids)] } }, { node })
    await cluster.advance(random.below(pick([30, 900])))
    if (tables.unfinished.size > 0 && random.below(3) === 0)
      attempt(pick(['run.cancel', 'run.terminate']), { id: pick(tables.unfinished.keys()) })
    const { id: victim } = pick(nodes)
    const [fault, repair] = pick([
      [cluster.kill, cluster.restart],
      [cluster.cut, cluster.connect],
      [cluster.freeze, cluster.thaw],
    ])
    fault(victim)
    await cluster.advance(random.below(6000))
    repair(victim)
    await cluster.advance(4000)
    // A person retries a run only if that repeats no write.
    const id = tables.runs
      .keys()
      .findLast((each) => ['failed', 'compensated'].includes(tables.runs.get(each).progress.status))
    if (id !== undefined && (await cluster.call('run.retry', { id, dryRun: true })).repeats.length === 0)
      attempt('run.retry', { id })
  }
  cluster.serve = () => ({ content: [] })
  await cluster.advance(10_000)
  await cluster.until(() => tables.unfinished.keys().every((id) => tables.runs.get(id).progress.status === 'paused'))
  const last = await cluster.call('workflow.run', { name: 'w', inputs: { ids }, wait: true })
  expect(last.status).toBe('succeeded')

  const shown = tables.onceKeys
    .entries()
    .filter(([key, { run, isOpen }]) => tables.failedKeys.has(key) || (isOpen && tables.unfinished.has(run)))
    .map(([, { run, task }]) => JSON.parse(tables.specs.get(run).inputs).ids[Number(/\d+/.exec(task)[0])])
  for (const id of ids) {
    const writes = effects.filter(({ args, result }) => args.id === id && result?.isError !== true)
    const history = writes.map(({ tool }) => `${String(tool)} `).join('')
    const allowed = shown.includes(id) ? /^(create undo )*(create (send )?(undo )?)?$/ : /^(create undo )*create send $/
    expect(history, `item ${id}`).toMatch(allowed)
  }
  expect(new Set(await cluster.digests()).size).toBe(1)
})
