/**
 * Turns an uploaded archive into a package. The node saves the upload, unpacks it under the rules of every package, and
 * packs it again. What it stores is therefore always its own format, and the digest depends on the content alone.
 */
import { createReadStream } from 'node:fs'
import { mkdir, open, readFile, rm } from 'node:fs/promises'
import path from 'node:path'
import { OperatingError } from '../../../../model/operating-error.ts'
import {
  hasShippedPython,
  isClutter,
  isEnvFile,
  isZip,
  serverFileLengthMax,
  uploadLimits,
} from '../../../../model/server/upload.ts'
import { decodeText } from '../../../../std/text/decode-text.ts'
import { TimeSlice } from '../../../../std/time-slice.ts'
import { namesCounter, parentOf, pathProblem } from '../../volumes/core/image.ts'
import { normalized, type Member } from '../../volumes/tar.ts'
import { packTree, scanDirectory, tarMembers, unpackMembers, type ArchiveOptions } from '../archive.ts'
import { DiskSpace } from '../disk-space.ts'
import { invalidPackage, packageTooLarge, tooManyEntries, type PackageTree, type TreeLimits } from '../core/tree.ts'
import { contentHashOf } from './content-hash.ts'
import { envFilesLeftOut, reviewUpload } from './review.ts'
import { zipMembers } from './zip.ts'

export type ReceiveOptions = ArchiveOptions & {
  /** A directory for temporary files, which the caller removes. */
  readonly workspace: string
  /** Files that the server's command will run. */
  readonly programs: readonly string[]
  /** Whether the cluster will install the upload's dependencies. */
  readonly installs?: boolean
  /** The `.env` files to keep. */
  readonly include?: readonly string[]
  readonly reserveBytes: number
}

type Received<Stored> = {
  stored: Stored
  files: number
  warnings: string[]
  contentHash: string
  manifest?: string
  hasEnvironment?: boolean
}

type Members = AsyncIterable<Member | Buffer>

export async function receiveUpload<Stored>(
  archive: AsyncIterable<Uint8Array>,
  given: ReceiveOptions,
  store: (packed: AsyncIterable<Uint8Array>) => Promise<Stored>,
): Promise<Received<Stored>> {
  const options = { limits: uploadLimits, ...given }
  const { workspace, limits, programs, include = [] } = options
  const file = path.join(workspace, 'archive')
  const unpacked = path.join(workspace, 'files')
  try {
    await mkdir(workspace, { recursive: true, mode: 0o700 })
    const space = new DiskSpace(workspace, options.reserveBytes, 'upload')
    const head = await save(space.guard(archive), file, options)
    const seen = { namesTop: false }
    const read = (withContent: boolean): Members =>
      withoutClutter(
        isZip(head) ? zipMembers(file, limits, { withContent }) : tarMembers(createReadStream(file), limits),
        seen,
      )
    await checkEntryCount(read(false), options)
    const all = await unpackMembers(space.guard(read(true)), unpacked, options)
    await rm(file)
    const directory = path.join(unpacked, seen.namesTop ? '' : wrapperOf(all, programs))
    const envFiles: string[] = []
    const leaveOut = (name: string, isDirectory: boolean): boolean =>
      !isDirectory && isEnvFile(name) && !include.includes(name) && envFiles.push(name) > 0
    const tree = await scanDirectory(directory, { ...options, leaveOut })
    const files = [...tree.entries.values()].filter(({ kind }) => kind === 'file').length
    if (files === 0) throw invalidPackage('it has no files')
    const reviewed = await reviewUpload(directory, tree, programs, { installs: options.installs })
    const warnings = [...envFilesLeftOut(envFiles), ...reviewed]
    const contentHash = await contentHashOf(directory, tree, options)
    const found = tree.entries.get('manifest.json')
    const hasManifest = isZip(head) && found?.kind === 'file' && found.bytes <= serverFileLengthMax
    const bundle = hasManifest && { manifest: decodeText(await readFile(path.join(directory, 'manifest.json'))) }
    const hasEnvironment = hasShippedPython(tree.entries.keys())
    const stored = await store(space.guard(packTree(directory, tree, options)))
    return { stored, files, warnings, contentHash, ...bundle, ...(hasEnvironment && { hasEnvironment }) }
  } catch (cause) {
    if (cause instanceof OperatingError) throw cause
    if (options.signal?.aborted === true) throw new OperatingError('cancelled', 'the upload was cancelled')
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause
    throw new OperatingError('storage-failed', "cannot unpack the upload; check this node's disk", { cause })
  }
}

/** Returns the first bytes. */
async function save(
  archive: AsyncIterable<Uint8Array>,
  file: string,
  { limits }: Required<Pick<ArchiveOptions, 'limits'>>,
): Promise<Buffer> {
  const handle = await open(file, 'wx+', 0o600)
  try {
    let bytes = 0
    for await (const part of archive) {
      bytes += part.length
      // An archive without compression is larger than its files.
      if (bytes > limits.bytes + 2048 * (limits.entries + 8)) throw packageTooLarge(limits)
      await handle.writeFile(part)
    }
    if (bytes === 0) throw invalidPackage('the upload is empty; send a tar, tar.gz or zip file')
    return (await handle.read(Buffer.alloc(4), 0, 4, 0)).buffer
  } finally {
    await handle.close()
  }
}

/**
 * Creating a file costs far more than reading its header, so the entries are counted before any is unpacked. The count
 * ends at an entry that the unpacking will refuse for another reason.
 */
async function checkEntryCount(
  members: Members,
  { clock, signal, limits }: ArchiveOptions & { readonly limits: TreeLimits },
): Promise<void> {
  const slice = new TimeSlice(clock)
  const names = new Set<string>()
  const countNames = namesCounter()
  let count = 0
  let bytes = 0
  for await (const member of members) {
    signal?.throwIfAborted()
    await slice.yieldIfDue()
    if (member instanceof Uint8Array) continue
    const name = normalized(member.path)
    if (name === '') continue
    if (pathProblem(name, 'package') !== null || (bytes += member.size) > limits.bytes) return
    if (member.type === 'SymbolicLink') countNames(member.linkpath)
    for (let at = name; at !== '' && !names.has(at); at = parentOf(at)) {
      countNames(at)
      names.add(at)
    }
    if (Math.max(names.size, (count += 1)) > limits.entries) throw tooManyEntries(limits)
  }
}

/** Also notes whether the archive has an entry for its own top, as after `tar -C DIRECTORY .`. */
async function* withoutClutter(members: Members, seen: { namesTop: boolean }): Members {
  let isSkipping = false
  for await (const event of members) {
    if (!(event instanceof Uint8Array)) {
      isSkipping = isClutter(event.path)
      seen.namesTop ||= normalized(event.path) === ''
    }
    if (!isSkipping) yield event
  }
}

/** The one folder that holds everything, unless the command's paths begin with it. Otherwise empty. */
function wrapperOf({ entries }: PackageTree, programs: readonly string[]): string {
  const [only, ...others] = [...entries.keys()].filter((name) => !name.includes('/'))
  if (only === undefined || others.length > 0 || entries.get(only)?.kind !== 'directory') return ''
  return programs.some((program) => entries.has(normalized(program))) ? '' : only
}
