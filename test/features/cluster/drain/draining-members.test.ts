import { describe, expect, it } from 'vitest'
import type { KeyChange } from '../../../../src/cluster/gossip/effects.ts'
import { DrainingMembers } from '../../../../src/features/cluster/drain/draining-members.ts'
import type { Drain } from '../../../../src/model/cluster/member.ts'
import type { NodeId } from '../../../../src/model/ids.ts'

const n2 = 'n2' as NodeId
const keyChange = (value: string | null, more: Partial<KeyChange> = {}): KeyChange => ({
  owner: n2,
  generation: 1,
  class: 'state',
  key: 'draining',
  value,
  ...more,
})

describe('draining members', () => {
  it('include nodes with a requested drain and nodes that gossip one', () => {
    const wanted = new Map<NodeId, Drain>([['n3' as NodeId, 'leave']])
    const members = new DrainingMembers(() => wanted)
    expect([members.has(n2), members.has('n3' as NodeId)]).toEqual([false, true])
    members.record(keyChange('drained'))
    expect(members.has(n2)).toBe(true)
    members.record(keyChange('false'))
    expect(members.has(n2)).toBe(false)
  })

  it('report each change once, and none for a departed node', () => {
    const members = new DrainingMembers(() => new Map())
    const told = ['false', 'draining', 'draining', 'drained', 'false', 'draining', null, 'false'].map((value) =>
      members.record(keyChange(value)),
    )
    expect(told).toEqual([null, 'draining', null, 'drained', 'serving', 'draining', null, null])
    expect(members.has(n2)).toBe(false)
  })

  it('include nodes that gossiped a drain before the subscription', () => {
    const members = new DrainingMembers(() => new Map())
    const listeners: ((change: KeyChange) => void)[] = []
    const changes: string[] = []
    const said = new Map([['draining', 'draining']])
    const gossip = {
      members: () => [{ node: n2, generation: 1 }],
      published: () => ({ state: said }),
      onChange: (listener: (change: KeyChange) => void) => listeners.push(listener),
    }
    members.follow(gossip, (node, how) => changes.push(`${node} ${how}`))
    expect([members.has(n2), changes]).toEqual([true, []])
    for (const value of ['draining', 'drained']) for (const listener of listeners) listener(keyChange(value))
    expect(changes).toEqual(['n2 drained'])
  })

  it('serve their sessions without a request, unless they stop', () => {
    const members = new DrainingMembers(() => new Map())
    members.record(keyChange('draining'))
    expect(members.servesSessions(n2)).toBe(true)
    members.record(keyChange('true', { key: 'draining.stopping' }))
    expect(members.servesSessions(n2)).toBe(false)
    // The next generation of the node starts without the key.
    members.record(keyChange(null, { key: 'draining.stopping' }))
    expect(members.servesSessions(n2)).toBe(true)
    members.record(keyChange('drained'))
    expect(members.servesSessions(n2)).toBe(false)
  })

  it('ignore other gossip keys', () => {
    const members = new DrainingMembers(() => new Map())
    expect(members.record(keyChange('draining', { key: 'role' }))).toBe(null)
    expect(members.record(keyChange('draining', { class: 'gauge' }))).toBe(null)
    expect(members.has(n2)).toBe(false)
  })
})
