import type { Principal } from '../../../model/principal.ts'
import { toJsonText, type JsonText } from '../../../std/json-text.ts'
import type { Log } from '../../../std/log/log.ts'
import { errorText, resultText, rpcCodes, rpcError } from '../../protocol/json-rpc.ts'

/** Roots that the node itself gives to a server. They replace the client's roots on every connection. */
export type RootsSource = {
  /** `principal` is set if the server asks during a call, or on a per-session connection. */
  list(principal?: Principal | null): Promise<readonly { readonly uri: string }[]>
  /** Returns a function that unsubscribes. */
  onChange(listener: () => void): () => void
}

/** The response to a server's `roots/list` request. Never rejects. */
export async function rootsResponse(
  id: JsonText,
  source: RootsSource,
  principal: Principal | null | undefined,
  log: Log,
): Promise<JsonText> {
  try {
    return resultText(id, toJsonText({ roots: await source.list(principal) }))
  } catch (error) {
    log.error('roots-failed', { error })
    return errorText(id, rpcError(rpcCodes.internalError, 'cannot list roots'))
  }
}
