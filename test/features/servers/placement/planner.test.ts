import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { headroom } from '../../../../src/features/servers/placement/core/headroom.ts'
import { Liveness } from '../../../../src/features/servers/placement/core/liveness.ts'
import { isCounted } from '../../../../src/features/servers/placement/core/model.ts'
import { plan } from '../../../../src/features/servers/placement/core/planner.ts'
import { recordDuration } from '../../../durations.ts'
import { scaled } from '../../../scale.ts'
import { seedOr } from '../../../seeds.ts'

const node = (id, rest = {}) => ({ id, status: 'up', labels: {}, capacity: {}, load: 0, isStable: true, ...rest })
const server = (name, rest = {}) => ({
  name,
  replicas: 1,
  spread: null,
  leaseMs: 0,
  resources: {},
  toolResources: [],
  exclusion: () => null,
  ...rest,
})
const many = (length, make) => Array.from({ length }, (_, at) => make(at))

/** The planner's input, with each plan applied to it. */
function world(nodes, servers) {
  const w = {
    nodes,
    servers,
    placements: new Map(),
    now: 0,
    isReady: (_server, _node) => true,
    hasLeaseEnded: () => true,
    step() {
      const changes = plan(w)
      for (const [name, next] of changes)
        w.placements.set(name, { ...next, assignments: next.assignments.map((each) => ({ ...each, epoch: 1 })) })
      return changes.size
    },
    settle() {
      for (let steps = 0; w.step() > 0; steps += 1) expect(steps).toBeLessThan(100)
      return w
    },
    of: (name) => w.placements.get(name)?.assignments ?? [],
    states: (name) =>
      w
        .of(name)
        .map((each) => `${each.node}:${each.state}`)
        .join(' '),
    on: (id) => servers.filter(({ name }) => w.of(name).some((each) => each.node === id)),
  }
  return w.settle()
}

describe('the planner', () => {
  it('spreads over zones, and restores the spread when a zone returns', () => {
    const nodes = ['a', 'a', 'b'].map((zone, at) => node(`n${at}`, { labels: { zone } }))
    const w = world(nodes, [server('s', { replicas: 2, spread: 'zone' })])
    expect(w.states('s')).toBe('n0:active n2:active')
    nodes[2].status = 'down'
    expect(w.settle().states('s')).toBe('n0:active n1:active')
    nodes[2].status = 'up'
    expect(w.settle().states('s')).toBe('n0:active n2:active')
  })

  it("prefers nodes that can run the server's tools, then idle ones", () => {
    const nodes = [node('busy', { load: 1, capacity: { gpu: 2 } }), node('idle')]
    expect(world(nodes, [server('s')]).states('s')).toBe('idle:active')
    expect(world(nodes, [server('s', { toolResources: [{ gpu: 2 }] })]).states('s')).toBe('busy:active')
  })

  it('explains what does not fit, now and after the loss of a node', () => {
    const nodes = [node('a', { capacity: { gpu: 2 } }), node('b', { capacity: { gpu: 2 } })]
    const w = world(
      nodes,
      many(4, (at) => server(`s${at}`, { resources: { gpu: at < 3 ? 1 : 2 } })),
    )
    expect(w.placements.get('s3').pending).toEqual({ count: 1, reason: 'no eligible node (a, b: not enough free gpu)' })
    expect(headroom(w).map(({ unplaced }) => unplaced.map((each) => each.server))).toEqual([['s2'], ['s1']])
  })

  it('keeps a draining replica until its replacement is ready, and for good if that never starts', () => {
    const w = world([node('a'), node('b')], [server('s')])
    w.isReady = (_, id) => id === 'a'
    w.nodes[0].status = 'draining'
    expect(w.settle().states('s')).toBe('a:leaving b:active')
    w.placements.get('s').failures = [{ node: 'b', at: 0 }]
    expect(w.settle().states('s')).toBe('a:stranded')
    Object.assign(w, { now: 300_000, isReady: () => true })
    expect(w.settle().states('s')).toBe('b:active')
  })

  it('waits for the lease of an exclusive replica, also after the server was removed and added again', () => {
    const w = world([node('a'), node('b')], [server('s', { leaseMs: 1000 })])
    w.hasLeaseEnded = () => false
    w.nodes[0].status = 'down'
    for (const replicas of [0, 1]) {
      w.servers[0].replicas = replicas
      expect(w.settle().states('s')).toBe('a:stopping')
    }
    w.hasLeaseEnded = () => true
    expect(w.settle().states('s')).toBe('b:active')
  })

  it('gives a new node its share once it is stable', () => {
    const w = world(
      [node('a'), node('b')],
      many(30, (at) => server(`s${at}`)),
    )
    w.nodes.push(node('c', { isStable: false }))
    expect(w.step()).toBe(0)
    w.nodes[2].isStable = true
    expect(w.step()).toBe(8)
    expect(w.settle().nodes.map(({ id }) => w.on(id).length)).toEqual([10, 10, 10])
  })

  it('never exceeds capacity or the count of exclusive replicas, and always settles', async () => {
    const nodes = fc.array(
      fc.record({ labels: fc.constantFrom({}, { zone: 'a' }, { zone: 'b' }), capacity: fc.record({ gpu: fc.nat(5) }) }),
      { minLength: 1, maxLength: 6 },
    )
    const servers = fc.array(
      fc.record({
        replicas: fc.nat(4),
        leaseMs: fc.nat(1),
        spread: fc.constantFrom(null, 'zone'),
        resources: fc.record({ gpu: fc.nat(2) }),
      }),
    )
    const events = fc.array(fc.tuple(fc.nat(5), fc.constantFrom('up', 'down', 'draining', 'suspect'), fc.boolean()))
    const property = fc.property(nodes, servers, events, (ns, ss, es) => {
      const w = world(
        ns.map((rest, at) => node(`n${at}`, rest)),
        ss.map((rest, at) => server(`s${at}`, rest)),
      )
      for (const [at, status, isFast] of [...es, [0, 'up', true]]) {
        w.nodes[at % ns.length].status = status
        w.isReady = w.hasLeaseEnded = () => isFast
        w.step()
        for (const { id, capacity } of w.nodes)
          expect(w.on(id).reduce((sum, { resources }) => sum + resources.gpu, 0)).toBeLessThanOrEqual(capacity.gpu)
        expect(w.servers.filter(({ name, leaseMs, replicas }) => leaseMs > 0 && w.of(name).length > replicas)).toEqual(
          [],
        )
      }
      w.settle()
      for (const { name, replicas } of w.servers)
        expect(w.of(name).filter(isCounted).length + (w.placements.get(name)?.pending?.count ?? 0)).toBe(replicas)
      expect(w.nodes.filter(({ id, status }) => status === 'down' && w.on(id).length > 0)).toEqual([])
    })
    await fc.assert(property, { seed: seedOr(20), numRuns: scaled(200) })
  })

  it('places 3,000 replicas evenly on 1,000 nodes, and moves only those of a lost node', () => {
    const nodes = many(1000, (at) => node(`n${at}`, { labels: { zone: `z${at % 5}` } }))
    const w = world(
      nodes,
      many(1000, (at) => server(`s${at}`, { replicas: 3, spread: 'zone' })),
    )
    expect(new Set(headroom(w).map(({ replicas, fits }) => `${replicas} ${fits}`))).toEqual(new Set(['3 true']))
    nodes[7].status = 'down'
    const startedAt = performance.now()
    expect(w.step()).toBe(3)
    w.settle()
    recordDuration(performance.now() - startedAt, 100)
  })
})

it('declares a node down sooner when its link is closed too', () => {
  const liveness = new Liveness()
  const contacts = [true, false].map((isLinked) => ({
    id: `${isLinked}`,
    isLinked,
    isHeard: false,
    isDraining: false,
    hasProfile: true,
  }))
  const at = (ms) =>
    liveness
      .evaluate(contacts, ms)
      .verdicts.map(({ status }) => status)
      .join(' ')
  expect([0, 500, 3000].map(at)).toEqual(['suspect suspect', 'suspect down', 'down down'])
})
