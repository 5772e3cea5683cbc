import type { ApiClient } from '../../../api/client/client.ts'
import { serverShow } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'

/** The entries of one server, or all. An empty result must not hide a mistyped name, which throws `not-found`. */
export async function ofServer<Entry extends { readonly server: string }>(
  client: ApiClient,
  entries: readonly Entry[],
  server: string | undefined,
): Promise<readonly Entry[]> {
  if (server === undefined) return entries
  const own = entries.filter((entry) => entry.server === server)
  if (own.length === 0)
    await client.call(serverShow, { name: server }).catch((error: unknown) => {
      if (!(error instanceof OperatingError) || error.code !== 'denied') throw error
    })
  return own
}
