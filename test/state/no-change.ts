import type { StateChange } from '../../src/features/cluster-state/reader.ts'

/** An empty change notification. Tests override only the fields that changed. */
export const noChange: StateChange = {
  kv: [],
  catalog: false,
  members: false,
  tokens: false,
  sessionsEnded: [],
  sessionsPinned: [],
  checks: false,
}
