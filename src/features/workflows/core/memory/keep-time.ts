/**
 * How long the deduplication keys last. A key must outlive the wait for the next scheduled run, even if one run fails.
 */
import type { CompiledWorkflow } from '../../definition/compile.ts'
import { longestGapMs, scheduleOf } from '../../definition/schedule.ts'
import type { Definition } from '../../definition/schema.ts'

export const usualKeepMs = 30 * 24 * 3_600_000

const defaults = new WeakMap<Definition, number>()

/** Twice the longest gap of the workflow's schedule, or `keepMs` if that is more. */
export function safeKeepMs(definition: Definition, keepMs: number): number {
  const schedule = scheduleOf(definition)
  return schedule === null ? keepMs : Math.max(keepMs, 2 * longestGapMs(schedule, Math.floor(keepMs / 2)))
}

export function defaultKeepMsOf(definition: Definition): number {
  const keepMs = defaults.get(definition) ?? safeKeepMs(definition, usualKeepMs)
  defaults.set(definition, keepMs)
  return keepMs
}

export function keepTimesOf({ steps, definition }: CompiledWorkflow): (readonly [step: string, keepMs: number])[] {
  return [...steps].flatMap(([name, { once }]) =>
    once === null ? [] : [[name, once.keepMs ?? defaultKeepMsOf(definition)] as const],
  )
}
