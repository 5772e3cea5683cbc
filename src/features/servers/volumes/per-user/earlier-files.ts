/**
 * The files that a user had on this node before the server got user volumes: in the user's sandbox home, and beside the
 * code of the user's copy of its package. A new volume starts with them, and they stay where they are.
 *
 * A note beside the volumes says whether they were taken, or left because the volume already had other files. Either
 * way they never seed a volume again, so one that was deleted stays empty.
 */
import path from 'node:path'
import type { ServerName } from '../../../../model/ids.ts'
import type { ServerPolicy } from '../../../../model/server/server-policy.ts'
import type { Files } from '../../../../std/os/files.ts'
import { volumeDirectory } from '../local-volumes.ts'
import type { Seed } from '../volume.ts'

export type FileOwner = Pick<ServerPolicy, 'name' | 'trustDomain' | 'sandbox' | 'package' | 'volume'> & {
  readonly account: string
}

export type EarlierFileParts = {
  readonly files: Files
  readonly dataDir: string
  readonly homeOf: (owner: FileOwner) => string
  readonly packages: {
    /** The users who have written beside the code of the server's package on this node. */
    writersOf(server: Omit<FileOwner, 'account'>): Promise<ReadonlySet<string>>
    /** Copies what the user has written there into the volume's directory. Returns whether there was anything. */
    bringFiles(owner: FileOwner, directory: string): Promise<boolean>
  }
}

/** `at` is wall time. */
export type EarlierNote = { readonly wereTaken: boolean; readonly at: number }

export function readEarlierNote(
  { files, dataDir }: Pick<EarlierFileParts, 'files' | 'dataDir'>,
  server: ServerName,
  account: string,
): EarlierNote | null {
  try {
    return JSON.parse(String(files.readFileSync(noteFileOf(dataDir, server, account)))) as EarlierNote
  } catch {
    return null
  }
}

export function writeEarlierNote({ files, dataDir }: EarlierFileParts, owner: FileOwner, note: EarlierNote): void {
  const file = noteFileOf(dataDir, owner.name, owner.account)
  files.mkdirSync(path.dirname(file), { recursive: true })
  files.writeFileSync(file, JSON.stringify(note))
}

/** Earlier files that pass to another user must not seed that user's volume either. */
export function copyEarlierNote(
  { files, dataDir }: Pick<EarlierFileParts, 'files' | 'dataDir'>,
  server: ServerName,
  from: string,
  to: string,
): void {
  const source = noteFileOf(dataDir, server, from)
  const target = noteFileOf(dataDir, server, to)
  if (files.existsSync(source) && !files.existsSync(target))
    files.writeFileSync(target, String(files.readFileSync(source)))
}

/** Those of the accounts that have files here of which there is no note yet. */
export async function withEarlierFiles(
  parts: EarlierFileParts,
  server: Omit<FileOwner, 'account'>,
  accounts: Iterable<string>,
): Promise<string[]> {
  const writers = server.package ? await parts.packages.writersOf(server) : new Set()
  return [...accounts].filter((account) => {
    const home = homeIn(parts, { ...server, account })
    const hasFiles = writers.has(account) || (home !== null && parts.files.existsSync(home))
    return hasFiles && readEarlierNote(parts, server.name, account) === null
  })
}

export function seedOf(parts: EarlierFileParts, owner: FileOwner): Seed {
  return async (directory) => {
    const { name, account } = owner
    if (readEarlierNote(parts, name, account) !== null) return false
    const home = homeIn(parts, owner)
    const hadHome = home !== null && (await directory.copyFrom(home))
    const to = volumeDirectory(parts.dataDir, name, account)
    return (Boolean(owner.package) && (await parts.packages.bringFiles(owner, to))) || hadHome
  }
}

/** Only a sandbox gives a user a home of their own, and only `volume.home` replaces it. */
function homeIn({ homeOf }: EarlierFileParts, owner: FileOwner): string | null {
  return owner.sandbox && owner.volume?.home ? homeOf(owner) : null
}

function noteFileOf(dataDir: string, server: ServerName, account: string): string {
  const directory = volumeDirectory(dataDir, server, account)
  return path.join(path.dirname(directory), `.${path.basename(directory)}.earlier`)
}
