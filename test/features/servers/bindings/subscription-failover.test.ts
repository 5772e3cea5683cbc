import { describe, expect, it } from 'vitest'
import { failOverSubscriptions } from '../../../../src/features/servers/bindings/subscription-failover.ts'
import { View } from '../../../../src/mcp/routing/view.ts'
import type { Member } from '../../../../src/model/cluster/member.ts'
import type { Replica } from '../../../../src/model/server/replica.ts'
import type { SessionRecord } from '../../../../src/model/client-session.ts'
import type { StateReader } from '../../../../src/features/cluster-state/reader.ts'
import type { NodeId, ServerName, SessionId } from '../../../../src/model/ids.ts'
import { indexed } from '../../../mcp/routing/replicas.ts'

const [n1, n2, n3] = ['n1', 'n2', 'n3'] as [NodeId, NodeId, NodeId]
const files = 'files' as ServerName

/** A leader that sees three nodes with the server, and a session whose subscription is pinned to the first. */
function leader(options: { isLeader?: boolean; subscriptions?: string[] } = {}) {
  const replicas = [n1, n2, n3].map((node) => ({ node, generation: 1, server: files, status: 'ready' }) as Replica)
  const members = replicas.map(({ node, generation }) => ({ node, generation }) as Member)
  const subscriptions = (options.subscriptions ?? ['a:']).map((uri) => ({ server: files, uri }))
  const session = { id: 's' as SessionId, subscriptions } as unknown as SessionRecord
  const unreachable = new Set<NodeId>()
  const alive = new Set<NodeId>()
  const pins: NodeId[] = [n1]
  let check: () => void = () => undefined
  const state: Partial<StateReader> = {
    clientSessions: () => [session],
    catalogVersion: 1,
    replicas: () => replicas,
    members: () => members,
  }
  failOverSubscriptions({
    state: state as StateReader,
    view: new View({
      self: 'n4' as NodeId,
      state: indexed(state as StateReader),
      reachable: (node) => !unreachable.has(node),
      draining: () => false,
      liveness: (node) => (alive.has(node) ? 'alive' : 'suspect'),
    }),
    sessions: {
      distancesOf: () => undefined,
      pinOf: () => pins.at(-1),
      pin: (_session, _server, node) => void pins.push(node),
    },
    isLeader: () => options.isLeader ?? true,
    clock: {
      after(_ms, fire) {
        check = fire
        return { cancel: () => undefined }
      },
    },
  })
  return { pins, unreachable, alive, check: () => check() }
}

describe('subscriptions pinned to a node', () => {
  it('stay while that node accepts calls', () => {
    const { pins, check } = leader()
    for (let times = 0; times < 3; times += 1) check()
    expect(pins).toEqual([n1])
  })

  it('move once to another node when theirs accepts no calls in consecutive checks', () => {
    const { pins, unreachable, check } = leader()
    unreachable.add(n1)
    check()
    expect(pins).toEqual([n1])
    for (let times = 0; times < 3; times += 1) check()
    expect(pins).toHaveLength(2)
    expect([n2, n3]).toContain(pins[1])
  })

  it('stay when their node accepts calls again by the next check', () => {
    const { pins, unreachable, check } = leader()
    for (const isAway of [true, false, true, false]) {
      if (isAway) unreachable.add(n1)
      else unreachable.delete(n1)
      check()
    }
    expect(pins).toEqual([n1])
  })

  it("stay when only the leader's link to their node is down, until the node is declared dead", () => {
    const { pins, unreachable, alive, check } = leader()
    unreachable.add(n1)
    alive.add(n1)
    for (let times = 0; times < 3; times += 1) check()
    expect(pins).toEqual([n1])
    alive.delete(n1)
    for (let times = 0; times < 2; times += 1) check()
    expect(pins).toHaveLength(2)
  })

  it('stay when no node can take them', () => {
    const { pins, unreachable, check } = leader()
    for (const node of [n1, n2, n3]) unreachable.add(node)
    for (let times = 0; times < 3; times += 1) check()
    expect(pins).toEqual([n1])
  })

  it.each([
    ['a node that does not lead', { isLeader: false }],
    ['a session without subscriptions', { subscriptions: [] }],
  ])('are not moved by, or for, %s', (_what, options) => {
    const { pins, unreachable, check } = leader(options)
    unreachable.add(n1)
    for (let times = 0; times < 3; times += 1) check()
    expect(pins).toEqual([n1])
  })
})
