/** The keys that `server add` and `server update` write by themselves. */
import type { ApiClient } from '../../api/client/client.ts'
import { clusterStatus } from '../../features/observability/status/operations.ts'
import { authWhoami } from '../../features/security/access/operations.ts'
import { serverShow } from '../../features/servers/management/operations.ts'
import { defaultKeys, isCommand } from '../../model/server-defaults.ts'
import { warn, type Terminal } from '../printers/terminal.ts'

type Entry = Readonly<Record<string, unknown>>

export async function defaultsFor(client: ApiClient, entry: Entry): Promise<Entry> {
  if (!isCommand(entry)) return {}
  const { authentication, operations } = await client.call(authWhoami, {})
  // A role that may not read the level learns from the refusal of an older cluster.
  const mayRead = !authentication || operations.includes(clusterStatus.name)
  const { featureLevel } = mayRead ? await client.call(clusterStatus, {}) : { featureLevel: Infinity }
  return defaultKeys(entry, { featureLevel, authentication })
}

/** A volume has one process, so giving a server one removes the isolation that `server add` wrote. */
export async function isolationWithVolume(
  { client, terminal, name }: { readonly client: ApiClient; readonly terminal: Terminal; readonly name: string },
  patch: Entry,
): Promise<{ isolation?: null }> {
  if (!patch['volume'] || patch['isolation'] !== undefined) return {}
  const { definition } = await client.call(serverShow, { name })
  if (definition?.['isolation'] !== 'principal') return {}
  warn(terminal, `with a volume, all principals share one process of server ${name} and its files`)
  return { isolation: null }
}
