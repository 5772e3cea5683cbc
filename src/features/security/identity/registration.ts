/** Which servers with token exchange the API may register. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'

/** Throws if the definition would send callers' tokens to anyone but their issuer. */
export async function checkExchange(
  { name, link, credentials }: ConfiguredServer,
  issuer: string | undefined,
): Promise<void> {
  if (!credentials?.hasTokenExchange || link.kind !== 'http') return
  const { recipientProblem } = await import('./exchange-request.ts')
  const problem = recipientProblem({ oauth: link.oauth ?? {}, isRegistered: true }, issuer)
  if (problem !== null) throw new OperatingError('denied', `server "${name}": ${problem}`)
}
