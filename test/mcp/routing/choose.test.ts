import { describe, expect, it } from 'vitest'
import { routingOver } from './router-under-test.ts'
import { View } from '../../../src/mcp/routing/view.ts'
import type { Member } from '../../../src/model/cluster/member.ts'
import type { Replica } from '../../../src/model/server/replica.ts'
import type { NodeId, ServerName } from '../../../src/model/ids.ts'
import { indexed, member, replica } from './replicas.ts'

const server = 'files' as ServerName
const everyone = [member('n1'), member('n2'), member('n3')]
const three = ['n1', 'n2', 'n3'].map((node) => replica({ server: 'files', node }))

function viewFromN1(
  replicas: readonly Replica[],
  reachable: readonly string[] = ['n2', 'n3'],
  members = everyone,
  draining: readonly string[] = [],
): View {
  return new View({
    self: 'n1' as NodeId,
    state: indexed({ catalogVersion: 1, members: () => members, replicas: () => replicas }),
    reachable: (node) => reachable.includes(node),
    draining: (node) => draining.includes(node),
    liveness: () => 'alive',
  })
}

/** The nodes in the order in which a call that fails everywhere tries them. */
function order(router, { name = server, affinity = null } = {}) {
  const failed = []
  for (;;) {
    const route = router.of(name)
    const target = route.choose({ policy: route.policy, affinity, demand: null, failed, full: [], only: null }, 0)
    if (target instanceof Error) return target
    if (failed.includes(target.node)) return failed
    failed.push(target.node)
  }
}

function nodes(view: View, router = routingOver(view).router): readonly string[] | string {
  const found = order(router)
  return found instanceof Error ? found.message : found
}

describe('the choice of a replica', () => {
  it('rotates, with the other replicas as fallbacks', () => {
    const view = viewFromN1(three)
    const { router } = routingOver(view)
    expect(Array.from({ length: 4 }, () => nodes(view, router))).toEqual([
      ['n1', 'n2', 'n3'],
      ['n2', 'n3', 'n1'],
      ['n3', 'n1', 'n2'],
      ['n1', 'n2', 'n3'],
    ])
  })

  it('rotates separately for each server', () => {
    const view = viewFromN1([...three, ...['n1', 'n2'].map((node) => replica({ server: 'sql', node }))])
    const { router } = routingOver(view)
    nodes(view, router)
    expect(order(router, { name: 'sql' })).toEqual(['n1', 'n2'])
  })

  it.each<[string, readonly string[], readonly string[][]]>([
    [
      'one drains',
      ['n2'],
      [
        ['n1', 'n3', 'n2'],
        ['n3', 'n1', 'n2'],
      ],
    ],
    [
      'this one drains',
      ['n1'],
      [
        ['n2', 'n3', 'n1'],
        ['n3', 'n2', 'n1'],
      ],
    ],
    [
      'all but one drain',
      ['n1', 'n3'],
      [
        ['n2', 'n1', 'n3'],
        ['n2', 'n3', 'n1'],
      ],
    ],
    [
      'all drain',
      ['n1', 'n2', 'n3'],
      [
        ['n1', 'n2', 'n3'],
        ['n2', 'n3', 'n1'],
        ['n3', 'n1', 'n2'],
      ],
    ],
    [
      'one drains that is out of reach or has it not',
      ['n9'],
      [
        ['n1', 'n2', 'n3'],
        ['n2', 'n3', 'n1'],
      ],
    ],
  ])('rotates with draining nodes last when %s', (_, draining, turns) => {
    const view = viewFromN1(three, ['n2', 'n3'], everyone, draining)
    const { router } = routingOver(view)
    expect(turns.map(() => nodes(view, router))).toEqual(turns)
  })

  it('uses a draining node if there is no other', () => {
    const only = three.filter((each) => each.node === 'n2')
    expect(nodes(viewFromN1(only, ['n2', 'n3'], everyone, ['n2']))).toEqual(['n2'])
    expect(nodes(viewFromN1(three.slice(1), ['n2'], everyone, ['n2']))).toEqual(['n2'])
  })

  it.each<[string, readonly Replica[], readonly string[], readonly Member[]]>([
    ['an unreachable node', three, ['n3'], everyone],
    [
      'a replica that is not ready',
      [...three.filter((each) => each.node !== 'n2'), replica({ server: 'files', node: 'n2', status: 'starting' })],
      ['n2', 'n3'],
      everyone,
    ],
    ['a replica of an older generation', three, ['n2', 'n3'], [member('n1'), member('n2', 2), member('n3')]],
    ['a node that is not in the directory', three, ['n2', 'n3'], [member('n1'), member('n3')]],
  ])('excludes %s', (_, replicas, reachable, members) => {
    expect(nodes(viewFromN1(replicas, reachable, [...members]))).toEqual(['n1', 'n3'])
  })

  it.each<[string, readonly Replica[], string]>([
    ['nobody has it', [], 'server files is unknown or is not running on any node'],
    [
      'its nodes are out of reach',
      [replica({ server: 'files', node: 'n2' }), replica({ server: 'files', node: 'n3' })],
      'server files has no available replica: node n2 is unreachable from node n1; node n3 is unreachable from node n1',
    ],
    [
      'it has failed',
      [replica({ server: 'files', node: 'n1', status: 'failed', reason: 'exit code 3' })],
      'server files has no available replica: failed on node n1 (exit code 3)',
    ],
    [
      'one is starting and one is out of reach',
      [replica({ server: 'files', node: 'n1', status: 'starting' }), replica({ server: 'files', node: 'n2' })],
      'server files has no available replica: starting on node n1; node n2 is unreachable from node n1',
    ],
  ])('explains the failure when %s', (_, replicas, sentence) => {
    expect(nodes(viewFromN1(replicas, []))).toBe(sentence)
  })

  it('returns a retryable error for a server whose node has just restarted', () => {
    const view = viewFromN1([replica({ server: 'files', node: 'n2' })], ['n2'], [member('n1'), member('n2', 2)])
    const why = 'failed on node n2 (its node has restarted and has not reported it yet)'
    expect(order(routingOver(view).router)).toMatchObject({
      retry: 'after',
      message: `server files has no available replica: ${why}`,
    })
  })

  it('is refreshed only when the catalog version changes', () => {
    const state = indexed({ catalogVersion: 1, members: () => everyone, replicas: (): readonly Replica[] => [] })
    const view = new View({
      self: 'n1' as NodeId,
      state,
      reachable: () => true,
      draining: () => false,
      liveness: () => 'alive',
    })
    expect(view.replicasOf(server)).toEqual([])
    state.replicas = () => three
    expect(view.replicasOf(server)).toEqual([])
    state.catalogVersion = 2
    expect(view.replicasOf(server)).toEqual(three)
  })

  it('keeps the list of a server when only other servers change', () => {
    const state = indexed({ catalogVersion: 1, members: () => everyone, replicas: () => three })
    const view = new View({ self: 'n1', state })
    const before = view.replicasOf(server)
    Object.assign(state, { catalogVersion: 2, replicas: () => [...three, replica({ server: 'sql', node: 'n1' })] })
    expect(view.replicasOf(server)).toBe(before)
    Object.assign(state, { catalogVersion: 3, replicas: () => three.slice(0, 2) })
    expect(view.replicasOf(server)).toEqual(three.slice(0, 2))
  })
})

describe('the choice of a replica for a session', () => {
  const chosen = (view: View, session: string, pin?: string): readonly string[] => {
    return order(routingOver(view).router, { affinity: { key: session, pin } })
  }
  const sessions = Array.from({ length: 300 }, (_, at) => `session-${at}`)

  it('is the same on every node', () => {
    const fromN3 = new View({
      self: 'n3' as NodeId,
      state: indexed({ catalogVersion: 1, members: () => everyone, replicas: () => three.toReversed() }),
      reachable: () => true,
      draining: () => false,
      liveness: () => 'alive',
    })
    for (const session of sessions) expect(chosen(viewFromN1(three), session)).toEqual(chosen(fromN3, session))
  })

  it('spreads sessions over the nodes and moves only those of a lost node', () => {
    const before = sessions.map((session) => chosen(viewFromN1(three), session)[0])
    const after = sessions.map((session) => chosen(viewFromN1(three, ['n3']), session)[0])
    for (const node of ['n1', 'n2', 'n3']) expect(before.filter((each) => each === node).length).toBeGreaterThan(70)
    for (const [at, node] of before.entries()) expect(after[at]).toBe(node === 'n2' ? after[at] : node)
    expect(after).not.toContain('n2')
  })

  it('is the pinned node, unless it is unavailable or is draining while another is not', () => {
    for (const session of sessions.slice(0, 20)) {
      expect(chosen(viewFromN1(three), session, 'n2')[0]).toBe('n2')
      expect(chosen(viewFromN1(three, ['n2', 'n3'], everyone, ['n2']), session, 'n2').at(-1)).toBe('n2')
      expect(chosen(viewFromN1(three, ['n2', 'n3'], everyone, ['n1', 'n2', 'n3']), session, 'n2')[0]).toBe('n2')
      expect(chosen(viewFromN1(three, ['n3']), session, 'n2')).not.toContain('n2')
      expect(chosen(viewFromN1(three.slice(0, 1)), session, 'n2')).toEqual(['n1'])
    }
  })

  it('avoids draining nodes for a session without a pin', () => {
    for (const session of sessions.slice(0, 50)) {
      const nodesInOrder = chosen(viewFromN1(three, ['n2', 'n3'], everyone, ['n1', 'n2']), session)
      expect(nodesInOrder[0]).toBe('n3')
      expect(nodesInOrder).toHaveLength(3)
    }
  })
})
