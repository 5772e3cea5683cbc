/** Durations in a workflow: milliseconds, or text such as `90s`, `2h` or `1h30m`. */
import { z } from 'zod'
import { parseDuration } from '../../../std/text/duration.ts'
import { limits } from '../base/limits.ts'

export const durationHint = 'milliseconds, or a duration such as 90s, 2h or 7d'

/** Text becomes a number here, so a stored definition has only numbers. */
export function duration(minMs: number): z.ZodType<number, number | string> {
  return z.union([z.number(), z.string()], `expected ${durationHint}`).transform((given, context) => {
    const ms = typeof given === 'string' ? parseDuration(given) : given
    if (ms !== null && Number.isInteger(ms) && ms >= minMs && ms <= limits.durationMs) return ms
    const range = `a whole number of milliseconds from ${minMs} to ${limits.durationMs} (366d)`
    context.issues.push({ code: 'custom', input: given, message: `expected ${ms === null ? durationHint : range}` })
    return z.NEVER
  })
}
