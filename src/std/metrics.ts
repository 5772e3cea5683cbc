import { Counter, Gauge, Histogram, Registry } from 'prom-client'

/**
 * The Prometheus metrics of one node. Most are read from their source at each scrape, so they cost nothing in between.
 * Label values must be bounded. Write names and help texts as literals: docs/reference/metrics.md is generated from the
 * source.
 */
export class Metrics {
  readonly registry = new Registry()
  #scrapes = 0

  /** A current value. */
  gauge(name: string, help: string, ...reading: Reading): void {
    this.#addRead(Gauge, { name, help }, reading)
  }

  /** A total that its source counts. */
  counter(name: string, help: string, ...reading: Reading): void {
    this.#addRead(Counter, { name, help }, reading)
  }

  /** A total that the caller increments. */
  eventCounter<Label extends string = never>(
    name: string,
    help: string,
    labelNames: readonly Label[] = [],
  ): Counter<Label> {
    return new Counter({ name, help, labelNames, registers: [this.registry] })
  }

  histogram<Label extends string>(
    name: string,
    help: string,
    labelNames: readonly Label[],
    buckets: number[],
  ): Histogram<Label> {
    return new Histogram({ name, help, labelNames, buckets, registers: [this.registry] })
  }

  /** Shares one result of `read` among the metrics of a scrape. */
  oncePerScrape<Value>(read: () => Value): () => Value {
    let latest: { readonly scrape: number; readonly value: Value } | undefined
    return () => {
      if (latest?.scrape !== this.#scrapes) latest = { scrape: this.#scrapes, value: read() }
      return latest.value
    }
  }

  /** All metrics in the Prometheus text format. */
  scrape(): Promise<string> {
    this.#scrapes += 1
    return this.registry.metrics()
  }

  #addRead(Metric: typeof Gauge | typeof Counter, names: { name: string; help: string }, reading: Reading): void {
    const labelNames = reading.length === 1 ? [] : [reading[0]].flat()
    const collect = (): void => {
      metric.reset()
      for (const row of rowsOf(reading)) metric.labels(...row.slice(0, -1).map(String)).inc(Number(row.at(-1)))
    }
    const metric = new Metric({ ...names, labelNames, registers: [this.registry], collect })
  }
}

type Amount = number | boolean

/** The label values, then the amount. Rows with the same label values are added up. */
export type MetricRow = readonly [...labels: string[], amount: Amount]

/** A metric without labels, with one label and an amount per value, or with any labels and a list of rows. */
type Reading =
  | [read: () => Amount]
  | [label: string, read: () => Readonly<Record<string, Amount>>]
  | [labels: readonly string[], read: () => readonly MetricRow[]]

function rowsOf(reading: Reading): readonly MetricRow[] {
  if (reading.length === 1) return [[reading[0]()]]
  const amounts = reading[1]()
  return Array.isArray(amounts) ? (amounts as readonly MetricRow[]) : Object.entries<Amount>(amounts as never)
}

/** 1 for the current state, and 0 for every other. */
export function oneOf(states: readonly string[], current: string | undefined): Record<string, boolean> {
  return Object.fromEntries(states.map((state) => [state, state === current]))
}
