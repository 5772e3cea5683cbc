/** Whether a server's next definition finds the files that its present one has saved. */
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import { hasFilesPerUser } from '../../../model/step-directory.ts'
import { hasSharedVolume, hasUserVolumes, refersToVolume, volumeReference } from '../../../model/volume.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { StoredFiles } from './inventory-types.ts'

/** Both definitions come from `RegistryEntry.resolve`. `after` is undefined if the server is removed. */
export function stillReaches(
  { place, user }: Pick<StoredFiles, 'place' | 'user'>,
  before: ConfiguredServer,
  after: ConfiguredServer | undefined,
): boolean {
  if (after === undefined) return false
  const hasVolume = user === null ? hasSharedVolume : hasUserVolumes
  if (place === 'volume') return hasVolume(after) && looksInVolume(before, after)
  if (before.trustDomain !== after.trustDomain || hasFilesPerUser(before) !== hasFilesPerUser(after)) return false
  // A new volume starts with the home that it replaces, and with what was saved beside the code.
  if (place === 'home') return Boolean(after.sandbox)
  const seedsVolume = !hasVolume(before) && hasVolume(after) && Boolean(after.package) && !refersToVolume(after.link)
  return seedsVolume || sameValue(copyIdentityOf(before), copyIdentityOf(after))
}

/** A server finds its volume as its home, by a path in its entry, or else beside its package's code. */
function looksInVolume(before: ConfiguredServer, after: ConfiguredServer): boolean {
  const had = waysToVolume(before)
  const has = waysToVolume(after)
  if (had.path) return has.path && (has.home || !had.home)
  // A new path is taken to lead to the existing files.
  if (had.home) return has.home || has.path
  return !before.package || Boolean(after.package) || has.path
}

function waysToVolume({ link, volume }: ConfiguredServer): { home: boolean; path: boolean } {
  if (link.kind === 'stdio' && link.env['HOME'] === volumeReference)
    return { home: true, path: refersToVolume({ ...link, env: { ...link.env, HOME: '' } }) }
  return { home: volume?.home === true, path: refersToVolume(link) }
}

/** What selects a copy of a package, apart from the node's own runtime. See `launchOf`. */
function copyIdentityOf({ link, packageId, sandbox, isolation, volume }: ConfiguredServer): unknown[] {
  const command = link.kind === 'stdio' ? [link.command, link.args, link.env, link.cwd] : null
  return [command, packageId, sandbox, isolation, volume?.bytesMax, volume?.per === 'principal']
}
