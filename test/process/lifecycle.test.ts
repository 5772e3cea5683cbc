import { expect, it } from 'vitest'
import { defaultLimits } from '../../src/mcp/upstream/limits.ts'
import { ProcessLifecycle } from '../../src/process/lifecycle.ts'
import { Random } from '../../src/std/random.ts'

function lifecycle(restart = 'never', transport = 'stdio') {
  const owner = { restart }
  const life = new ProcessLifecycle({
    transport,
    restart: () => owner.restart,
    limits: defaultLimits,
    random: new Random(1),
  })
  const handle = (kinds: string, nowMs = 0) => kinds.split(' ').map((kind) => life.handle({ kind }, nowMs))
  return {
    life,
    owner,
    handle,
    lose: (nowMs = 0, isRenewable = false) => life.handle({ kind: 'lost', isRenewable }, nowMs),
  }
}

it('has one attempt at a time, and none after a stop', () => {
  const effects = lifecycle().handle('open open cleared open connected close open stop open')
  expect(effects).toEqual(['clear', null, 'start', null, null, 'end', 'clear', 'end', null])
})

it('lets a call restart a working process at once, but not one that keeps exiting', () => {
  const { life, handle, lose } = lifecycle()
  const holds = [0, 1000, 70_000].map((lostAt) => {
    handle('open cleared connected', Math.min(lostAt, 1000))
    lose(lostAt)
    return life.holdAt(lostAt)?.kind
  })
  expect([holds, life.wakeAt]).toEqual([[undefined, 'refuse', undefined], Infinity])
})

it('restarts after the backoff only if its owner still wants that', () => {
  const { life, owner, handle, lose } = lifecycle('always')
  handle('open cleared')
  lose()
  expect([...handle('tick', life.wakeAt - 1), ...handle('tick cleared', life.wakeAt)]).toEqual([null, 'clear', 'start'])
  lose()
  owner.restart = 'never'
  expect([...handle('tick', life.wakeAt), life.wakeAt]).toEqual([null, Infinity])
})

it('leaves a program that never starts to the next call', () => {
  const { handle, lose } = lifecycle('always')
  const effects = Array.from({ length: 11 }, () => (handle('open cleared'), lose()))
  expect(effects.indexOf('give-up')).toBe(defaultLimits.restartsMax)
})

it('renews the first lost session at once, and makes calls wait for the next', () => {
  const { life, handle, lose } = lifecycle('renewable', 'http')
  handle('open cleared connected')
  lose(0, true)
  expect(handle('tick cleared connected')).toEqual(['clear', 'start', null])
  lose(0, true)
  expect(life.holdAt(0)).toEqual({ kind: 'wait', ms: life.wakeAt })
})
