/** The metrics that history offers, and the recorded source from which each one is computed. */
export const historyMetrics = {
  throughput: { source: 'calls', unit: 'calls/s' },
  error_rate: { source: 'calls', unit: 'ratio' },
  latency_mean: { source: 'calls', unit: 'ms' },
  latency_p50: { source: 'calls', unit: 'ms' },
  latency_p95: { source: 'calls', unit: 'ms' },
  latency_p99: { source: 'calls', unit: 'ms' },
  cpu: { source: 'cpu', unit: 'cores' },
  memory: { source: 'memory', unit: 'bytes' },
  disk_free: { source: 'disk', unit: 'bytes' },
  active_calls: { source: 'active', unit: 'calls' },
  queued_calls: { source: 'queued', unit: 'calls' },
  resource_used: { source: 'used', unit: 'amount' },
  resource_reserved: { source: 'reserved', unit: 'amount' },
  resource_capacity: { source: 'capacity', unit: 'amount' },
} as const

export type MetricName = keyof typeof historyMetrics
export type Source = (typeof historyMetrics)[MetricName]['source']

export const metricNames = Object.keys(historyMetrics) as MetricName[]

/** What the label of a source's series names. The empty label is the node itself. */
export const labelKinds: Readonly<Record<Source, 'server' | 'resource' | null>> = {
  calls: 'server',
  cpu: 'server',
  memory: 'server',
  disk: null,
  active: null,
  queued: null,
  used: 'resource',
  reserved: 'resource',
  capacity: 'resource',
}
