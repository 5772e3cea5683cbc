import { appendFileSync } from 'node:fs'
import { expect } from 'vitest'

/**
 * Reports a wall-clock duration to `npm run bench -- durations`, which fails if it exceeds its budget. Tests do not
 * check it, because they must pass on slow machines.
 */
export function recordDuration(ms: number, budgetMs: number): void {
  const file = process.env['QUORATE_DURATIONS_FILE']
  if (file === undefined) return
  appendFileSync(file, `${JSON.stringify({ test: expect.getState().currentTestName, ms, budgetMs })}\n`)
}
