/**
 * Exchanges a login's session for a new token. It is a file of its own, so that the stdio bridge loads the API client
 * only for this.
 */
import { loginRefresh } from '../features/security/sign-in/operations.ts'
import { clientAt } from './client.ts'
import type { Terminal } from './printers/terminal.ts'
import { tokenFields, type Destination } from './saved-logins.ts'

/** An interrupt does not cancel it. */
export async function renewedToken(
  terminal: Terminal,
  to: Destination,
  session: string,
): Promise<ReturnType<typeof tokenFields>> {
  const client = clientAt(terminal, to)
  try {
    return tokenFields(await client.call(loginRefresh, { session }, { waitMs: 25_000 }))
  } finally {
    await client.close()
  }
}
