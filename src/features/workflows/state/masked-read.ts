/**
 * The warning of a run that has read a masked result.
 *
 * Nobody can trace where a `[redacted]` goes: an expression may cut it, a condition may compare it, and a file may take
 * it along. So the run warns about the read itself. The checks in core/masking/ only stop the two plainest kinds of
 * damage: a write of the placeholder, and a deduplication key that may be another item's.
 *
 * masking/ has a different job: it hides the run's own secrets in its errors and views.
 */
import { maskedSecretAdvice } from '../../../model/failure-phrases.ts'
import { redacted } from '../../../model/secrets.ts'
import type { WorkflowTables } from './records.ts'
import { stepNameOf } from '../base/task-key.ts'

export type MaskedRead = {
  /** `order/read` is a step of the child run of `order`. */
  readonly step: string
  readonly server: string
  /** As in `url, headers.X-Tenant`. */
  readonly settings: string
  /** Nothing declares one of the values as a secret. */
  readonly isGuess?: true
}

/**
 * One masked read of the run or its children. A guess comes first, because it probably hides ordinary data. The state
 * machine calls this too, which freezes it.
 */
export function maskedReadOf(tables: Pick<WorkflowTables, 'tasks'>, run: string): MaskedRead | undefined {
  let first: MaskedRead | undefined
  for (const [key, { maskedFrom, maskedBy, server = '', child }] of tables.tasks.entries({ prefix: `${run}/` })) {
    if (maskedFrom === undefined && child === undefined) continue
    const step = stepNameOf(key.slice(run.length + 1))
    const inner = child === undefined ? undefined : maskedReadOf(tables, child)
    const read =
      maskedFrom === undefined
        ? inner && { ...inner, step: `${step}/${inner.step}` }
        : { step, server, settings: maskedFrom, ...(maskedBy !== undefined && { isGuess: true as const }) }
    if (read?.isGuess) return read
    first ??= read
  }
  return first
}

export function maskedReadWarning({ step, server, settings, isGuess }: MaskedRead): string {
  const advice = isGuess
    ? `if it is no secret, list it in the server's api.public; ${maskedSecretAdvice}`
    : "a credential or another declared secret is always masked; if it is no secret, write the value itself in the server's entry, and list it in api.public"
  return `step "${step}" got a result with ${redacted} in place of a value from ${settings} of server ${server}, so conditions, keys and writes that use it may be wrong; ${advice}`
}
