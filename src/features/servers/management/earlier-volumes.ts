/** Once authentication is on, nobody reaches the volumes that servers kept for the one user before. */
import { anonymousKey } from '../../../model/identity/caller.ts'
import { namesInWords } from '../../../std/text/short-list.ts'
import { userVolumeKey } from '../volumes/per-user/state.ts'
import type { DataWarningParts } from './data-warnings.ts'
import type { Finding } from './stray-watch.ts'

const namedMax = 5

export function earlierVolumesFinding({ registry, userVolumes }: DataWarningParts): Finding | null {
  const servers = [...registry.entries.keys()].filter((name) =>
    userVolumes.entries({ prefix: userVolumeKey(name, anonymousKey) }).some(([, { entries }]) => entries > 0),
  )
  if (servers.length === 0) return null
  const who = servers.length === 1 ? `Server ${servers[0]} has` : `Servers ${namesInWords(servers, namedMax)} have`
  return {
    severity: 'warning',
    message: `${who} files from before authentication was turned on, which belong to nobody.`,
    advice: `Give them to somebody with "quorate person transfer ${anonymousKey} PERSON", or delete them with "quorate server volume delete NAME --user ${anonymousKey}".`,
  }
}
