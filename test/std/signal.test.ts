import { describe, expect, it } from 'vitest'
import { LightSignal } from '../../src/std/signal.ts'
import type { Signal } from '../../src/std/signal.ts'

describe.each<[string, () => { signal: Signal; abort: (reason: unknown) => void }]>([
  [
    'LightSignal',
    () => {
      const signal = new LightSignal()
      return { signal, abort: (reason) => signal.abort(reason) }
    },
  ],
  [
    'AbortSignal',
    () => {
      const controller = new AbortController()
      return { signal: controller.signal, abort: (reason) => controller.abort(reason) }
    },
  ],
])('%s', (_, make) => {
  it('calls each listener once, in order, and keeps the first reason', () => {
    const { signal, abort } = make()
    const seen: string[] = []
    signal.addEventListener('abort', () => seen.push(`one ${String(signal.aborted)} ${String(signal.reason)}`))
    signal.addEventListener('abort', () => seen.push('two'), { once: true })
    expect(signal.aborted).toBe(false)
    abort('first')
    abort('second')
    expect(seen).toEqual(['one true first', 'two'])
    expect(signal.reason).toBe('first')
  })

  it('skips listeners that were removed, even by another listener, or added later', () => {
    const { signal, abort } = make()
    const seen: string[] = []
    const [first, third] = [(): unknown => seen.push('first'), (): unknown => seen.push('third')]
    signal.removeEventListener('abort', first)
    signal.addEventListener('abort', first)
    signal.removeEventListener('abort', first)
    signal.addEventListener('abort', () => {
      seen.push('second')
      signal.removeEventListener('abort', third)
      signal.addEventListener('abort', () => seen.push('late'))
    })
    signal.addEventListener('abort', third)
    abort(null)
    signal.addEventListener('abort', () => seen.push('later'))
    expect(seen).toEqual(['second'])
  })
})
