/**
 * Some servers save data beside their own code, so parts of an unpacked package (a copy) are placed in the server's
 * volume. core/layout.ts decides which parts. This file reads the facts for that decision from the disk, and finds the
 * files in a volume that a given layout hides from the server.
 */
import fs from 'node:fs'
import path from 'node:path'
import { linkedIn, madeAtOf, modulesRootOf, notesOf, unpackedOf } from './copies.ts'
import { livesInVolume, obstacleOf, partsOf, type Layout, type Part, type Terms } from './core/layout.ts'
import { moduleFilesOf, scriptModuleOf } from './modules.ts'
import { isDisposable, modulesIn, placeInVolume, type OwnFiles } from './own-files.ts'
import { filesBelow, kindOf } from './safe-paths.ts'
import {
  dataIn,
  filesKeptOver,
  fingerprintsOf,
  readStamp,
  returnableIn,
  setAsideIn,
  writeStamp,
} from './stored-code.ts'
import { namedFilesMax, type UnstoredCode } from './views.ts'

/** `script` is the module that holds the command's script. */
export type CopyLayout = Required<Layout> & { readonly script?: string | undefined }

/** The layout that a new copy of this one's package would get, with a volume that holds these parts. */
export function layoutOf(copy: string, terms: Terms, held: readonly Part[]): CopyLayout {
  const notes = notesOf(copy)
  const { own } = notes
  const isInVolume = own !== null && livesInVolume(own, terms, held.includes(undefined))
  if (own === null || terms.command === null) return { isInVolume, modules: [] }
  const root = modulesRootOf(copy)
  const script = notes.script ?? scriptModuleOf(root, terms.command, own)
  const modules = [...new Set([script, ...held])].flatMap((name) => {
    if (name === undefined) return []
    const files = notes.modules?.find(({ module }) => module === name) ?? moduleFilesOf(root, name, madeAtOf(copy))
    return files !== null && livesInVolume(files, terms, held.includes(name)) ? files : []
  })
  return { isInVolume, modules, script }
}

/** The root of a copy or layer, and the module that holds the command's script, as they were unpacked. */
export function ownDirectoriesOf(copy: string, { command }: Terms): Record<'root' | 'module', OwnFiles | null> {
  const unpacked = unpackedOf(copy)
  const { own: root, script: noted } = notesOf(unpacked)
  if (root === null || command === null) return { root, module: null }
  const script = noted ?? scriptModuleOf(modulesRootOf(unpacked), command, root)
  const linked = notesOf(unpacked).modules?.find(({ module }) => module === script)
  if (script === undefined || linked !== undefined) return { root, module: linked ?? null }
  return { root, module: moduleFilesOf(modulesRootOf(unpacked), script, madeAtOf(unpacked)) }
}

/** The own directories of a copy or layer whose files a user's new volume starts with. */
export function partsToSeed(copy: string, terms: Terms): Part[] {
  const { module } = ownDirectoriesOf(copy, terms)
  return module !== null && livesInVolume(module, terms, false) ? [undefined, module.module] : [undefined]
}

/** The own directory of a copy or layer that cannot enter the volume. That of the script comes first. */
export function unstoredCode(copy: string, terms: Terms): UnstoredCode | null {
  const { root, module } = ownDirectoriesOf(copy, terms)
  for (const files of [module, root]) {
    if (files === null || partsOf(notesOf(copy)).includes(files.module)) continue
    const obstacle = obstacleOf(files)
    if (obstacle !== null) return { module: files.module, obstacle }
  }
  return null
}

/** The own directories that are in a volume. */
export function partsIn(volume: string): Part[] {
  if (kindOf(volume) === null) return []
  const real = fs.realpathSync(volume)
  return [undefined, ...modulesIn(real)].filter((part) => kindOf(placeInVolume(real, part)) === 'directory')
}

/**
 * Up to 0.10.0, an update could take a server's root out of its volume. The data that it has written since is in its
 * copy, so that copy stays outside the volume, also when a rollback or a failed update returns to it. The stamp of the
 * root lists such copies. That of an earlier release has no list, so any written copy may be one.
 */
export function staysOutside(volume: string, copy: string): boolean {
  return readStamp(homeOfRoot(volume))?.outside?.includes(idOf(copy)) ?? true
}

/**
 * Updates that list before a process runs from the volume. `written` has this node's copies with data. Those of other
 * nodes leave the list, because a server that returns there must keep what it has stored in the volume meanwhile.
 */
export async function listCopiesOutside(volume: string, written: () => string[]): Promise<void> {
  const stamp = readStamp(homeOfRoot(volume))
  if (stamp === null || stamp.outside?.length === 0) return
  const outside = written()
    .map(idOf)
    .filter((id) => stamp.outside?.includes(id) ?? true)
  if (outside.length !== stamp.outside?.length) await writeStamp(homeOfRoot(volume), { ...stamp, outside })
}

const homeOfRoot = (volume: string): string => path.dirname(placeInVolume(fs.realpathSync(volume)))

/** Another node may have a copy of the same name. */
const idOf = (copy: string): string => `${path.basename(copy)} ${Math.floor(madeAtOf(copy))}`

/** The server's files in the volume that a process with this layout does not find, as paths in the volume. */
export function hiddenFiles(volume: string, layout: Layout): Promise<string[]> {
  const hidden = partsIn(volume).filter((part) => !partsOf(layout).includes(part))
  return search(volume, hidden, (main) => dataIn(main, isDisposable, namedFilesMax))
}

/** The server's files that a version has replaced with its own, as paths in the volume. */
export function setAsideFiles(volume: string): Promise<string[]> {
  return search(volume, partsIn(volume), (main) => setAsideIn(main, namedFilesMax))
}

/** Those of them that a rollback brings back. */
export function returnableFiles(volume: string): string[] {
  return partsIn(volume).flatMap((part) =>
    returnableIn(placeInVolume(fs.realpathSync(volume), part)).map((file) => `${placeInVolume('', part)}/${file}`),
  )
}

/** The server's files that stay in place of other ones that the running version ships. */
export function keptFiles(volume: string, layout: Layout): string[] {
  return partsIn(volume)
    .filter((part) => partsOf(layout).includes(part))
    .flatMap((part) => {
      const main = placeInVolume(fs.realpathSync(volume), part)
      const kept = readStamp(path.dirname(main))?.kept ?? []
      return kept.map((file) => `${placeInVolume('', part)}/${file}`)
    })
    .slice(0, namedFilesMax)
}

/** Those that would stay so in any of the volumes, with the version that is unpacked in `copy`. */
export async function filesKeptBy(copy: string, layout: Layout, volumes: readonly string[]): Promise<string[]> {
  const found = new Set<string>()
  for (const { directory, paths, module } of linkedIn({ ...layout, own: notesOf(copy).own })) {
    const code = await fingerprintsOf({ from: path.join(copy, 'code', directory), paths })
    for (const volume of volumes.filter((each) => partsIn(each).includes(module)))
      for (const file of await filesKeptOver(code, placeInVolume(fs.realpathSync(volume), module)))
        found.add(`${placeInVolume('', module)}/${file}`)
  }
  return [...found].slice(0, namedFilesMax)
}

/** What the server has written in a `node_modules` of its own making. That name is never stored, and each start clears it. */
export function unstoredFiles(volume: string): Promise<string[]> {
  return search(volume, partsIn(volume), async (main) => {
    for await (const file of filesBelow(`${main}/node_modules`, isDisposable)) return [`node_modules/${file}`]
    return []
  })
}

async function search(
  volume: string,
  parts: readonly Part[],
  filesIn: (main: string) => Promise<string[]>,
): Promise<string[]> {
  const found: string[] = []
  for (const part of parts)
    for (const file of await filesIn(placeInVolume(fs.realpathSync(volume), part)))
      found.push(`${placeInVolume('', part)}/${file}`)
  return found.slice(0, namedFilesMax)
}
