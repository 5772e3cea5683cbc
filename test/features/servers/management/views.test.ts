import { describe, expect, it } from 'vitest'
import { buildCatalog } from '../../../../src/mcp/routing/catalog.ts'
import type { Command } from '../../../../src/features/cluster-state/command.ts'
import { ClusterState } from '../../../../src/features/cluster-state/state.ts'
import type { NodeId, ServerName } from '../../../../src/model/ids.ts'
import { reasonFor } from '../../../../src/model/server/replica.ts'
import type { Offer } from '../../../../src/model/server/offer.ts'
import { member, offer, replica } from '../../../mcp/routing/replicas.ts'
import { serverViews } from '../../../../src/features/servers/management/views.ts'

const partsOf = (state) => ({
  node: 'n1',
  registry: { entries: new Map() },
  replicas: () => state.replicasByServer(),
  placementOf: () => undefined,
  absences: () => [],
  routingOf: () => [],
  absenceOf: () => null,
  openBreakers: () => [],
  outageOf: () => undefined,
  failingSubjects: () => new Map(),
})

describe('the view of a server', () => {
  it('shows a replica on an unreachable node as failed, whatever that node last published', () => {
    const state = new ClusterState()
    for (const node of ['n1', 'n2'] as NodeId[]) {
      const addresses = { http: 'h:1', peer: 'h:2', raft: 'h:3' }
      const common = { node, generation: 1 }
      const commands: Command[] = [
        { kind: 'member-set', member: { ...common, addresses, labels: {}, version: '1', startedAt: 1 } },
        {
          kind: 'replica-set',
          replica: {
            ...common,
            server: `on-${node}` as ServerName,
            transport: 'stdio',
            status: 'ready',
            reason: '',
            priority: 0,
            offer: null,
            isolation: 'shared',
            whenUnavailable: 'keep',
            groups: [],
          },
        },
      ]
      for (const command of commands) {
        state.apply({ index: state.appliedIndex + 1, time: 1, command: { command, idempotencyKey: null } })
      }
    }
    let reached = true
    const views = () =>
      serverViews({ ...partsOf(state), catalog: () => buildCatalog([]), reachable: (node) => node === 'n1' || reached })
    const states = (): unknown => views().map(({ name, status, replicas }) => [name, status, replicas[0]?.reason])
    expect(states()).toEqual([
      ['on-n1', 'ready', ''],
      ['on-n2', 'ready', ''],
    ])
    reached = false
    expect(states()).toEqual([
      ['on-n1', 'ready', ''],
      ['on-n2', 'failed', 'its node can not be reached from node n1'],
    ])
  })

  const waiting = { count: 1, reason: 'waiting' }
  it.each([
    ['its replica stops for a move', { n1: 'stopping' }, waiting, null, 'pending', 'stopping'],
    ['its successor has not reported yet', { n2: 'active' }, null, null, 'pending', 'stopping'],
    ['its successor starts', { n2: 'active' }, null, 'starting', 'starting', 'stopping'],
    ['its successor has failed', { n2: 'active' }, null, 'failed', 'failed', 'stopping'],
    ['no node can take it', {}, waiting, null, 'failed', 'failed'],
    ['its node has lost the lease', { n1: 'active' }, null, null, 'failed', 'failed'],
  ])('has the right status while %s', (_, states, pending, successor, status, phase) => {
    const records = [
      replica({ server: 'a', node: 'n1', status: 'failed', reason: reasonFor.moved }),
      ...(successor ? [replica({ server: 'a', node: 'n2', status: successor })] : []),
    ]
    const assignments = Object.entries(states).map(([node, state]) => ({ node, state, reason: '' }))
    const [view] = serverViews({
      ...partsOf(null),
      registry: { entries: new Map([['a', { name: 'a', placement: { replicas: 1 }, policy: {} }]]) },
      replicas: () => new Map([['a', new Map(records.map((each) => [each.node, each]))]]),
      placementOf: () => ({ assignments, pending }),
      catalog: () => buildCatalog([]),
      reachable: () => true,
    })
    expect([view.status, view.isServing, view.replicas[0].phase]).toEqual([status, false, phase])
  })

  it('lists the entries that are hidden at every URL by a name collision', () => {
    const resources = (...uris: string[]): Offer => offer({ resources: JSON.stringify(uris.map((uri) => ({ uri }))) })
    const replicas = [
      replica({ server: 'a', node: 'n1', groups: ['g'], offer: resources('x://1') }),
      replica({ server: 'b', node: 'n1', groups: ['g'], offer: resources('x://1', 'x://2') }),
    ]
    const state = new ClusterState()
    const commands: Command[] = [
      { kind: 'member-set', member: member('n1') },
      ...replicas.map((each) => ({ kind: 'replica-set', replica: each }) as const),
    ]
    for (const command of commands)
      state.apply({ index: state.appliedIndex + 1, time: 1, command: { command, idempotencyKey: null } })
    const views = () => serverViews({ ...partsOf(state), catalog: () => buildCatalog(replicas), reachable: () => true })
    const clash = { list: 'resources', name: 'x://1', own: 'x://1', shown: 'a' }
    expect(views().map(({ name, hidden }) => [name, hidden])).toEqual([
      ['a', []],
      [
        'b',
        [
          { path: '/mcp', ...clash },
          { path: '/mcp/group/g', ...clash },
        ],
      ],
    ])
  })
})
