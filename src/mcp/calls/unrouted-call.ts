import type { CallId, ServerName, SessionId } from '../../model/ids.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { Call, Outcome } from './call.ts'

/** A request that has failed before it entered the call pipeline, such as a call of an unknown tool. */
export type UnroutedCall = {
  readonly context: RequestContext
  readonly request: Pick<Call, 'method' | 'params' | 'client'>
  readonly session?: SessionId
  /** Set if the client was told an id. */
  readonly id?: CallId
  /** Set if the params hold that server's own names. */
  readonly server?: ServerName | null
  /** The name that was looked up. Under tool search, it differs from the one in the params. */
  readonly name?: string | undefined
  /** What the client was told, or `denied` if its roles forbid the name, whether or not that name exists. */
  readonly outcome: Outcome | 'denied'
  readonly cancelled?: AbortSignal
  readonly durationMs?: number
}
