/** The `isolation` that `server add` and `server update` write by themselves. */
import type { ApiClient } from '../../api/client/client.ts'
import { clusterStatus } from '../../features/observability/status/operations.ts'
import { authWhoami } from '../../features/security/access/operations.ts'
import { serverShow } from '../../features/servers/registry/operations.ts'
import { levelNeededBy } from '../../model/key-levels.ts'
import { isObject } from '../../std/is-object.ts'
import { warn, type Terminal } from '../printers/terminal.ts'
import { isCommand } from './server-entry.ts'

type Entry = Readonly<Record<string, unknown>>

/** A new command keeps principals apart, if the cluster tells them apart and all its nodes understand the key. */
export async function defaultIsolation(client: ApiClient, entry: Entry): Promise<{ isolation?: 'principal' }> {
  const { isolation, volume, placement } = entry
  // A volume and an exclusive placement both promise a single process.
  const isSingle = !!volume || (isObject(placement) && placement['exclusive'] === true)
  if (!isCommand(entry) || isSingle || isolation !== undefined) return {}
  const { authentication, operations } = await client.call(authWhoami, {})
  if (!authentication) return {}
  const keys = { isolation: 'principal' } as const
  // A role that may not read the level learns from the refusal of an older cluster.
  if (!operations.includes(clusterStatus.name)) return keys
  const { featureLevel } = await client.call(clusterStatus, {})
  return featureLevel >= (levelNeededBy(keys)?.level ?? 1) ? keys : {}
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
