/** A range of time as a page's URL holds it: `since` and `until`, each an ISO 8601 time or an age such as `24h`. */
import { parseDuration } from '../../std/text/duration.ts'

export const rangePresets: ReadonlyMap<string, string> = new Map([
  ['15m', 'Last 15 minutes'],
  ['1h', 'Last hour'],
  ['24h', 'Last 24 hours'],
  ['7d', 'Last 7 days'],
])

/** Undefined if the text is absent or is no time. */
export function timeOf(text: string | undefined, now: number): number | undefined {
  if (!text) return undefined
  const age = parseDuration(text)
  if (age !== null) return now - age
  const time = /^\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)$/.test(text) ? Date.parse(text) : NaN
  return Number.isNaN(time) ? undefined : time
}

/** The value of a `datetime-local` input. */
export function toLocalInput(time: number | undefined): string {
  if (time === undefined) return ''
  return new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace(/:00$/, '')
}

/** The ISO time of a `datetime-local` input, or '' if it is empty. */
export function fromLocalInput(value: string): string {
  const date = new Date(value)
  return Number.isNaN(date.getTime()) ? '' : date.toISOString()
}

/** The bounds of a local day, which may have 23 or 25 hours. Today has no end. */
export function dayRange(daysAgo: number, now: number): { since: string; until: string } {
  const today = new Date(now)
  const startOf = (ago: number): string =>
    new Date(today.getFullYear(), today.getMonth(), today.getDate() - ago).toISOString()
  return { since: startOf(daysAgo), until: daysAgo === 0 ? '' : startOf(daysAgo - 1) }
}
