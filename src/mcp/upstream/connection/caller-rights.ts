import type { Call, Outcome } from '../../calls/call.ts'

/** Lets a connection send a call only while its caller has the right to it. */
export type CallerRights = {
  /** Asked before a call goes to the link. An outcome refuses the call. */
  check(call: Call): Promise<Outcome | null> | null
  /** The listener runs when somebody's rights may have ended. Returns a function that unsubscribes. */
  onChanged(listener: () => void): () => void
  /** The refusal of a call that has passed `check`, if its rights have ended since. */
  recheck(call: Call): Outcome | null
}
