/** Metrics of the process and its event loop, under prom-client's usual names. Its own collectors cannot be stopped. */
import type { Load } from '../../../std/os/load.ts'
import type { Metrics } from '../../../std/metrics.ts'

/** Returns a function that stops measuring. */
export function addProcessMetrics(metrics: Metrics, load: Load): () => void {
  const startedAtS = Math.round(Date.now() / 1000 - process.uptime())
  const memory = metrics.oncePerScrape(() => process.memoryUsage())
  const delay = load.loopDelay()
  const lag = metrics.oncePerScrape(() => delay.take())
  delay.start()

  metrics.counter(
    'process_cpu_user_seconds_total',
    'User CPU time spent in seconds.',
    () => process.cpuUsage().user / 1e6,
  )
  metrics.counter(
    'process_cpu_system_seconds_total',
    'System CPU time spent in seconds.',
    () => process.cpuUsage().system / 1e6,
  )
  metrics.gauge('process_start_time_seconds', 'Start time of the process, in Unix seconds.', () => startedAtS)
  metrics.gauge('process_resident_memory_bytes', 'Resident memory size in bytes.', () => memory().rss)
  metrics.gauge('nodejs_heap_size_total_bytes', 'Size of the JavaScript heap.', () => memory().heapTotal)
  metrics.gauge('nodejs_heap_size_used_bytes', 'Used part of the JavaScript heap.', () => memory().heapUsed)
  metrics.gauge('nodejs_external_memory_bytes', 'Memory held outside the JavaScript heap.', () => memory().external)
  const resources = metrics.oncePerScrape(() => process.getActiveResourcesInfo())
  metrics.gauge('nodejs_active_resources', 'Resources that keep the event loop alive, by type.', ['type'], () =>
    [...new Set(resources())].map((type) => [type, resources().filter((each) => each === type).length]),
  )
  metrics.gauge('nodejs_active_resources_total', 'Resources that keep the event loop alive.', () => resources().length)
  metrics.gauge(
    'nodejs_eventloop_lag_mean_seconds',
    'Mean event loop delay since the previous scrape.',
    () => lag().meanMs / 1000,
  )
  metrics.gauge(
    'nodejs_eventloop_lag_max_seconds',
    'Largest event loop delay since the previous scrape.',
    () => lag().maxMs / 1000,
  )
  metrics.gauge(
    'nodejs_eventloop_lag_p50_seconds',
    'Median event loop delay since the previous scrape.',
    () => lag().p50Ms / 1000,
  )
  metrics.gauge(
    'nodejs_eventloop_lag_p99_seconds',
    '99th percentile of event loop delay since the previous scrape.',
    () => lag().p99Ms / 1000,
  )
  return () => delay.stop()
}
