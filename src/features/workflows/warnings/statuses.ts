/**
 * Finds comparisons with a status that does not exist. Such a condition skips its step in every run, without an error.
 */
import type { StepStatus } from '../core/values.ts'
import { runStatuses } from '../state/records.ts'

const stepStatuses: readonly StepStatus[] = [
  'succeeded',
  'failed',
  'skipped',
  'cancelled',
  'compensated',
  'compensation-failed',
  'compensating',
  'pending',
  'running',
  'waiting',
  'unknown',
]

const subject = String.raw`(?<![\w.])(?<subject>(?:run|steps\.[\w-]+|steps\[["'][\w-]+["']\])\.status)\b`
const word = String.raw`["'][\w -]*["']`
/** A literal that is joined with other text, or whose method is called, is not the compared value. */
const comparisons = [
  new RegExp(
    String.raw`${subject}\s*(?:[=!]=|in)\s*(?<words>${word}|\[\s*${word}(?:\s*,\s*${word})*[\s,]*\])(?!\s*[+.])`,
    'g',
  ),
  new RegExp(String.raw`(?<!\+\s?)(?<words>${word})\s*[=!]=\s*${subject}(?!\s*[+.])`, 'g'),
]

export function* statusProblems(source: string): Generator<string> {
  if (!source.includes('.status')) return
  for (const { groups } of comparisons.flatMap((comparison) => [...source.matchAll(comparison)])) {
    const { subject: name = '', words = '' } = groups ?? {}
    const known: readonly string[] = name === 'run.status' ? runStatuses : stepStatuses
    for (const [, status = ''] of words.matchAll(/["']([^"']*)["']/g))
      if (!known.includes(status)) yield `${name} is never "${status}"; it is one of ${known.join(', ')}`
  }
}
