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
    await catchUp.check()
    expect([catchUp.isDone, did]).toEqual([false, []])
    leader = true
    await Promise.all([catchUp.check(), catchUp.check()])
    expect([catchUp.isDone, did]).toEqual([false, ['read']])
    await catchUp.check()
    await catchUp.check()
    expect([catchUp.isDone, did]).toEqual([true, ['read', 'read', 'done']])
  })
})
