import { setImmediate as nextTurn } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { silentLog } from '../../../../src/std/log/log.ts'
import { Draining } from '../../../../src/features/cluster/drain/draining.ts'
import { ActiveWork } from '../../../../src/features/cluster/drain/traffic.ts'
import type { Drain } from '../../../../src/model/cluster/member.ts'
import type { NodeId } from '../../../../src/model/ids.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'

const limitMs = 8000
const n2 = 'n2' as NodeId

/** A drain under the test's control. `did` lists its actions in order. */
function makeDraining() {
  const clock = new ManualClock()
  const traffic = new ActiveWork(clock)
  const world = {
    wanted: null as Drain | null,
    sessions: 0,
    isHeld: false,
    successors: [] as NodeId[],
    transferFails: false,
    leaveFails: 0,
    leaveError: new OperatingError('no-leader', 'no leader is known'),
  }
  const did: string[] = []
  const draining = new Draining({
    node: 'n1' as NodeId,
    limitMs,
    traffic,
    sessions: () => world.sessions,
    wanted: () => world.wanted,
    isHeld: () => world.isHeld,
    successors: () => world.successors,
    transferLeadership: async (to) => {
      did.push(`hand over to ${to}`)
      if (world.transferFails) throw new OperatingError('timeout', 'nobody took over')
      world.successors = []
    },
    publish: (how) => did.push(`say ${how}`),
    abandon: () => did.push('abandon'),
    leave: async () => {
      did.push('leave')
      world.leaveFails -= 1
      if (world.leaveFails >= 0) throw world.leaveError
    },
    left: () => did.push('left'),
    clock,
    log: silentLog,
  })
  return { clock, traffic, world, did, draining }
}

describe('a drain', () => {
  it('goes on to leave once it is told to ignore what holds it', () => {
    const { clock, world, did, draining } = makeDraining()
    Object.assign(world, { wanted: 'leave', isHeld: true })
    draining.reconcile()
    clock.advance(10 * limitMs)
    expect(did).not.toContain('leave')
    draining.ignoreHolds()
    clock.advance(limitMs)
    expect(did).toContain('leave')
  })

  it('refuses new sessions at once, finishes after one idle second, and can be cancelled', () => {
    const { clock, traffic, world, did, draining } = makeDraining()
    traffic.begin()
    world.wanted = 'drain'
    draining.reconcile()
    expect([draining.accepts, draining.acceptsCalls, did]).toEqual(['known-sessions', true, ['say draining']])
    expect(draining.reason).toBe(
      'this node is being drained: it accepts no new sessions; to cancel: quorate node drain n1 --cancel',
    )
    clock.advance(2000)
    traffic.begin()
    traffic.end()
    traffic.end()
    clock.advance(999)
    expect(draining.phase).toBe('draining')
    clock.advance(1)
    expect([draining.phase, draining.accepts, draining.acceptsCalls]).toEqual(['drained', 'nothing', false])
    expect(did).toEqual(['say draining', 'say drained', 'abandon'])
    world.wanted = null
    draining.reconcile()
    expect([draining.accepts, draining.reason, clock.timers]).toEqual(['everything', null, 0])
    expect(did.at(-1)).toBe('say serving')
  })

  it.each(['drain', 'leave'] as const)(
    'accepts calls while a server holds its %s, and then has its whole timeout',
    (wanted) => {
      const { clock, traffic, world, did, draining } = makeDraining()
      Object.assign(world, { wanted, isHeld: true })
      traffic.begin()
      draining.reconcile()
      clock.advance(100 * limitMs)
      expect([draining.condition, did]).toEqual(['draining', ['say draining']])
      world.isHeld = false
      clock.advance(limitMs / 2)
      expect(draining.condition).toBe('draining')
      clock.advance(limitMs)
      expect(did).toContain('say drained')
    },
  )

  it('keeps its timeout after a signal, whatever holds it', () => {
    const { clock, traffic, world, draining } = makeDraining()
    Object.assign(world, { wanted: 'drain', isHeld: true })
    traffic.begin()
    draining.reconcile()
    clock.advance(100 * limitMs)
    void draining.stop()
    clock.advance(limitMs - 1)
    expect(draining.phase).toBe('closing')
    clock.advance(1)
    expect(draining.phase).toBe('drained')
  })

  it('lets the outcome of its last call reach the caller before it abandons calls', () => {
    const { clock, traffic, world, did, draining } = makeDraining()
    traffic.begin()
    world.wanted = 'drain'
    draining.reconcile()
    clock.advance(limitMs * 0.75)
    traffic.end()
    expect(did).not.toContain('abandon')
    clock.advance(1)
    expect([draining.phase, did.at(-1)]).toEqual(['drained', 'abandon'])
  })

  it('accepts no calls in the last quarter of its timeout, and ends at the timeout', () => {
    const { clock, traffic, world, did, draining } = makeDraining()
    traffic.begin()
    world.wanted = 'drain'
    draining.reconcile()
    clock.advance(limitMs * 0.75)
    expect([draining.accepts, draining.acceptsCalls]).toEqual(['endings', false])
    clock.advance(limitMs * 0.25)
    expect([draining.phase, did.at(-1)]).toEqual(['drained', 'abandon'])
  })

  it('transfers leadership before it finishes, and retries until that succeeds', async () => {
    const { clock, world, did, draining } = makeDraining()
    Object.assign(world, { successors: [n2], transferFails: true })
    draining.reconcile()
    expect(did).toEqual([])
    world.wanted = 'drain'
    draining.reconcile()
    draining.reconcile()
    await nextTurn()
    expect([draining.phase, did]).toEqual(['draining', ['say draining', 'hand over to n2']])
    world.transferFails = false
    clock.advance(1000)
    await nextTurn()
    expect([draining.phase, did.slice(2)]).toEqual(['drained', ['hand over to n2', 'say drained', 'abandon']])
    // Elected again.
    world.successors = [n2]
    draining.reconcile()
    await nextTurn()
    expect(did.filter((each) => each.startsWith('hand over'))).toHaveLength(3)
  })

  it('of a leaving node ends with its removal, however often that is refused', async () => {
    const { clock, world, did, draining } = makeDraining()
    Object.assign(world, { wanted: 'leave', leaveFails: 2 })
    draining.reconcile()
    for (let n = 0; n < 3; n += 1) {
      await nextTurn()
      clock.advance(1000)
    }
    await nextTurn()
    expect(did.slice(3)).toEqual(['leave', 'leave', 'leave', 'left'])
    expect(clock.timers).toBe(0)
  })

  it('of a leaving node can be cancelled if its removal was refused, and reports the reason', async () => {
    const { clock, world, did, draining } = makeDraining()
    Object.assign(world, { wanted: 'leave', leaveFails: 9 })
    draining.reconcile()
    await nextTurn()
    expect(draining.reason).toBe(
      'this node cannot leave the cluster yet: no leader is known; to cancel: quorate node drain n1 --cancel',
    )
    world.wanted = null
    draining.reconcile()
    expect([draining.phase, did.at(-1), clock.timers]).toEqual(['serving', 'say serving', 0])
    clock.advance(5000)
    await nextTurn()
    expect(did.filter((each) => each === 'leave')).toHaveLength(1)
  })

  it('of a leaving node cannot be cancelled once the outcome of its removal is unknown', async () => {
    const { clock, world, draining } = makeDraining()
    Object.assign(world, { wanted: 'leave', leaveFails: 9 })
    world.leaveError = new OperatingError('outcome-unknown', 'no outcome')
    draining.reconcile()
    await nextTurn()
    world.leaveError = new OperatingError('change-under-way', 'another change')
    clock.advance(1000)
    await nextTurn()
    world.wanted = null
    draining.reconcile()
    expect(draining.phase).toBe('leaving')
  })

  it('of a leaving node succeeds if it first learns of its removal from the others', async () => {
    const { clock, world, did, draining } = makeDraining()
    expect(draining.removed()).toBe(false)
    Object.assign(world, { wanted: 'leave', leaveFails: 1 })
    draining.reconcile()
    await nextTurn()
    expect([draining.removed(), did.at(-1), clock.timers]).toEqual([true, 'left', 0])
  })

  it('of a leaving node cannot be cancelled during its removal, which runs once', async () => {
    const { world, did, draining } = makeDraining()
    world.wanted = 'leave'
    draining.reconcile()
    world.wanted = null
    draining.reconcile()
    expect([draining.phase, draining.removed()]).toEqual(['leaving', true])
    await nextTurn()
    expect(did.slice(3)).toEqual(['leave', 'left'])
  })

  it('of a stopping process ends at once when nothing is in flight, without a leadership transfer', async () => {
    const { clock, world, did, draining } = makeDraining()
    world.successors = [n2]
    expect(draining.isBusy).toBe(false)
    await draining.stop()
    expect([draining.phase, did, clock.timers]).toEqual(['drained', ['say draining', 'say drained', 'abandon'], 0])
  })

  it.each<[string, (parts: ReturnType<typeof makeDraining>) => void]>([
    ['a request is in flight', ({ traffic }) => traffic.begin()],
    ['a client has a session', ({ world }) => (world.sessions = 1)],
    ['a forwarded call has just ended', ({ traffic }) => void traffic.during(() => Promise.resolve())],
  ])('of a stopping process waits while %s', async (_, prepare) => {
    const parts = makeDraining()
    prepare(parts)
    await nextTurn()
    expect(parts.draining.isBusy).toBe(true)
    let isOver = false
    void parts.draining.stop().then(() => (isOver = true))
    await nextTurn()
    expect(isOver).toBe(false)
    parts.clock.advance(limitMs)
    await nextTurn()
    expect(isOver).toBe(true)
  })

  it('counts a forwarded call for as long as it runs', async () => {
    const { traffic } = makeDraining()
    expect([await traffic.during(async () => traffic.active), traffic.active]).toEqual([1, 0])
  })

  it('that is closed while it waits to leave leaves no timer', async () => {
    const { clock, world, draining } = makeDraining()
    Object.assign(world, { wanted: 'leave', leaveFails: 9 })
    draining.reconcile()
    await nextTurn()
    expect(clock.timers).toBe(1)
    draining.close()
    expect(clock.timers).toBe(0)
  })

  it('that is closed leaves no timer', async () => {
    const { clock, traffic, world, draining } = makeDraining()
    traffic.begin()
    Object.assign(world, { wanted: 'drain', successors: [n2], transferFails: true })
    draining.reconcile()
    await nextTurn()
    draining.close()
    traffic.end()
    draining.reconcile()
    expect(clock.timers).toBe(0)
  })
})
