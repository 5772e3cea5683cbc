import { describe, expect, it, vi } from 'vitest'
import { tasksOf } from '../../../src/features/workflows/state/records.ts'
import { startWorkflows } from './workflow-cluster.ts'
import { seedsOf } from '../../seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

// Random workflows that fail and are retried, while nodes freeze just as a call is sent to them. Every call returns a
// new token, so the calls that the servers saw tell whether a run's status is true. TEST_SEED=N replays one seed.
const seeds = seedsOf(1, 0)

function randomWorkflow(random) {
  const chance = (percent) => random.below(100) < percent
  const steps = {}
  for (let index = 0, count = 3 + random.below(5); index < count; index++) {
    const dependsOn = Object.keys(steps).filter(() => chance(50))
    const tokens = `\${{ [${dependsOn.map((name) => `steps.${name}.status == "succeeded" ? steps.${name}.output.token : 0`).join()}] }}`
    steps[`s${index}`] = {
      tool: 'write',
      dependsOn,
      arguments: { tokens, ms: random.below(300) },
      idempotent: true,
      ...(dependsOn.length > 0 && chance(30) && { when: `int(${tokens.slice(3, -2)}[0]) % 2 == 0` }),
      ...(chance(15) && { continueOnError: true }),
      ...(chance(55) && { compensate: { tool: 'undo', idempotent: true } }),
    }
  }
  return { steps, concurrency: { max: 1 + random.below(2) } }
}

async function simulate(seed) {
  const cluster = await startWorkflows({
    seed,
    nodes: 3,
    server: { loadBalancing: { strategy: 'round_robin' }, affinity: 'none' },
  })
  const { random, nodes, tables } = cluster
  const definition = randomWorkflow(random)
  await cluster.apply(definition)
  let token = 0
  cluster.serve = () => ({ structuredContent: { token: ++token }, isError: random.below(100) < 12 })
  const ids = []
  for (let count = 0; count < 3; count++) ids.push((await cluster.call('workflow.run', { name: 'w' })).id)
  cluster.onRoute(({ target, owner }) => {
    if (target === owner || random.below(100) >= 12 || nodes.some(({ id }) => cluster.isFrozen(id))) return
    cluster.freeze(target)
    cluster.after(random.below(9000), () => cluster.thaw(target))
  })

  const violations = []
  for (let round = 0; round < 4; round++) {
    await cluster.until(() => {
      const inside = tables.unfinished.keys().filter((id) => tables.runs.get(id).progress.phase === 'steps')
      if (inside.filter((id) => tables.runs.get(id).hasSlot).length > definition.concurrency.max)
        violations.push('too many runs at once')
      return tables.unfinished.size === 0
    })
    // Frozen nodes wake, and must not change what the status says.
    await cluster.advance(12_000)
    await cluster.until(() => cluster.leader !== undefined)
    violations.push(...ids.flatMap((id) => violationsOf(cluster, id, definition)))
    const failed = ids.filter((id) => round < 3 && tables.runs.get(id).progress.status !== 'succeeded')
    // The node that took the request may freeze before it answers.
    const retried = failed.map((id) =>
      cluster
        .invoke('run.retry', { id, confirm: true })
        .catch((error) => error.code === 'outcome-unknown' || violations.push(error)),
    )
    await cluster.advance(15_000)
    await cluster.play(() => Promise.all(retried))
  }
  return { cluster, violations }
}

function violationsOf({ tables, effects }, id, { steps }) {
  const violations = []
  const { status } = tables.runs.get(id).progress
  const check = (holds, what) => holds || violations.push(`${id} is ${status}, but ${what}`)
  const tasks = tasksOf(tables, id)
  const tokenOf = (name) =>
    tasks.get(name).status === 'succeeded' ? JSON.parse(tasks.get(name).result).structuredContent.token : 0
  for (const [name, step] of Object.entries(steps)) {
    const calls = effects.filter(({ key }) => key.startsWith(`${id}/${name}`))
    const last = calls.findLast(({ result }) => result?.isError !== true)
    if (step.compensate && (status === 'compensated' || status === 'failed'))
      check(last?.tool !== 'write', `${name} is still in effect`)
    if (status !== 'succeeded') continue
    const tokens = step.dependsOn.map(tokenOf)
    const isWanted = step.when === undefined || tokens[0] % 2 === 0
    check(isWanted === (tasks.get(name).status !== 'skipped'), `${name} kept a stale condition`)
    if (tasks.get(name).status === 'succeeded')
      check(last.tool === 'write' && String(last.args.tokens) === String(tokens), `${name} used stale results`)
    else if (step.compensate && !tasks.get(name).isInDoubt) check(last?.tool !== 'write', `${name} is in effect`)
  }
  return violations
}

describe('retries and frozen nodes', () => {
  it.each(seeds)('the status of each run matches its effects (seed %i)', async (seed) => {
    const { cluster, violations } = await simulate(seed)
    expect(violations).toEqual([])
    const { groupSizes, groupQueue, slots } = cluster.tables
    expect([groupSizes.size, groupQueue.size, slots.size]).toEqual([0, 0, 0])
    expect(new Set(await cluster.digests()).size).toBe(1)
  })
})
