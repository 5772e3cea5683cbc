import { Counter, Gauge, type Registry } from 'prom-client'
import type { AdmissionUsage } from '../../../mcp/calls/admission.ts'
import type { DispatchCounters } from '../../../mcp/calls/dispatch.ts'
import type { ServerReplicaState } from './health-events.ts'

/** Routing metrics. They are read when scraped, so they cost a call nothing. */
export function registerRoutingMetrics(registry: Registry, { states, usage, calls, keyed }: RoutingFigures): void {
  const add = (name: string, help: string, labelNames: string[], read: () => readonly Sample[]): void => {
    const collect = (): void => {
      metric.reset()
      for (const [labels, value] of read()) metric.labels(...labels).inc(value)
    }
    const options = { name: `quorate_${name}`, help, labelNames, registers: [registry], collect }
    const metric = name.endsWith('_total') ? new Counter(options) : new Gauge(options)
  }
  const byReplica = (test: (state: ServerReplicaState) => boolean) => (): Sample[] =>
    states().map((state) => [[state.server, state.node], test(state) ? 1 : 0])
  const byName = (values: Readonly<Record<string, number>>): Sample[] =>
    Object.entries(values).map(([name, value]) => [[name], value])

  add(
    'replica_healthy',
    '1 if this node finds the replica healthy',
    ['server', 'replica'],
    byReplica(({ health }) => health === 'healthy'),
  )
  add(
    'breaker_open',
    "1 if this node's breaker for the replica is open",
    ['server', 'replica'],
    byReplica(({ breaker }) => breaker === 'open'),
  )
  add('call_retries_total', 'Attempts that followed a failed one', [], () => [[[], calls().retries]])
  add('call_retries_denied_total', 'Retries that the retry budget prevented', [], () => [[[], calls().retriesDenied]])
  add('admission_queued', 'Calls that wait for a slot or resources', [], () => [[[], usage().queued]])
  add('admission_refused_total', 'Calls refused because a queue was full or too slow', [], () => [
    [[], usage().refused],
  ])
  add('resource_capacity', 'Declared capacity of this node', ['resource'], () => byName(usage().capacity))
  add('resource_in_use', 'Resources that calls hold on this node', ['resource'], () => {
    const { capacity, inUse } = usage()
    return byName({ ...Object.fromEntries(Object.keys(capacity).map((name) => [name, 0])), ...inUse })
  })
  add('keyed_calls_total', 'Calls with an idempotency key', ['result'], () => byName(keyed))
}

export type RoutingFigures = {
  readonly states: () => readonly ServerReplicaState[]
  readonly usage: () => AdmissionUsage
  readonly calls: () => DispatchCounters
  readonly keyed: Readonly<Record<string, number>>
}

type Sample = readonly [labels: readonly string[], value: number]
