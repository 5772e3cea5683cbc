import dns, { type LookupAddress, type LookupOptions } from 'node:dns'
import type { LookupFunction } from 'node:net'
import { realClock, type Clock } from '../clock.ts'

/**
 * DNS lookups that keep one slow name from starving the others. Node resolves only two names at a time and cannot
 * cancel a lookup. Therefore callers share one lookup per name, a slow failure is cached briefly, and a name that
 * resolved recently falls back to its last addresses while its lookup is delayed.
 */
export function makeSharedLookup(resolve: Resolve, clock: Clock): LookupFunction {
  const inFlight = new Map<string, Set<Callback>>()
  const recent = new Map<string, { error: Error | null; addresses: LookupAddress[]; expiresAt: number }>()

  const start = (key: string, hostname: string, options: LookupOptions): void => {
    const startedAt = clock.monotonic()
    resolve(hostname, { ...options, all: true }, (error, addresses) => {
      const now = clock.monotonic()
      const failureMs = now - startedAt < slowMs ? 0 : Math.min(now - startedAt, failureCacheMaxMs)
      if (recent.size >= namesMax) recent.clear()
      recent.set(key, { error, addresses, expiresAt: now + (error === null ? fallbackMs : failureMs) })
      const waiting = inFlight.get(key) ?? []
      inFlight.delete(key)
      for (const finish of waiting) finish(error, addresses)
    })
  }

  return (hostname, options, callback) => {
    const key = `${hostname} ${options.family ?? 0} ${options.hints ?? 0}`
    const cached = recent.get(key)
    const last = cached !== undefined && cached.expiresAt > clock.monotonic() ? cached : undefined
    if (last?.error) return void setImmediate(() => callback(last.error, []))
    const isFirst = !inFlight.has(key)
    const waiting = inFlight.get(key) ?? new Set()
    const fallback = last && clock.after(slowMs, () => finish(null, last.addresses))
    const finish: Callback = (error, addresses) => {
      fallback?.cancel()
      waiting.delete(finish)
      if (error !== null || options.all === true) callback(error, addresses)
      else callback(null, addresses[0]?.address ?? '', addresses[0]?.family)
    }
    inFlight.set(key, waiting.add(finish))
    if (isFirst) start(key, hostname, options)
  }
}

type Callback = (error: Error | null, addresses: LookupAddress[]) => void
type Resolve = (hostname: string, options: LookupOptions & { all: true }, callback: Callback) => void

const slowMs = 500
const failureCacheMaxMs = 5000
const fallbackMs = 300_000
const namesMax = 4096

/** Shared by all nodes in a thread, because they also share the resolver pool that it protects. */
export const sharedLookup = makeSharedLookup(
  (hostname, options, callback) => dns.lookup(hostname, options, callback),
  realClock,
)
