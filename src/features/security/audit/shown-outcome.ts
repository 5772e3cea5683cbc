import type { AuditRecord } from './operations.ts'

/** Releases up to 0.7 recorded a policy's hold as `ok`, and a record cannot be changed. */
export function shownOutcome({ kind, code, outcome }: Pick<AuditRecord, 'kind' | 'code' | 'outcome'>): string {
  return kind === 'policy' && code === 'approval' ? 'held' : outcome
}
