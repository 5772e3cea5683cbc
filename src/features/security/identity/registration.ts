/** Who may register a server with token exchange through the API. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'

export type ExchangeChange = {
  readonly server: ConfiguredServer
  readonly isAdmin: boolean
  /** Whether the change affects who receives tokens, or which ones. */
  readonly hasNewRecipient: boolean
  readonly issuer: string | undefined
}

/** Throws unless the API may register this definition. Its server gets a token of every user who lists tools, for any audience. */
export async function authorizeExchange({ server, isAdmin, hasNewRecipient, issuer }: ExchangeChange): Promise<void> {
  const { name, link, credentials } = server
  if (!credentials?.hasTokenExchange || link.kind !== 'http') return
  const { recipientProblem } = await import('./exchange-request.ts')
  const problem = recipientProblem({ oauth: link.oauth ?? {}, isRegistered: true }, issuer)
  if (problem !== null) throw new OperatingError('denied', `server "${name}": ${problem}`)
  if (hasNewRecipient && !isAdmin)
    throw new OperatingError(
      'denied',
      `server "${name}" would receive tokens in its callers' names; only an admin can set up token exchange, or change its URL, headers or oauth`,
    )
}
