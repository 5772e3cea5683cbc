import { EventEmitter } from 'node:events'
import type { ServerResponse } from 'node:http'
import { describe, expect, it } from 'vitest'
import { Deadline } from '../../../src/api/http/deadline.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

function client(destroyed = false): ServerResponse & EventEmitter {
  return Object.assign(new EventEmitter(), { destroyed }) as ServerResponse & EventEmitter
}

const late = (): OperatingError => new OperatingError('timeout', 'too late')
const aborted = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => {
    if (signal.aborted) resolve(signal.reason)
    signal.addEventListener('abort', () => resolve(signal.reason))
  })

describe('the signal of a step', () => {
  it('is aborted when the client disconnects, even before the step reads it', async () => {
    const [there, gone] = [client(), client(true)]
    const clock = new ManualClock()
    const step = new Deadline({ clock, timeoutMs: 1000, client: there }).step(late, ({ signal }) => aborted(signal))
    there.emit('close')
    expect(await step).toMatchObject({ name: 'AbortError' })
    const deadline = new Deadline({ clock, timeoutMs: 1000, client: gone })
    expect(await deadline.step(late, ({ signal }) => Promise.resolve(signal.aborted))).toBe(true)
    expect([clock.timers, there.listenerCount('close'), gone.listenerCount('close')]).toEqual([0, 0, 0])
  })

  it('is aborted on timeout, and the step can still report a more precise error', async () => {
    const [clock, there] = [new ManualClock(), client()]
    const deadline = new Deadline({ clock, timeoutMs: 1000, client: there })
    const better = deadline.step(late, async ({ signal }) => `after ${String(await aborted(signal))}`)
    const worse = deadline.step(late, () => new Promise(() => undefined))
    clock.advance(1000)
    expect(await better).toContain('too late')
    expect(there.listenerCount('close')).toBe(0)
    await expect(worse).rejects.toMatchObject({ code: 'timeout' })
  })
})
