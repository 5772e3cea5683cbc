/**
 * Some servers save data beside their code. An own directory is one with the server's code, as opposed to its
 * dependencies (own-files.ts). This file decides which of them live in the server's volume. The start of a process, the
 * forecast of an update and the warnings of `server show` all ask here, so they cannot disagree.
 *
 * A directory moves into the volume if it can run from there, and the server's definition does not tell the server
 * where its volume is. Once it is there, it may hold data, so it stays there for every later version that can run from there.
 */
import type { ConfiguredServer } from '../../../../model/server/configured-server.ts'
import { refersToVolume } from '../../../../model/server/volume.ts'
import type { Command } from '../modules.ts'
import type { OwnFiles } from '../own-files.ts'

/** What an entry contributes. `isTold`: it refers to `${QUORATE_VOLUME}`. `command` is set for an upload, whose modules can move. */
export type Terms = { readonly isTold: boolean; readonly command: Command | null }

export function termsOf({ link, package: code }: ConfiguredServer): Terms {
  const hasModules = link.kind === 'stdio' && code?.upload !== undefined
  return {
    isTold: refersToVolume(link),
    command: hasModules ? { command: link.command, args: link.args, cwd: link.cwd } : null,
  }
}

/** What lives in the volume: the package's or upload's root, and packages below an upload's `node_modules`. */
export type Layout = { readonly isInVolume?: boolean; readonly modules?: readonly OwnFiles[] }

/** The most files and folders that an own directory in a volume may have. */
export const ownPathsMax = 40_000

export function livesInVolume(own: OwnFiles, { isTold }: Terms, isThere: boolean): boolean {
  return (isThere || !isTold) && obstacleOf(own) === null
}

/** What keeps a directory out of the volume. */
export function obstacleOf(own: OwnFiles): 'link' | 'paths' | null {
  if (!own.isMovable) return 'link'
  return own.paths.length > ownPathsMax ? 'paths' : null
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
