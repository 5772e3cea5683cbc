import type { Revision } from '../../model/cluster/revision.ts'

/** The result of applying a command. The idempotency cache stores it, so a released `reason` must never change. */
export type CommandResult =
  | { readonly kind: 'done'; readonly revision: Revision; readonly value?: unknown }
  | { readonly kind: 'revision-mismatch'; readonly revision: Revision }
  | { readonly kind: 'not-found' }
  | { readonly kind: 'refused'; readonly reason: string }

export function refused(reason: string): CommandResult {
  return { kind: 'refused', reason }
}
