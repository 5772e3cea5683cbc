import { describe, expect, it, onTestFinished } from 'vitest'
import { runExecute } from '../../../src/features/workflows/service/planning/operations.ts'
import { startWorkflows } from './workflow-cluster.ts'
import { quota } from '../world/cluster.ts'

const roles = { agent: 'client', other: 'client', ops: 'operator' }
const principal = { id: 'key:agent', roles: ['client'] }
const execute = (cluster, definition, { inputs = {}, ...options } = {}) =>
  cluster.call('run.execute', { definition, inputs }, { principal, ...options })
const finish = async (cluster, ...start) => cluster.reach((await execute(cluster, ...start)).id)
const step = { tool: 't', arguments: {} }

describe('a one-off run', () => {
  it('runs the example of its description as the caller, and leaves nothing once it is deleted', async () => {
    const cluster = await startWorkflows({ roles })
    cluster.serve = () => ({ structuredContent: { name: 'Oslo' } })
    const example = JSON.parse(/Example: (.*)/.exec(runExecute.description)[1])
    const run = await finish(cluster, example, { inputs: { city: 'o' } })
    expect(run).toMatchObject({
      workflow: 'once:workflow',
      startedBy: 'key:agent',
      outputs: { place: { name: 'Oslo' } },
    })
    expect(cluster.tables.workflows.size).toBe(0)
    await cluster.call('run.delete', { id: run.id })
    expect([cluster.tables.definitions.size, cluster.tables.quotaRuns.size]).toEqual([0, 0])
  })

  it('survives the loss of its owner, and leaves a stored workflow of its name alone', async () => {
    const cluster = await startWorkflows({ roles, nodes: 3 })
    const stored = await cluster.apply({ name: 'w', steps: { a: step } })
    const { id, owner } = await execute(cluster, 'name: w\nsteps:\n  a: {sleepMs: 5000}\n  b: {tool: t, dependsOn: a}')
    cluster.kill(owner)
    expect((await cluster.reach(id)).status).toBe('succeeded')
    expect([cluster.keys().length, cluster.tables.workflows.get('w').digest]).toEqual([1, stored.digest])
  })

  it('starts once for a key, and refuses the key for other steps', async () => {
    const cluster = await startWorkflows({ roles })
    const options = { idempotencyKey: 'k' }
    const { id } = await execute(cluster, { steps: { a: step } }, options)
    expect((await execute(cluster, { steps: { a: step } }, options)).id).toBe(id)
    await expect(execute(cluster, { steps: { b: step } }, options)).rejects.toThrow('already used')
    expect(cluster.tables.definitions.size).toBe(1)
  })

  it.each([
    [{ schedule: '* * * * *' }, 'workflow: schedule: applies only to a stored workflow'],
    [{ expose: true }, 'expose: applies only'],
    [{ concurrency: { max: 1 } }, 'concurrency: applies only'],
    [{ steps: { a: { ...step, resources: { gpu: 0 } } } }, 'steps.a.resources: needs the right'],
    [{ steps: { a: { workflow: 'w', forEach: [1] } } }, 'steps.a.forEach: needs the right'],
    [{ finally: { z: { ...step, until: 'false' } } }, 'finally.z.until: needs the right'],
    [{ steps: { a: step, b: { tool: 'missing' } } }, 'steps.b.tool: no server offers you the tool "missing"'],
    [{ steps: { a: { tool: 't', argumnts: {} } } }, 'did you mean "arguments"'],
    [{ steps: { a: { value: 'x'.repeat(70_000) } } }, 'your limit is 65536'],
    [{ steps: Object.fromEntries(Array.from({ length: 201 }, (_, n) => [`s${n}`, step])) }, '201 steps'],
  ])('refuses a definition before any step runs (%#)', async (change, message) => {
    const cluster = await startWorkflows({ roles })
    await expect(execute(cluster, { steps: { a: step }, ...change })).rejects.toThrow(message)
    expect([cluster.effects.length, cluster.tables.definitions.size]).toEqual([0, 0])
  })
})

describe('the quota of a client', () => {
  it('limits its unfinished runs, but not those of others', async () => {
    const cluster = await startWorkflows({ roles })
    const long = { steps: { a: { sleepMs: 1e7 } } }
    for (let count = 0; count < quota.unfinishedRuns; count++) await execute(cluster, long)
    await expect(execute(cluster, long)).rejects.toMatchObject({ code: 'overloaded' })
    await execute(cluster, long, cluster.as('other'))
    await execute(cluster, long, cluster.as('ops'))
    expect(cluster.tables.unfinished.size).toBe(quota.unfinishedRuns + 2)
  })

  it('keeps only its latest runs', async () => {
    const cluster = await startWorkflows({ roles })
    const ids = []
    for (let n = 0; n < quota.retainedRuns + 3; n++)
      ids.push((await finish(cluster, { steps: { a: { value: n } } })).id)
    expect(cluster.tables.specs.keys()).toEqual(ids.slice(3))
    expect(cluster.tables.definitions.size).toBe(quota.retainedRuns)
  })

  it.each([
    ['1000 forEach items', { a: { forEach: '${{ lists.range(1001) }}', value: 1 } }],
    ['300 updates', { a: { ...step, until: { condition: 'false', intervalMs: 0 } } }],
    ['33554432 bytes', { a: { forEach: '${{ lists.range(60) }}', value: '${{ inputs.text }}${{ item }}' } }],
  ])('fails a run beyond %s', async (limit, steps) => {
    const { updates } = quota
    Object.assign(quota, { updates: 300 })
    onTestFinished(() => void Object.assign(quota, { updates }))
    // The principal stands for no key, so a process of its own would be ended as revoked.
    const cluster = await startWorkflows({ roles, server: { isolation: 'shared' } })
    const { id } = await execute(cluster, { steps }, { inputs: { text: 'x'.repeat(900_000) } })
    await cluster.until(() => !cluster.tables.unfinished.has(id))
    expect(cluster.tables.runs.get(id).progress).toMatchObject({
      status: 'failed',
      error: { message: expect.stringContaining(limit) },
    })
  })
})

it('plans a definition without storing it, and keeps stored workflows from a client', async () => {
  const cluster = await startWorkflows({ roles })
  const inputs = { type: 'object', required: ['hidden'] }
  await cluster.apply({ name: 'w', inputs, steps: { a: step } })
  const plan = (input, caller = principal) => cluster.call('workflow.preview', input, { principal: caller })
  const definition = { steps: { a: step, b: { workflow: 'w' }, c: { ...step, dependsOn: ['a', 'b'] } } }
  expect(await plan({ definition })).toMatchObject({ stages: [['a', 'b'], ['c']], warnings: [] })
  expect((await plan({ definition }, cluster.as('admin').principal)).warnings.join()).toContain('hidden')
  await expect(plan({ name: 'w' })).rejects.toMatchObject({ code: 'denied' })
  expect(await plan({ name: 'w' }, cluster.as('admin').principal)).toMatchObject({ inputs })
  await expect(plan({})).rejects.toThrow('give either')
})
