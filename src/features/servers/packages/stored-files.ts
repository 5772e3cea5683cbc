/**
 * Finds the files that a server with a volume has written but does not see, now or after a proposed update. It runs on
 * the server's node. management/unseen-files.ts turns the result into warnings.
 */
import { notesOf, type Archive, type Copies } from './copies.ts'
import {
  filesKeptBy,
  hiddenFiles,
  keptFiles,
  layoutOf,
  ownDirectoriesOf,
  partsIn,
  returnableFiles,
  setAsideFiles,
} from './copy-layout.ts'
import { obstacleOf, partsOf, type Layout, type Terms } from './core/layout.ts'
import { isNewIn, type OwnFiles } from './own-files.ts'
import { kindOf } from './safe-paths.ts'
import { filesOfUsers, namedFilesMax, type LeftCopy, type LostFiles, type UnseenFiles } from './views.ts'

/** A copy or a layer in which processes run, and their volume. */
export type Used = { readonly copy: string; readonly volume: string }

export async function unseenFiles({ copy, volume }: Used): Promise<UnseenFiles> {
  const [setAside, returnable] = [await setAsideFiles(volume), returnableFiles(volume)]
  const renamed = setAside.filter((file) => !returnable.includes(file))
  const [hidden, kept] = [await hiddenFiles(volume, notesOf(copy)), keptFiles(volume, notesOf(copy))]
  return { hidden, setAside, ...(renamed.length > 0 && { renamed }), ...(kept.length > 0 && { kept }) }
}

const leftCopiesMax = 3

/**
 * The other copies of the same server and account that have files which no volume has received, the latest first. A
 * copy that only a release up to 0.10.0 has started is left out, because nothing shows whether a volume has its files.
 */
export async function leftCopies(
  copies: Pick<Copies, 'all' | 'lastStart' | 'leftFiles'>,
  copy: string,
): Promise<LeftCopy[]> {
  const startOf = (each: string): number => copies.lastStart(each)?.at ?? 0
  const started = siblingsOf(copies, copy).filter((each) => startOf(each) > 0)
  const found: LeftCopy[] = []
  for (const each of started.toSorted((a, b) => startOf(b) - startOf(a))) {
    const parts = [undefined, notesOf(each).script, ...partsOf(notesOf(copy))]
    const files = await copies.leftFiles(each, parts, namedFilesMax)
    if (files.length > 0 && found.push({ directory: each, files }) >= leftCopiesMax) break
  }
  return found
}

function siblingsOf(copies: Pick<Copies, 'all'>, copy: string): string[] {
  const all = copies.all()
  const { server, account } = all.find(({ directory }) => directory === copy) ?? {}
  return all.flatMap((each) =>
    each.server === server && each.account === account && each.directory !== copy ? each.directory : [],
  )
}

/**
 * Whether the next start takes all files that were written in the copy into the volume. As `fillVolume` in launch.ts
 * says, it leaves the files outside own directories, and those of a directory that was in the volume before.
 */
export async function storesAllFiles(
  copies: Pick<Copies, 'all' | 'strayFiles' | 'writtenFiles'>,
  { copy, volume }: Used,
  terms: Terms,
): Promise<boolean> {
  const { root: own, module } = ownDirectoriesOf(copy, terms)
  const inRoot = new Set(copies.writtenFiles(copy, Infinity))
  const isInModule = (file: string): boolean =>
    file.startsWith(`${module?.directory}/`) && !file.startsWith(`${module?.directory}/node_modules/`)
  const ownerOf = (file: string): OwnFiles | null => (inRoot.has(file) ? own : isInModule(file) ? module : null)
  for (const owner of new Set((await copies.strayFiles(copy, Infinity)).map(ownerOf))) {
    if (owner === null || obstacleOf(owner) !== null) return false
    // A volume is on this node only while it is in use. Otherwise, the server's other copies show what it has held.
    const wasThere =
      kindOf(volume) === null
        ? siblingsOf(copies, copy).some((each) => partsOf(notesOf(each)).includes(owner.module))
        : !isNewIn(volume, owner.module)
    if (wasThere) return false
  }
  return true
}

/** `code` is the next version's upload, or `installed` for a package that is not installed yet. */
export type NextVersion = { readonly code: Archive | 'installed' | null; readonly terms: Terms }

/** `volume` is null if users have their own. `volumes` has those that are in use on this node. */
type Running = { readonly copy: string; readonly volume: string | null; readonly volumes: readonly string[] }

/**
 * The `files` that the server sees now, and that the next version would not find. Users' volumes are on this node only
 * while they are in use, so any of them may have such files.
 */
export async function filesLostBy(
  copies: Pick<Copies, 'scratch' | 'ensure' | 'remove'>,
  { copy, volume, volumes }: Running,
  { code, terms }: NextVersion,
): Promise<Pick<LostFiles, 'files' | 'kept'>> {
  const notes = notesOf(copy)
  const held = volume === null ? partsOf(notes) : partsIn(volume)
  const unseen = volume === null ? [] : await hiddenFiles(volume, notes)
  const lostWith = async (next: Layout): Promise<string[]> => {
    if (volume !== null) return (await hiddenFiles(volume, next)).filter((file) => !unseen.includes(file))
    return held.every((part) => partsOf(next).includes(part)) ? [] : [filesOfUsers]
  }
  const atRisk = await lostWith({})
  if (code === null || atRisk.length === 0) return { files: atRisk }
  const wasInstalled = notes.own?.directory !== ''
  // The layout of a package that is not installed yet is unknown, so the present one stands for it.
  if (code === 'installed')
    return { files: await lostWith(wasInstalled ? layoutOf(copy, terms, held) : { isInVolume: true }) }
  const staged = copies.scratch()
  try {
    await copies.ensure(staged, code)
    const next = layoutOf(staged, terms, held)
    // A published server that becomes a module of an upload no longer runs in the root, where its data is.
    const layout = wasInstalled && next.script !== undefined ? { ...next, isInVolume: false } : next
    const kept = await filesKeptBy(staged, layout, volumes)
    return { files: await lostWith(layout), kept: volume === null && kept.length > 0 ? [filesOfUsers] : kept }
  } finally {
    void copies.remove(staged)
  }
}
