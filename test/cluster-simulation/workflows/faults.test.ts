import { describe, expect, it, vi } from 'vitest'
import { tasksOf } from '../../../src/features/workflows/state/records.ts'
import { parseTaskKey } from '../../../src/features/workflows/base/task-key.ts'
import { startWorkflows } from './workflow-cluster.ts'
import { injectLosses, runningMachines } from '../world/cluster.ts'
import { seedsOf } from '../../seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

// Random workflows under kills, freezes, partitions, message loss and operator actions, judged by what the servers saw.
// TEST_SEED=N replays one seed.
const seeds = seedsOf(1, 0)

function randomWorkflow(random, name, child) {
  const chance = (percent) => random.below(100) < percent
  const call = () => ({ tool: 't', arguments: { ms: random.below(1500), pad: chance(10) ? 'x'.repeat(5000) : '' } })
  const steps = {}
  for (let index = 0, count = 2 + random.below(6); index < count; index++) {
    const step = { dependsOn: Object.keys(steps).filter(() => chance(45)) }
    if (chance(10)) step.sleepMs = random.below(3000)
    else if (chance(8)) step.approval = {}
    else if (child && chance(15)) step.workflow = child
    else Object.assign(step, call(), { idempotent: chance(25) }, chance(70) && { compensate: call() })
    if (chance(15))
      Object.assign(step, index % 2 ? { forEach: 'lists.range(8)' } : { forEach: [1, 2, 3], concurrencyMax: 2 })
    steps[`s${index}`] = step
  }
  return { name, steps, finally: { cleanup: call() }, concurrencyMax: 1 + random.below(4) }
}

const tookEffect = ({ result }) => result?.isError !== true

/** Acts as an operator would: checks at the server what became of a call before resolving it. */
function operate(cluster, send) {
  const { tables, effects } = cluster
  for (const id of tables.unfinished.keys()) {
    if (tables.runs.get(id).progress.isPaused) send('run.resume', { id })
    for (const [step, task] of tasksOf(tables, id)) {
      if (task.status === 'waiting' && !task.wakeAt && !task.child) send('run.approve', { id, step })
      if (
        task.status !== 'unknown' ||
        [undefined, task.attempt.generation].includes(cluster.node(task.node).parts?.generation)
      )
        continue
      const hasRun = effects.some((effect) => effect.key === `${id}/${step}` && tookEffect(effect))
      send('run.resolve', { id, step, outcome: hasRun ? 'succeeded' : 'retry' })
    }
  }
}

async function simulate(seed) {
  const cluster = await startWorkflows({ seed, nodes: 3 })
  const { random, nodes, tables } = cluster
  const pick = (list) => list[random.below(list.length)]
  const definitions = { child: randomWorkflow(random, 'child'), main: randomWorkflow(random, 'main', 'child') }
  for (const definition of Object.values(definitions)) await cluster.apply(definition)
  const losses = Object.assign(injectLosses(cluster.cluster), { percent: random.below(6) })
  for (const node of nodes) node.syncMsMax = pick([3, 30, 300])
  cluster.serve = ({ args }) => ({ structuredContent: args, isError: random.below(100) < 6 })
  const accepted = []
  function send(name, input, options = {}) {
    const node = pick(nodes)
    if (!runningMachines(cluster.cluster).includes(node)) return
    cluster.invoke(name, input, { node, ...options }).then(
      ({ id }) => name === 'workflow.run' && accepted.push({ id, key: options.idempotencyKey }),
      (error) => error.code ?? cluster.cluster.violate('workflow', error.stack),
    )
  }
  function heal() {
    for (const node of nodes) {
      cluster.connect(node.id)
      cluster.thaw(node.id)
      void node.start()
    }
  }
  const start = () => send('workflow.run', { name: 'main' }, { idempotencyKey: `k${random.below(10)}` })
  const control = () => accepted.length > 0 && send(pick(['run.pause', 'run.cancel']), { id: pick(accepted).id })
  const faults = [
    () => cluster.kill(pick(nodes).id),
    () => cluster.cut(pick(nodes).id),
    () => cluster.restart(pick(nodes).id),
    () => cluster.freeze(pick(nodes).id),
    () => nodes.forEach(({ id }) => cluster.restart(id)),
  ]
  for (let round = 0; round < 40; round++) {
    pick([start, start, control, heal, pick(faults), () => operate(cluster, send)])()
    await cluster.advance(random.below(2500))
  }
  heal()
  losses.percent = 0
  await cluster.advance(10_000)
  for (let round = 0; round < 100 && tables.unfinished.size > 0; round++) {
    operate(cluster, send)
    await cluster.advance(5000)
  }
  await cluster.advance(10_000)
  return { cluster, definitions, accepted }
}

function violationsOf({ tables, effects: all }, id, { steps }) {
  const violations = []
  const check = (holds, what) => holds || violations.push(`${id}: ${what}`)
  const { status } = tables.runs.get(id).progress
  const tasks = tasksOf(tables, id)
  const effectsOf = (run) =>
    all
      .filter(({ key }) => key.startsWith(`${run}/`))
      .map((effect) => ({ ...effect, task: effect.key.split('/')[1], ...parseTaskKey(effect.key.split('/')[1]) }))
  const effects = effectsOf(id)
  const count = (task) => effects.filter((effect) => effect.task === task).length
  const dependsOn = (step, other) => steps[step]?.dependsOn.some((next) => next === other || dependsOn(next, other))
  const isMarked = ({ step, isCompensation }) => steps[step]?.idempotent && !isCompensation
  const ofChildren = [...tasks].flatMap(([key, { child }]) =>
    effectsOf(child)
      .filter(({ isCompensation }) => isCompensation)
      .map((effect) => ({ ...effect, step: parseTaskKey(key).step })),
  )

  check(count('cleanup') > 0, 'the finally step never ran')
  for (const effect of effects.filter((each) => !isMarked(each)))
    check(
      effects.filter((other) => other.key === effect.key && tookEffect(other)).length <= 1,
      `${effect.task} ran twice`,
    )
  const ordered = [...effects.filter((each) => !isMarked(each)), ...ofChildren]
  for (const first of ordered)
    for (const second of ordered) {
      const mustPrecede = second.isCompensation
        ? (first.isCompensation && dependsOn(first.step, second.step)) || second.key === `${first.key}:compensate`
        : !first.isCompensation && dependsOn(second.step, first.step)
      if (mustPrecede)
        check((first.endedAt ?? first.startedAt) <= second.startedAt, `${second.key} overtook ${first.key}`)
    }
  for (const [key, task] of tasks) {
    const { step, isCompensation } = parseTaskKey(key)
    check(task.finishedAt !== undefined, `${key} is still ${task.status}`)
    if (!steps[step]?.tool || task.items !== undefined) continue
    if (task.status === 'succeeded') check(count(key) > 0, `${key} succeeded without running`)
    if (isCompensation || !steps[step].compensate || status === 'compensation-failed') continue
    const needsUndoing = task.status === 'succeeded' && tables.runs.get(id).progress.stop !== undefined
    check(needsUndoing === count(`${key}:compensate`) > 0, `${key} is ${task.status} in a run that is ${status}`)
    const hasRun = effects.some((effect) => effect.task === key && tookEffect(effect))
    if (hasRun) check(task.status === 'succeeded', `the effect of ${key} remains in a run that is ${status}`)
  }
  if (status === 'succeeded')
    for (const step of Object.keys(steps)) check(tasks.get(step)?.status === 'succeeded', `${step} is missing`)
  return violations
}

describe('workflow simulation', () => {
  it.each(seeds)('loses no run, repeats no unmarked step and compensates in order (seed %i)', async (seed) => {
    const { cluster, definitions, accepted } = await simulate(seed)
    const { tables, nodes } = cluster
    expect(tables.unfinished.keys().map((id) => [tables.runs.get(id), tasksOf(tables, id)])).toEqual([])
    for (const { id, key } of accepted) {
      expect(tables.runs.has(id)).toBe(true)
      expect(accepted.find((other) => other.key === key).id).toBe(id)
    }
    expect(
      tables.specs.values().flatMap(({ id, workflow }) => violationsOf(cluster, id, definitions[workflow])),
    ).toEqual([])
    expect([tables.slots.size, tables.queue.size]).toEqual([0, 0])
    expect(new Set(await cluster.digests()).size).toBe(1)
    expect(nodes.map(({ parts }) => parts.traffic.active)).toEqual([0, 0, 0])
    for (const keys of cluster.blobs()) expect(keys).toEqual(expect.arrayContaining(tables.blobs.keys()))
  })

  it('replays a seed exactly', async () => {
    const [first, second] = [await simulate(3), await simulate(3)]
    expect(first.cluster.effects.length).toBeGreaterThan(10)
    expect(JSON.stringify(second.cluster.effects)).toBe(JSON.stringify(first.cluster.effects))
  })
})
