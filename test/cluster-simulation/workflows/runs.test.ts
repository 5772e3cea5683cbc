import { beforeEach, describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

let cluster
beforeEach(async () => {
  cluster = await startWorkflows()
})

const call = (args = {}, options = {}) => ({ tool: 't', arguments: args, ...options })
const undoable = (args = {}, options = {}) => call(args, { compensate: call(), ...options })
const chain = (steps) =>
  Object.fromEntries(
    Object.entries(steps).map(([name, step], at, all) => [name, { dependsOn: all[at - 1]?.[0], ...step }]),
  )
const statuses = (run) => Object.values(run.steps).map(({ status }) => status)
const failWhere = (pattern) =>
  (cluster.serve = ({ key, args }) => ({ structuredContent: args, isError: pattern.test(key) }))
/** Messages and commits take a few milliseconds. */
const about = (ms) => expect.closeTo(ms, -1.5)
const started = (count = 1) => cluster.until(() => cluster.effects.length >= count)

describe('steps', () => {
  it('passes values on, never evaluates data, and runs the dependents of a skipped step', async () => {
    const steps = {
      a: call({ text: '${{ inputs.text }}', n: 1 }),
      b: call({}, { when: 'steps.a.output.n > 1' }),
      c: call({ text: 'got ${{ steps.a.output.text }}', b: '${{ steps.b.output }}' }),
    }
    const run = await cluster.run({ steps, outputs: '${{ steps.c.output }}' }, { text: '${{ 1 + 1 }}' })
    expect(statuses(run)).toEqual(['succeeded', 'skipped', 'succeeded'])
    expect(run.outputs).toEqual({ text: 'got ${{ 1 + 1 }}', b: null })
  })

  it('spends one commit per step, whose size does not grow with the run', async () => {
    await cluster.run({ steps: chain(Object.fromEntries(Array.from({ length: 200 }, (_, at) => [`s${at}`, call()]))) })
    const updates = cluster.log.filter(({ command }) => command === 'update' || command === 'startWithTurn')
    expect(updates).toHaveLength(201)
    expect(Math.max(...updates.map(({ bytes }) => bytes))).toBeLessThan(800)
  })

  it('starts independent steps at once and reports it', async () => {
    const { id } = await cluster.run({
      steps: { a: call({ ms: 2000 }), b: call({ ms: 1900 }), c: call({ ms: 2000 }, { dependsOn: ['a', 'b'] }) },
    })
    const report = await cluster.call('run.report', { id })
    expect(report).toMatchObject({
      calls: 3,
      retries: 0,
      callMs: about(5900),
      criticalPath: ['a', 'c'],
      criticalPathMs: about(4000),
    })
    expect(report.parallelEfficiency).toBeGreaterThan(0.97)
    expect(await cluster.call('workflow.plan', { name: 'w' })).toMatchObject({
      stages: [['a', 'b'], ['c']],
      estimateMs: about(4000),
    })
  })

  it('retries an error only on request, with backoff and one key', async () => {
    const run = await cluster.run({ steps: { a: call({ fail: true }, { retry: { maxAttempts: 3, delayMs: 1000 } }) } })
    expect(run).toMatchObject({
      status: 'failed',
      error: { code: 'tool-error', step: 'a' },
      steps: { a: { attempts: 3 } },
    })
    expect(cluster.keys()).toEqual(['a', 'a', 'a'])
    const [first, second, third] = cluster.effects.map(({ startedAt }) => startedAt)
    expect([second - first, third - second]).toEqual([about(1000), about(2000)])
    expect((await cluster.run({ steps: { a: call({ fail: true }, { idempotent: true }) } })).steps.a.attempts).toBe(1)
  })

  it('fans out within the limit and keeps the order of the items', async () => {
    const a = call(
      { ms: '${{ item }}', at: '${{ index }}' },
      { forEach: [900, 0, 300, 100], when: 'item > 0', concurrencyMax: 2 },
    )
    const run = await cluster.run({
      steps: { a, none: call({}, { forEach: [] }) },
      outputs: '${{ steps.a.output + steps.none.output }}',
    })
    expect(run.outputs).toEqual([{ ms: 900, at: 0 }, null, { ms: 300, at: 2 }, { ms: 100, at: 3 }])
    expect(cluster.effects[2].startedAt - cluster.effects[0].startedAt).toBeGreaterThan(300)
  })

  it('splits a wide fan-out over several commands and refuses one beyond the limit', async () => {
    const steps = { a: call({ pad: '"'.repeat(1900) }, { forEach: 'inputs.list', concurrencyMax: 1000 }) }
    expect((await cluster.run({ steps }, { list: Array(400).fill(0) })).steps.a).toMatchObject({
      status: 'succeeded',
      attempts: 400,
    })
    expect((await cluster.run({ steps }, { list: Array(10_001).fill(0) })).error.message).toMatch(/limit is 10000/)
  })

  it('yields between items whose expressions are costly', async () => {
    const a = call({}, { forEach: [1, 2, 3], when: '!inputs.all(x, inputs.all(y, item > 0))' })
    await cluster.run({ steps: { a } }, Array(170).fill(0))
    expect(cluster.log.filter(({ command }) => command === 'update').length).toBeGreaterThanOrEqual(3)
  })

  it('polls one replica under one reservation, with a key per poll', async () => {
    cluster = await startWorkflows({ nodes: 3, config: { node: { capacity: { gpu: 2 } } } })
    const held = () =>
      cluster.nodes.reduce((sum, { parts }) => sum + (parts.servers.admission.usage().inUse.gpu ?? 0), 0)
    cluster.serve = () => ({ structuredContent: { polls: cluster.effects.length, held: held() } })
    const run = await cluster.run({
      steps: { a: call({}, { until: '${{ steps.a.output.polls == 3 }}', resources: { gpu: 1 } }) },
    })
    await cluster.advance(100)
    expect([run.steps.a.output.held, held()]).toEqual([1, 0])
    expect(cluster.keys()).toEqual(['a', 'a/poll-1', 'a/poll-2'])
    expect(new Set(cluster.effects.map(({ node }) => node)).size).toBe(1)
  })

  it.each([
    [{ steps: { a: call({}, { until: 'false', timeoutMs: 3000 }) } }, /still false/],
    [{ steps: { a: { approval: {}, timeoutMs: 3000 } } }, /approval timed out/],
    [{ steps: { a: { sleepMs: 9000 } }, timeoutMs: 3000 }, /run timed out/],
    [{ steps: { a: call({ x: '${{ inputs.missing }}' }) } }, /missing/],
    [{ steps: { a: call({}, { when: '"yes"' }) } }, /true or false/],
    [{ steps: { a: call() }, outputs: { x: '${{ steps.a.output.x }}' } }, /^outputs/],
    [{ steps: { a: { workflow: 'w' } }, concurrencyMax: 1 }, /nested deeper/],
    [{ steps: { a: { workflow: 'other' } } }, /"other" not found/],
  ])('fails %j', async (definition, message) => {
    expect(await cluster.run(definition)).toMatchObject({
      status: 'failed',
      error: { message: expect.stringMatching(message) },
    })
  })

  it('waits for a server within the timeout', async () => {
    await cluster.serveOn([])
    const definition = { steps: { a: call({}, { timeoutMs: 5000 }) } }
    expect((await cluster.run(definition)).error.code).toBe('server-unavailable')
    const id = await cluster.start({ steps: { a: call({}, { timeoutMs: 60_000 }) } })
    await cluster.advance(3000)
    await cluster.serveOn(['n1'])
    expect((await cluster.reach(id)).steps.a).toMatchObject({ status: 'succeeded', attempts: 1 })
  })

  it('keeps the definition and the order that a run started with', async () => {
    cluster = await startWorkflows({ nodes: 3, server: { tools: { t: { requires: ['u'] } } } })
    const id = await cluster.start({ steps: { a: call(), nap: { sleepMs: 5000 }, b: { tool: 'u', dependsOn: 'nap' } } })
    for (const node of cluster.nodes) {
      delete node.config.mcpServers.s.tools
      await cluster.call('config.reload', {}, { node })
    }
    await cluster.apply({ steps: { other: call() } })
    await cluster.call('workflow.delete', { name: 'w' })
    cluster.kill(cluster.tables.runs.get(id).owner.node)
    await cluster.reach(id, 'succeeded')
    expect(cluster.keys()).toEqual(['b', 'a'])
  })
})

describe('rollback', () => {
  const saga = {
    steps: chain({ a: undoable(), b: call(), c: undoable(), d: undoable() }),
    finally: { z: call({ was: '${{ run.status }}' }) },
  }

  it('undoes in reverse order; a retry redoes what failed, was undone or depends on that', async () => {
    failWhere(/d$/)
    const run = await cluster.run(saga)
    expect(statuses(run)).toEqual(['compensated', 'succeeded', 'compensated', 'failed', 'succeeded'])
    expect([run.status, run.steps.z.output.was]).toEqual(['compensated', 'compensated'])
    failWhere(/never/)
    await cluster.call('run.retry', { id: run.id, confirm: true })
    await cluster.reach(run.id, 'succeeded')
    expect(cluster.keys().join(' ')).toBe(
      'a b c d c:compensate a:compensate z a/round-1 b/round-1 c/round-1 d z/round-1',
    )
  })

  it.each([
    ['run.retry', {}, 'c:compensate z c:compensate a:compensate'],
    ['run.resolve', { outcome: 'succeeded' }, 'c:compensate z a:compensate'],
  ])('stops at a failed compensation and continues after %s', async (operation, input, keys) => {
    failWhere(/d$|c:compensate/)
    const run = await cluster.run(saga)
    expect(run).toMatchObject({
      status: 'compensation-failed',
      steps: { c: { compensation: { error: { code: 'tool-error' } } } },
    })
    failWhere(/never/)
    await cluster.call(operation, { id: run.id, ...input })
    await cluster.reach(run.id, 'compensated')
    expect(cluster.keys().slice(4).join(' ')).toBe(keys)
  })

  it('cancels a plain call, but lets a compensable one finish and undoes it', async () => {
    const id = await cluster.start({
      steps: { a: undoable({ ms: 2000 }), b: call({ ms: 99_000 }), c: { approval: {} } },
    })
    await started(2)
    await cluster.call('run.cancel', { id })
    expect(statuses(await cluster.reach(id, 'cancelled'))).toEqual(['compensated', 'cancelled', 'cancelled'])
    expect(cluster.effects.filter(({ isCancelled }) => isCancelled).map(({ key }) => key)).toEqual([`${id}/b`])
  })

  it('refuses to keep a finished item when a retry changes the list', async () => {
    cluster.serve = ({ key }) => ({ structuredContent: { key }, isError: key.endsWith('b[1]') })
    const { id } = await cluster.run({ steps: { a: undoable(), b: call({}, { forEach: '[steps.a.output.key, 2]' }) } })
    await cluster.call('run.retry', { id, keep: ['b'] })
    expect((await cluster.reach(id)).error.message).toMatch(/item 0 .* has changed/)
  })

  it('runs every finally step, even after one that failed', async () => {
    const run = await cluster.run({ steps: { a: undoable() }, finally: chain({ y: call({ fail: true }), z: call() }) })
    expect([run.status, ...statuses(run)]).toEqual(['failed', 'succeeded', 'failed', 'succeeded'])
  })

  it('rolls a child back with its parent and retries it in place', async () => {
    await cluster.apply({
      name: 'child',
      steps: chain({ x: call(), y: undoable({ n: '${{ inputs.n }}' }) }),
      outputs: 'steps.y.output',
    })
    failWhere(/b$/)
    const { id } = await cluster.run({
      steps: { a: { workflow: 'child', inputs: { n: 7 } }, b: call('${{ steps.a.output }}') },
    })
    failWhere(/never/)
    await cluster.call('run.retry', { id })
    expect((await cluster.reach(id, 'succeeded')).steps.b.output).toEqual({ n: 7 })
    expect(cluster.keys().join(' ')).toBe('x y b y:compensate y/round-1 b')
    await cluster.call('run.delete', { id })
    expect([cluster.tables.runs.size, cluster.tables.tasks.size]).toEqual([0, 0])
  })
})

describe('control', () => {
  it('pauses and resumes', async () => {
    const id = await cluster.start({ steps: chain({ a: call({ ms: 1000 }), b: call() }) })
    await started()
    expect((await cluster.call('run.pause', { id })).status).toBe('paused')
    await cluster.advance(10_000)
    expect(cluster.keys()).toEqual(['a'])
    await cluster.call('run.resume', { id })
    await cluster.reach(id, 'succeeded')
    await expect(cluster.call('run.pause', { id })).rejects.toMatchObject({ code: 'conflict' })
  })

  it('frees the slot of a waiting run and queues it again when it is approved', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    await cluster.apply({
      concurrencyMax: 1,
      steps: chain({ ok: { approval: { message: 'Go?' } }, a: call({ ms: 5000 }) }),
    })
    const runs = []
    for (const node of cluster.nodes) runs.push(await cluster.call('workflow.run', { name: 'w', wait: true }, { node }))
    expect(runs.map(({ status, steps }) => `${status} ${steps.ok.message}`)).toEqual(Array(3).fill('waiting Go?'))
    expect(new Set(runs.map(({ owner }) => owner)).size).toBe(3)
    expect((await cluster.call('run.approve', { id: runs[0].id })).status).toBe('running')
    expect((await cluster.call('run.approve', { id: runs[1].id })).status).toBe('queued')
    expect((await cluster.call('run.reject', { id: runs[2].id, comment: 'no' })).error.message).toBe('rejected: no')
    await cluster.reach(runs[1].id, 'succeeded')
    expect(cluster.effects[1].startedAt).toBeGreaterThan(cluster.effects[0].endedAt)
  })

  it('pauses on an unknown outcome until it is resolved', async () => {
    cluster.serve = () => 'unknown'
    const id = await cluster.start({ steps: { a: call({}, { retry: { maxAttempts: 5 } }) }, outputs: 'steps.a.output' })
    await cluster.reach(id, 'paused')
    await expect(cluster.call('run.resume', { id })).rejects.toThrow(/resolve/)
    await cluster.call('run.resolve', { id, outcome: 'succeeded', output: { found: 1 } })
    expect([(await cluster.reach(id)).outputs, cluster.keys()]).toEqual([{ found: 1 }, ['a']])
    expect((await cluster.run({ steps: { a: call({}, { onUnknown: 'fail' }) } })).error.code).toBe('outcome-unknown')
    expect((await cluster.run({ steps: { a: call({}, { idempotent: true }) } })).steps.a.attempts).toBe(3)
  })

  it('scopes keys and runs by principal, and calls tools as that principal', async () => {
    cluster = await startWorkflows({ roles: { a: 'client', b: 'client', c: 'admin' } })
    await cluster.apply({ steps: { a: call() } })
    const { as } = cluster
    const start = (who, inputs = {}) =>
      cluster.call('workflow.run', { name: 'w', inputs, wait: true }, { ...as(who), idempotencyKey: 'k' })
    const { id } = await start('a')
    expect((await start('a')).id).toBe(id)
    expect((await start('b')).id).not.toBe(id)
    expect(cluster.effects.map(({ context }) => context.principal.id)).toEqual(['key:a', 'key:b'])
    await expect(start('a', { other: 1 })).rejects.toThrow(/different inputs/)
    for (const name of ['run.show', 'run.report', 'run.cancel'])
      await expect(cluster.call(name, { id }, as('b'))).rejects.toThrow(/not found/)
    expect((await cluster.call('run.show', { id }, as('c'))).startedBy).toBe('key:a')
  })
})

describe('fail-over', () => {
  it.each(Array.from({ length: 8 }, (_, at) => at * 7))(
    'continues without a pause when the owner dies after %i ms',
    async (ms) => {
      cluster = await startWorkflows({ nodes: 3 })
      const [owner, host] = cluster.nodes.filter((node) => node !== cluster.leader)
      await cluster.serveOn([host.id])
      await cluster.apply({ steps: chain({ a: call(), b: call(), c: call() }) })
      const { id } = await cluster.call('workflow.run', { name: 'w' }, { node: owner })
      await cluster.advance(ms)
      cluster.kill(cluster.tables.runs.get(id).owner.node)
      const run = await cluster.reach(id, 'succeeded')
      expect(cluster.keys()).toEqual(['a', 'b', 'c'])
      expect(run.finishedAt - run.createdAt).toBeLessThan(2000)
    },
  )

  it('collects a call in flight when the leader that owns the run dies', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    const owner = cluster.leader
    await cluster.serveOn([cluster.nodes.find((node) => node !== owner).id])
    const id = await cluster.start({ steps: chain({ a: call(), b: call({ ms: 1000 }), c: call() }) })
    await started(2)
    expect(cluster.tables.runs.get(id).owner.node).toBe(owner.id)
    cluster.kill(owner.id)
    await cluster.reach(id, 'succeeded')
    expect(cluster.keys()).toEqual(['a', 'b', 'c'])
  })

  it('resumes by itself when a node that was cut off returns with the result', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    await cluster.serveOn(['n3'])
    const id = await cluster.start({ steps: { a: call({ ms: 1000 }) } })
    await started()
    cluster.cut('n3')
    await cluster.reach(id, 'paused')
    cluster.connect('n3')
    await cluster.reach(id, 'succeeded')
    expect(cluster.keys()).toEqual(['a'])
  })

  it('fires each tick of a schedule once while leaders change', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    const first = Math.ceil(cluster.now / 10_000) * 10_000
    await cluster.apply({ schedule: '*/10 * * * * *', steps: { a: { sleepMs: 1 } } })
    for (let tick = 0; tick < 6; tick++) {
      await cluster.advance(first + tick * 10_001 - cluster.now)
      const { id } = cluster.leader
      cluster.kill(id)
      cluster.after(4000, () => cluster.restart(id))
    }
    await cluster.advance(5000)
    expect(cluster.tables.specs.values().map(({ scheduledAt }) => (scheduledAt - first) / 10_000)).toEqual([
      0, 1, 2, 3, 4, 5,
    ])
  })

  it('does nothing after a restore until runs and schedules are resumed', async () => {
    const id = await cluster.start({
      schedule: '* * * * *',
      steps: chain({ a: call({ ms: 5000 }, { idempotent: true }), b: call() }),
    })
    await started()
    await cluster.restoreBackup()
    await cluster.advance(70_000)
    expect([cluster.keys(), cluster.tables.runs.size]).toEqual([['a'], 1])
    await cluster.call('run.resume', { id })
    await cluster.reach(id, 'succeeded')
    await cluster.call('workflow.resume', { name: 'w' })
    await cluster.advance(60_000)
    expect(cluster.tables.runs.size).toBe(2)
  })
})

describe('data', () => {
  it('has a large result on a majority, and not in the log, when its step finishes', async () => {
    cluster = await startWorkflows({ nodes: 3 })
    await cluster.serveOn(['n1'])
    cluster.serve = () => ({ structuredContent: { data: 'x'.repeat(3e6) } })
    const id = await cluster.start({
      steps: chain({ a: call(), nap: { sleepMs: 100 } }),
      outputs: 'size(steps.a.output.data)',
    })
    await cluster.until(() => cluster.tables.tasks.get(`${id}/a`)?.status === 'succeeded')
    cluster.kill('n1')
    expect((await cluster.reach(id)).outputs).toBe(3e6)
    expect(Math.max(...cluster.log.map(({ bytes }) => bytes))).toBeLessThan(2000)
  })

  it.each([
    [['n1'], 'succeeded'],
    [['n1', 'n2', 'n3'], 'failed'],
  ])('after a blob is lost on %j, the run has %s', async (nodes, status) => {
    cluster = await startWorkflows({ nodes: 3 })
    const id = await cluster.start(
      { steps: { nap: { sleepMs: 9000 } }, outputs: 'size(inputs.data)' },
      { data: 'x'.repeat(9000) },
    )
    await cluster.advance(3000)
    for (const { disk, dataDir } of nodes.map(cluster.node)) disk.system.remove(`${dataDir}/blobs`)
    cluster.expectedErrors.add('stored-data-lost')
    expect((await cluster.reach(id)).status).toBe(status)
    expect(cluster.cluster.lines.some(({ event }) => event === 'stored-data-lost')).toBe(status === 'failed')
  })

  it('deletes runs with their data by count and by age', async () => {
    cluster = await startWorkflows({ nodes: 3, config: { workflows: { retainedRunsMax: 2, retentionMs: 60_000 } } })
    const ids = []
    for (let count = 0; count < 4; count++)
      ids.unshift((await cluster.run({ steps: { a: call({ pad: 'x'.repeat(9000) }) } })).id)
    await cluster.call('workflow.delete', { name: 'w' })
    await cluster.advance(5000)
    expect((await cluster.call('run.list', {})).runs.map(({ id }) => id)).toEqual(ids.slice(0, 2))
    await cluster.skip(60_000)
    await cluster.advance(5000)
    expect(Object.keys(cluster.tables).filter((name) => cluster.tables[name].size > 0)).toEqual([])
    expect(cluster.blobs()).toEqual([[], [], []])
  })
})
