/**
 * Some servers save data beside their code. An own directory is one with the server's code, as opposed to its
 * dependencies (own-files.ts). This file decides which of them live in the server's volume. The start of a process, the
 * forecast of an update and the warnings of `server show` all ask here, so they cannot disagree.
 *
 * A directory moves into the volume if it can run from there, and the server's definition does not tell the server
 * where its volume is. Once it is there, it may hold data, so it stays there for every later version that can run from there.
 */
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import type { ConfiguredServer } from '../../../../model/server/configured-server.ts'
import { refersToVolume } from '../../../../model/server/volume.ts'
import type { Command } from '../modules.ts'
import type { OwnFiles } from '../own-files.ts'

/** `isTold`: the entry refers to `${QUORATE_VOLUME}`. `bytesMax` is null once checkpoints no longer hold the code. */
type VolumeTerms = { readonly bytesMax: number | null; readonly isTold: boolean }

/** What an entry contributes. `command` is set for an upload, whose modules can move. */
export type Terms = VolumeTerms & { readonly command: Command | null }

export function termsOf({ link, volume, package: code }: ConfiguredServer, featureLevel: number): Terms {
  const hasModules = link.kind === 'stdio' && code?.upload !== undefined
  return {
    bytesMax: featureLevel >= levelOf.codeOutsideCheckpoints ? null : (volume?.bytesMax ?? 0),
    isTold: refersToVolume(link),
    command: hasModules ? { command: link.command, args: link.args, cwd: link.cwd } : null,
  }
}

/** What lives in the volume: the package's or upload's root, and packages below an upload's `node_modules`. */
export type Layout = { readonly isInVolume?: boolean; readonly modules?: readonly OwnFiles[] }

/** `share` is the part of `volume.bytesMax` that the code may take while checkpoints hold it. */
export const ownLimits = { toEnter: { paths: 5000, share: 1 / 4 }, toStay: { paths: 40_000, share: 1 / 2 } } as const

export function livesInVolume(own: OwnFiles, { bytesMax, isTold }: VolumeTerms, isThere: boolean): boolean {
  return (isThere || !isTold) && obstacleOf(own, bytesMax, isThere) === null
}

/** What keeps a directory out of the volume. The size comes last, because a larger volume would cure it. */
export function obstacleOf(
  own: OwnFiles,
  bytesMax: number | null,
  isThere: boolean,
): 'link' | 'paths' | 'bytes' | null {
  const { paths, share } = isThere || bytesMax === null ? ownLimits.toStay : ownLimits.toEnter
  if (!own.isMovable) return 'link'
  if (own.paths.length > paths) return 'paths'
  return bytesMax !== null && own.bytes > bytesMax * share ? 'bytes' : null
}

/** A module's name, or undefined for the root. */
export type Part = string | undefined

export function partsOf({ isInVolume, modules = [] }: Layout): Part[] {
  return [...(isInVolume ? [undefined] : []), ...modules.map(({ module }) => module)]
}

/** Equal for equal layouts. */
export function layoutKey(layout: Layout): string {
  return partsOf(layout)
    .map((part) => part ?? '.')
    .toSorted()
    .join()
}
