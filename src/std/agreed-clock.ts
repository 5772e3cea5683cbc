import type { Clock } from './clock.ts'

/** A system clock within this distance of the cluster's time is used as it is. */
export const clockToleranceMs = 2000

/**
 * A clock that shows the cluster's time whatever happens to the system clock. `epochMs` is the cluster's time at
 * monotonic time 0, which all threads of a process share, or null while it is unknown. See
 * cluster/consensus/cluster-time.ts.
 */
export function agreedClock(system: Clock, epochMs: () => number | null): Clock {
  return {
    now() {
      const own = system.now()
      const epoch = epochMs()
      if (epoch === null) return own
      const agreed = epoch + system.monotonic()
      return Math.abs(own - agreed) <= clockToleranceMs ? own : Math.round(agreed)
    },
    systemNow: () => system.now(),
    monotonic: () => system.monotonic(),
    cpuMs: () => system.cpuMs?.() ?? system.monotonic(),
    after: (ms, fire) => system.after(ms, fire),
  }
}
