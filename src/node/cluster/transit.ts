import type { Clock } from '../../std/clock.ts'
import { LogThrottle } from '../../std/log-throttle.ts'
import type { Log } from '../../std/log/log.ts'
import type { Metrics } from '../../std/metrics.ts'
import { Transit } from '../../net/flow/transit.ts'

/** Makes the node's budget for bytes in transit, and reports on it. */
export function makeTransit({ clock, log, metrics }: { clock: Clock; log: Log; metrics: Metrics }): Transit {
  const throttle = new LogThrottle(clock)
  let cuts = 0
  const transit: Transit = new Transit({
    clock,
    onCut(caller, bytes) {
      cuts += 1
      const count = throttle.count()
      if (count !== null) log.warn('transit-cut-off', { caller, bytes, limit: transit.budget.limit, count })
    },
  })
  metrics.gauge(
    'quorate_transit_bytes',
    'Bytes of results and events that are arriving or wait for a reader.',
    () => transit.budget.used,
  )
  metrics.counter('quorate_transit_cut_off_total', 'Responses dropped at the limit on bytes in transit.', () => cuts)
  return transit
}
