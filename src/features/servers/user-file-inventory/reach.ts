/**
 * Where a server's files are kept depends on its definition, such as its volume, sandbox, secrets and package. So a
 * change can leave them behind. This file predicts whether the new definition still finds the files that the present
 * one has saved.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { hasSharedVolume, hasUserVolumes, refersToVolume } from '../../../model/server/volume.ts'
import { findsEarlierFiles, volumeAccessOf } from '../../../model/server/volume-access.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { KeepingLimits } from '../packages/views.ts'
import type { StoredFiles } from './inventory-types.ts'

/** Both definitions come from `RegistryEntry.resolve`. `after` is undefined if the server is removed. */
export function stillReaches(
  { place, user, limits }: Pick<StoredFiles, 'place' | 'user' | 'limits'>,
  before: ConfiguredServer,
  after: ConfiguredServer | undefined,
): boolean {
  if (after === undefined) return false
  const hasVolume = user === null ? hasSharedVolume : hasUserVolumes
  if (place === 'volume') return hasVolume(after) && findsEarlierFiles(volumeAccessOf(before), volumeAccessOf(after))
  if (
    before.trustDomain !== after.trustDomain ||
    sharingOf(before).hasFilesPerUser !== sharingOf(after).hasFilesPerUser
  )
    return false
  // A new volume starts with the home that it replaces, and with what was saved beside the code.
  if (place === 'home') return Boolean(after.sandbox)
  const seedsVolume = !hasVolume(before) && hasVolume(after) && Boolean(after.package) && !refersToVolume(after.link)
  if (seedsVolume) return true
  if (!sameValue(copyIdentityOf(before), copyIdentityOf(after))) return false
  const bytesMax = after.volume?.bytesMax
  if (bytesMax === before.volume?.bytesMax) return true
  if (bytesMax === undefined || limits === undefined) return false
  return bytesMax === limits.startedWith || limits.storedFrom !== null
}

/** Whether another package's next start takes the files into the volume, provided that its own code can run from there. */
export function mayStore({ storedFrom }: KeepingLimits, before: ConfiguredServer, after: ConfiguredServer): boolean {
  if (before.trustDomain !== after.trustDomain || !hasSharedVolume(before) || !hasSharedVolume(after)) return false
  const { package: code, link } = after
  return Boolean(code) && sameValue(before.link, link) && storedFrom !== null
}

/** Whether the server keeps its copy of the package for now, and gets another at its next start. */
export function changesCopyLater(before: ConfiguredServer, after: ConfiguredServer): boolean {
  if (!before.volume || !after.volume || before.volume.bytesMax === after.volume.bytesMax) return false
  return before.trustDomain === after.trustDomain && sameValue(copyIdentityOf(before), copyIdentityOf(after))
}

/** What selects a copy of a package, apart from the node's own runtime and `volume.bytesMax`. See `launchOf`. */
function copyIdentityOf({ link, packageId, sandbox, isolation, volume }: ConfiguredServer): unknown[] {
  const command = link.kind === 'stdio' ? [link.command, link.args, link.env, link.cwd] : null
  return [command, packageId, sandbox, isolation, volume?.per === 'principal']
}
