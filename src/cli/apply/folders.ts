/**
 * In a file for `apply`, a server's `package.upload` may name a folder. The cluster knows only digests, so this file
 * replaces each folder by one. It is the stored digest if the folder has the files that the server runs. Otherwise the
 * folder is uploaded, or a dry run uses `pendingUpload` in its place.
 */
import { stat } from 'node:fs/promises'
import path from 'node:path'
import { commandOf } from '../../config/server-entry.ts'
import { serverShow } from '../../features/servers/management/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { installDefaultOf, losesInstallDefault } from '../../model/server/project-command.ts'
import { isCommand, uploadKeysOf } from '../../model/server/server-defaults.ts'
import { hasShippedPython, pendingUpload } from '../../model/server/upload.ts'
import { includedPaths, reading, uploadScanned } from '../commands/servers/send-upload.ts'
import { contentHashOfScan, scanForUpload, type Scanned } from '../commands/servers/upload-directory.ts'
import { say, type Terminal } from '../printers/terminal.ts'
import type { Declaration } from './declarations.ts'
import { folderOf } from './documents.ts'
import type { Findings } from './findings.ts'
import type { Client } from './requests.ts'

type Entry = Declaration['value']
type Run = {
  readonly terminal: Terminal
  readonly client: Client
  readonly onlyCompares: boolean
  /** Throws if the cluster would refuse the declarations. */
  readonly check: (declared: readonly Declaration[]) => Promise<unknown>
}
type Stored = { readonly entry: Entry | null; readonly fingerprint?: string | undefined }

/** `keys` are those of the entry's `package`. `unchanged` is the server's upload, if it has these files already. */
type Folder = { readonly scanned: Scanned; readonly keys: Entry; readonly unchanged: string | null }

/** Uploads nothing until every folder and every declaration has been checked. */
export async function withFolders(
  run: Run,
  declared: readonly Declaration[],
  findings: Findings,
): Promise<Declaration[]> {
  const folders = new Map<Declaration, Folder>()
  for (const declaration of declared) {
    const { kind, value, place, locate } = declaration
    const directory = kind === 'server' ? folderOf(value, path.dirname(place)) : null
    if (directory === null) continue
    try {
      const folder = await readFolder(run, declaration, directory)
      for (const warning of folder.scanned.warnings) findings.warn(locate(warning))
      folders.set(declaration, folder)
    } catch (error) {
      if (!(error instanceof OperatingError) || !['bad-request', 'too-large'].includes(error.code)) throw error
      findings.reject(locate(`package.upload: ${error.message}`))
    }
  }
  findings.throwIfAny()

  const pending = declared.map((each) => withUpload(each, folders.get(each), pendingUpload))
  if (!run.onlyCompares && folders.values().some(({ unchanged }) => unchanged === null)) await run.check(pending)
  const completed: Declaration[] = []
  for (const declaration of declared) {
    const folder = folders.get(declaration)
    const digest = folder?.unchanged === null ? await upload(run, declaration, folder, findings) : pendingUpload
    completed.push(withUpload(declaration, folder, digest))
  }
  return completed
}

async function readFolder({ terminal, client }: Run, { name, value }: Declaration, directory: string): Promise<Folder> {
  if ((await stat(directory).catch(() => null))?.isDirectory() !== true)
    throw mistake(`there is no folder ${directory}; give a folder, relative to this file, or the digest of an upload`)
  const entry = { ...value, ...commandOf(value) }
  if (!isCommand(entry)) throw mistake('an upload needs a command to run')
  const { include: given, ...keys } = uploadKeysOf(entry) ?? {}
  const include = given ?? []
  if (!Array.isArray(include) || !include.every((each) => typeof each === 'string'))
    throw mistake('package.include must be a list of paths in the folder, such as [build]')

  const { entry: stored, fingerprint } = await storedServer(client, name)
  const before = uploadKeysOf(stored ?? {})
  const installsUnasked =
    stored === null
      ? installDefaultOf(entry) === true
      : before?.['install'] === true && !losesInstallDefault(stored, entry)
  const installs = (keys['install'] ?? installsUnasked) === true
  const declaredAs = String(keys['upload'])
  const source = { directory, declaredAs, entry, include, includeOption: 'package.include', installs } as const
  const scanned = await reading(terminal, source, () => scanForUpload(source, terminal.interrupted))
  if (!scanned.tree.entries.values().some(({ kind }) => kind === 'file'))
    throw mistake(`${directory} has no file to upload`)
  const contentHash = await reading(terminal, source, () => contentHashOfScan(scanned, terminal.interrupted))

  // As with `server add`, a project that brings its own environment gets no install by default.
  const declinesInstall =
    stored === null && keys['install'] === undefined && hasShippedPython(scanned.tree.entries.keys())
  return {
    scanned,
    keys: {
      ...keys,
      ...(include.length > 0 && { include: includedPaths(source) }),
      ...(declinesInstall && { install: false }),
    },
    unchanged: fingerprint === contentHash ? String(before?.['upload']) : null,
  }
}

/** `entry` is null for a new server. */
async function storedServer(client: Client, name: string): Promise<Stored> {
  try {
    const { definition, uploadFingerprint } = await client.call(serverShow, { name })
    return { entry: definition ?? {}, fingerprint: uploadFingerprint }
  } catch (error) {
    if (error instanceof OperatingError && error.code === 'not-found') return { entry: null }
    throw error
  }
}

/** `digest` is used if the folder has changed. */
function withUpload(declaration: Declaration, folder: Folder | undefined, digest: string): Declaration {
  if (folder === undefined) return declaration
  const { scanned, keys, unchanged } = folder
  return {
    ...declaration,
    value: { ...declaration.value, package: { ...keys, upload: unchanged ?? digest } },
    ...(unchanged === null && { changedFolder: scanned.source.directory }),
  }
}

/** Returns the digest. */
async function upload(run: Run, declaration: Declaration, { scanned }: Folder, findings: Findings): Promise<string> {
  for (const note of scanned.notes) say(run.terminal, `server ${declaration.name}: ${note}`)
  if (run.onlyCompares) return pendingUpload
  say(run.terminal, `server ${declaration.name}: uploading ${scanned.source.directory}`)
  const sent = await uploadScanned(run, scanned)
  for (const warning of sent.warnings) findings.warn(declaration.locate(warning))
  return sent.keys.upload
}

const mistake = (message: string): OperatingError => new OperatingError('bad-request', message)
