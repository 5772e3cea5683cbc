/** Tries a new version of a personal server, which starts only with an account. */
import type { ActiveUser, Users } from '../mcp/upstream/server/connections.ts'
import { LightSignal } from '../std/signal.ts'

/** One account's failure may be its own. */
export const accountsTriedMax = 3

/**
 * Resolves with the reason if the version starts for none of these users, who have used the previous one. The reason quotes no
 * account's words, because every reader of the status sees it.
 */
export async function tryAccounts(server: string, users: readonly ActiveUser[], next: Users): Promise<string | null> {
  let hasFailed = false
  for (const user of users) {
    const failure = await next.start(user, new LightSignal())
    // An account that no longer exists says nothing.
    if (failure?.code === 'credential-required') continue
    if (failure?.code !== 'server-failed') return null
    hasFailed = true
  }
  const reason = `server ${server} does not start for accounts that use its previous version; for the cause, run "quorate server logs ${server}"`
  return hasFailed ? reason : null
}
