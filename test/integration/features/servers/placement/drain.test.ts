import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { drainHolds, forecastDrain } from '../../../../../src/features/servers/placement/core/drain.ts'
import { plan } from '../../../../../src/features/servers/placement/core/planner.ts'
import { scaled } from '../../../../scale.ts'

const server = (name, { on = null as string[] | null, ...rest } = {}) => ({
  name,
  replicas: 1,
  spread: null,
  leaseMs: 0,
  resources: {},
  toolResources: [],
  exclusion: ({ id }) => (on === null || on.includes(id) ? null : 'excluded'),
  ...rest,
})
const exclusive = { leaseMs: 1000 }

/** The planner, and nodes that start their replicas, publish them and close when nothing holds their drain. */
function world(ids: string[], servers, unplaced = []) {
  const records = new Map<string, { status: string; hasServed: boolean }>()
  const w = {
    nodes: ids.map((id) => ({ id, status: 'up', isClosed: false, labels: {}, capacity: {}, load: 0, isStable: false })),
    servers,
    unplaced,
    placements: new Map(),
    now: 0,
    /** How a start on the node ends. */
    starts: (_node: string) => 'ready',
    isReady: (name, node) => records.get(`${name}/${node}`)?.status === 'ready',
    hasFailed: (name, node) => records.get(`${name}/${node}`)?.status === 'failed',
    hasServed: (name, node) => records.get(`${name}/${node}`)?.hasServed === true,
    problemOf: (name, node) => (w.hasFailed(name, node) ? 'no such file' : ''),
    hasLeaseEnded: () => true,
    node: (id) => w.nodes.find((each) => each.id === id),
    serving: (name) => w.nodes.filter(({ id, isClosed }) => !isClosed && w.isReady(name, id)).map(({ id }) => id),
    drain(...drained: string[]) {
      for (const id of drained) w.node(id).status = 'draining'
      return w.settle()
    },
    runOn(id: string) {
      for (const each of [...servers, ...unplaced]) {
        const key = `${each.name}/${id}`
        const { assignments = [], failures = [] } = w.placements.get(each.name) ?? {}
        const isAssigned = assignments.some(({ node, state }) => node === id && state !== 'stopping')
        const hasServed = w.hasServed(each.name, id)
        if (unplaced.includes(each) ? each.exclusion({ id }) === null : isAssigned) {
          const status = w.isReady(each.name, id) ? 'ready' : w.starts(id)
          records.set(key, { status, hasServed: hasServed || status === 'ready' })
          if (isAssigned && status === 'failed' && !failures.some(({ node }) => node === id))
            w.placements.set(each.name, {
              ...w.placements.get(each.name),
              failures: [...failures, { node: id, at: w.now }],
            })
        } else if (hasServed && !ids.some((other) => other !== id && w.isReady(each.name, other)))
          records.set(key, { status: 'failed', hasServed })
        else records.delete(key)
      }
      if (w.node(id).status === 'draining' && drainHolds(w, id).length === 0) w.node(id).isClosed = true
    },
    planOnce() {
      for (const [name, next] of plan(w))
        w.placements.set(name, { ...next, assignments: next.assignments.map((each) => ({ ...each, epoch: 1 })) })
    },
    settle(stepMs = 0) {
      for (let round = 0; round < 30; round += 1) {
        w.now += stepMs
        w.planOnce()
        for (const id of ids) w.runOn(id)
      }
      return w
    },
  }
  return w.settle()
}

const abc = ['a', 'b', 'c']
const onlyOn = (host: string) => (node: string) => (node === host ? 'ready' : 'failed')
const failed = { server: 's', reason: 'its replacement did not start on c: no such file', isStuck: true }

describe('a drain', () => {
  it.each([{}, exclusive])('waits however long the replacement takes: %o', (options) => {
    const w = world(abc, [server('s', options)])
    w.starts = () => 'starting'
    w.drain('a').settle(60_000)
    expect(drainHolds(w, 'a')).toEqual([{ server: 's', reason: 'waiting for it to start on b', isStuck: false }])
    w.starts = () => 'ready'
    expect([w.settle().serving('s'), w.node('a').isClosed]).toEqual([['b'], true])
  })

  it.each([{}, exclusive])('keeps serving if no replacement starts, and says why: %o', (options) => {
    const w = world(abc, [server('s', options)])
    w.starts = onlyOn('a')
    expect([w.drain('a').serving('s'), drainHolds(w, 'a')]).toEqual([['a'], [failed]])
  })

  it('is not stuck for an observer that still takes the successor for draining', () => {
    const w = world(abc, [server('s')])
    w.drain('a')
    const nodes = w.nodes.map((node) => (node.id === 'b' ? { ...node, status: 'draining' } : node))
    const holds = drainHolds({ ...w, nodes, hasServed: () => true }, 'a')
    expect(holds).toMatchObject([{ server: 's', isStuck: false }])
  })

  it('interrupts an exclusive server only once, however slowly its successors fail', () => {
    const w = world(abc, [server('s', exclusive)])
    w.starts = onlyOn('a')
    w.node('a').status = 'draining'
    w.settle(400_000)
    w.starts = () => 'ready'
    expect(w.settle(400_000).serving('s')).toEqual(['a'])
  })

  it('fails for a replacement that does not start, even while another replica serves', () => {
    const w = world(abc, [server('s', { replicas: 2 })])
    w.starts = onlyOn('a')
    expect(drainHolds(w.drain('a'), 'a')).toEqual([failed])
  })

  it('is not held by a server that fails everywhere, runs on all nodes, or may run nowhere else', () => {
    const w = world(
      abc,
      [server('all', { replicas: 3 }), server('pinned', { on: ['a'] })],
      [server('each'), server('own', { on: ['a'] })],
    )
    expect(forecastDrain(w, 'a').map(({ server: name, kind }) => `${name} ${kind}`)).toEqual([
      'all shrinks',
      'pinned stops',
      'each shrinks',
      'own stops',
    ])
    expect(w.drain('a').node('a').isClosed).toBe(true)
    const broken = world(abc, [server('s')])
    Object.assign(broken, { isReady: () => false, starts: () => 'failed' })
    expect(broken.drain('a').node('a').isClosed).toBe(true)
  })

  it('holds one of two nodes that would each rely on the other', () => {
    const w = world(abc, [server('s', { replicas: 2, on: ['a', 'b'] })], [server('each', { on: ['a', 'b'] })])
    const reason = 'no other replica serves (a: draining)'
    w.drain('a')
    expect(forecastDrain(w, 'b')).toEqual(['s', 'each'].map((name) => ({ server: name, kind: 'blocks', reason })))
    expect([w.drain('b').serving('s'), w.serving('each')]).toEqual([['b'], ['b']])
    expect(drainHolds(w, 'b').map(({ isStuck }) => isStuck)).toEqual([true, true])
  })

  it('forecasts which of two servers gets the last free resource', () => {
    const gpu = { resources: { gpu: 1 } }
    const w = world(['a', 'b'], [server('s', gpu), server('t', gpu)])
    w.node('a').capacity = { gpu: 2 }
    w.settle().node('b').capacity = { gpu: 1 }
    const reason = 'no eligible node (a: draining; b: not enough free gpu)'
    expect(forecastDrain(w, 'a')).toEqual([
      { server: 's', kind: 'moves', reason: 'to b; it serves here until it is ready there' },
      { server: 't', kind: 'blocks', reason },
    ])
    expect(drainHolds(w.drain('a'), 'a')).toEqual([{ server: 't', reason, isStuck: true }])
  })

  it('never takes down a server that may run elsewhere, and never waits without saying that it is stuck', async () => {
    const ids = ['a', 'b', 'c', 'd']
    const options = fc.record({
      replicas: fc.integer({ min: 0, max: 3 }),
      isExclusive: fc.boolean(),
      on: fc.subarray(ids, { minLength: 2 }),
    })
    const event = fc.tuple(fc.constantFrom('plan', 'plan', 'run', 'run', 'run', 'drain'), fc.constantFrom(...ids))
    await fc.assert(
      fc.property(
        options,
        fc.subarray(ids),
        fc.array(event, { maxLength: 60, size: 'max' }),
        ({ replicas, isExclusive, on }, broken, events) => {
          const stopsFirst = isExclusive && replicas === 1
          const subject = server('s', { replicas, on, ...(stopsFirst && exclusive) })
          const w = replicas === 0 ? world(ids, [], [subject]) : world(ids, [subject])
          const hosts = w.serving('s')
          w.starts = (node) => (broken.includes(node) && !hosts.includes(node) ? 'failed' : 'ready')
          for (const [kind, id] of events) {
            if (kind === 'plan') w.planOnce()
            else if (kind === 'run') w.runOn(id)
            else w.node(id).status = 'draining'
            expect(stopsFirst || w.serving('s').length > 0).toBe(true)
          }
          expect(w.settle().serving('s')).not.toEqual([])
          const open = w.nodes.filter(({ status, isClosed }) => status === 'draining' && !isClosed)
          expect(open.flatMap(({ id }) => drainHolds(w, id)).filter(({ isStuck }) => !isStuck)).toEqual([])
        },
      ),
      { numRuns: scaled(375) },
    )
  })
})

it('does not say that a server waits to be placed once its replacement is ready', () => {
  const w = world(['a', 'b'], [server('s')])
  const [from] = w.serving('s')
  w.node(from).status = 'draining'
  const reasons = () => drainHolds(w, from).map(({ reason }) => reason)
  expect(reasons()).toEqual(['waiting for it to be placed'])
  w.planOnce()
  w.runOn(from === 'a' ? 'b' : 'a')
  expect(reasons()).toEqual(['waiting for it to stop'])
})
