/**
 * How a server finds its volume. Plans and the notification of lost state both use this to evaluate a change of
 * definition.
 */
import type { ConfiguredServer } from './configured-server.ts'
import { refersToVolume, volumeReference } from './volume.ts'

/**
 * The ways in which a server can reach its volume: as `$HOME`, by a path in its entry, or beside its package's code.
 */
export type VolumeAccess = Readonly<Record<'home' | 'path' | 'package', boolean>>

/**
 * What a user's process finds in its volume. `empty`: nothing was stored, and there were no earlier files to start with.
 * `out-of-reach`: the files were stored by a definition that looked for them elsewhere.
 */
export type VolumeContent = 'empty' | 'kept' | 'out-of-reach'

export function volumeAccessOf({ link, volume, package: code }: ConfiguredServer): VolumeAccess {
  if (link.kind === 'stdio' && link.env['HOME'] === volumeReference)
    return { home: true, path: refersToVolume({ ...link, env: { ...link.env, HOME: '' } }), package: Boolean(code) }
  return { home: volume?.home === true, path: refersToVolume(link), package: Boolean(code) }
}

/** Whether a server with the access `has` still finds the files that it stored with the access `had`. */
export function findsEarlierFiles(had: VolumeAccess, has: VolumeAccess): boolean {
  // A server that had both a path and a home may have stored files through either, so it must keep both.
  const losesHome = had.home && !has.home
  if (had.path) return has.path && !losesHome
  // A new path is taken to lead to the existing files.
  if (had.home) return has.home || has.path
  return !had.package || has.package || has.path
}
