import { describe, expect, it } from 'vitest'
import { CatchUp } from '../../src/state/catch-up.ts'

describe('CatchUp', () => {
  it('finishes when a read succeeds under a leader, however many failed before', async () => {
    const did: string[] = []
    let leader = false
    let failures = 1
    const catchUp = new CatchUp({
      hasLeader: () => leader,
      read: async () => {
        did.push('read')
        failures -= 1
        if (failures >= 0) throw new Error('the leader has changed')
      },
      done: () => did.push('done'),
    })
    await catchUp.look()
    expect([catchUp.isDone, did]).toEqual([false, []])
    leader = true
    await Promise.all([catchUp.look(), catchUp.look()])
    expect([catchUp.isDone, did]).toEqual([false, ['read']])
    await catchUp.look()
    await catchUp.look()
    expect([catchUp.isDone, did]).toEqual([true, ['read', 'read', 'done']])
  })
})
