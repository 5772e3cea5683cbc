import type { EntryChange } from '../registry/registry.ts'
import { isVerified } from '../registry/core/rollout.ts'
import { rolloutViewOf } from './views.ts'

/** The event for a change of a server's rollout, if there is one. */
export function rolloutEvent({ name, before, after }: EntryChange): [string, Record<string, unknown>] | null {
  const earlier = before?.rollout
  const rollout = after?.rollout
  // A record that arrives together with its server was loaded from a snapshot.
  if (before === undefined || rollout === undefined || earlier?.revision === rollout.revision) return null
  const { status, ...view } = rolloutViewOf(after)
  const data = { server: name, ...view }
  if (status !== 'running') return [`rollout-${status}`, data]
  if (earlier?.id !== rollout.id) return ['rollout-started', data]
  const hasProgressed = rollout.steps.filter(isVerified).length > earlier.steps.filter(isVerified).length
  return hasProgressed ? ['rollout-progress', data] : null
}
