/** Statistics of time series, in which null means that nothing was recorded. */
export type Values = readonly (number | null)[]

export function summarize(values: Values): { mean: number; peak: number; last: number } | null {
  const known = values.filter((value) => value !== null)
  const last = known.at(-1)
  return last === undefined ? null : { mean: sum(known) / known.length, peak: Math.max(...known), last }
}

/** Null if nothing has weight, as with the error rate of no calls. */
export function weightedMean(values: Values, weights: Values): number | null {
  const total = sum(values.map((value, index) => (value === null ? 0 : (weights[index] ?? 0))))
  return total === 0 ? null : sum(values.map((value, index) => (value ?? 0) * (weights[index] ?? 0))) / total
}

export type Trend = { readonly direction: 'rising' | 'falling' | 'steady'; readonly fullInMs?: number }

const pointsMin = 10
/** A change of less than this share of the capacity counts as steady. */
const steadyShare = 0.05
/** A forecast reaches at most this many times as far as the data. */
const forecastSpans = 4

/** Fits a least-squares line. Null if there are too few points. */
export function trendOf(values: Values, stepMs: number, capacity: number): Trend | null {
  const points = values.flatMap((y, index) => (y === null ? [] : [{ x: index * stepMs, y }]))
  if (points.length < pointsMin) return null
  const xs = points.map(({ x }) => x)
  const meanX = sum(xs) / xs.length
  const meanY = sum(points.map(({ y }) => y)) / xs.length
  const slope = sum(points.map(({ x, y }) => (x - meanX) * (y - meanY))) / sum(xs.map((x) => (x - meanX) ** 2))
  const end = Math.max(...xs)
  const spanMs = end - Math.min(...xs)
  if (Math.abs(slope * spanMs) <= steadyShare * capacity) return { direction: 'steady' }
  if (slope < 0) return { direction: 'falling' }
  const fullInMs = (capacity - meanY) / slope - (end - meanX)
  return fullInMs > 0 && fullInMs <= forecastSpans * spanMs
    ? { direction: 'rising', fullInMs }
    : { direction: 'rising' }
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}
