import { constants, type Stats } from 'node:fs'
import { open, rm, stat } from 'node:fs/promises'
import type { FileHandle } from 'node:fs/promises'
import path from 'node:path'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ClusterId, NodeId } from '../../../model/ids.ts'
import type { SnapshotMeta } from '../../../cluster/raft/effects.ts'
import { runSteps } from '../../../state/machine/steps.ts'
import { isKeyringRow, secretIdsOf } from '../../../state/machine/keyring.ts'
import { ClusterState } from '../../cluster-state/state.ts'
import type { StateImage } from '../../cluster-state/snapshot.ts'
import { isDamage } from '../../../cluster/storage/log-record.ts'
import type { Damage } from '../../../cluster/storage/log-record.ts'
import { decodeHead, decodeSnapshot, headBytes, statedLength } from '../../../cluster/storage/snapshot-record.ts'
import { snapshotBytesMax } from '../../../net/wire/limits.ts'
import { encodedSize, readBlobs } from '../../../blobs/backup.ts'
import type { StoredBlob } from '../../../blobs/keys.ts'
import { realFiles, syncFolder, type OpenedFile } from '../../../std/os/files.ts'
import { blobsIn } from './backed-up-blobs.ts'
import { contentsOf, type BackupContents } from './core/contents.ts'
import { missingParts } from './core/missing.ts'
import { replaceFile } from '../../../std/os/platform.ts'

/**
 * A snapshot saved as a backup file. It is written atomically, and is trusted only after every byte has been read back.
 * Any problem with a file is reported as `storage-failed` or `not-found`.
 */
export type SnapshotFile = {
  readonly facts: SnapshotFacts
  readonly snapshot: SnapshotMeta
  readonly image: StateImage
}

/** A summary of the file for display. */
export type SnapshotFacts = {
  readonly cluster: ClusterId
  readonly voters: readonly NodeId[]
  readonly learners: readonly NodeId[]
  /** The last log entry that the snapshot includes. */
  readonly index: number
  readonly term: number
  /** The wall time at which that entry was proposed, in ms. */
  readonly time: number
  /** The highest revision among the stored keys. */
  readonly revision: number
  readonly keys: number
  readonly idempotencyKeys: number
  readonly bytes: number
  /** The CRC-32 of the rest of the file, as stored in it. */
  readonly checksum: string
  readonly featureLevel: number
  /** Whether it holds values that only the cluster secret of that time can decrypt. */
  readonly sealedSecrets: boolean
  /** The fingerprint of that secret, or of both during a rotation. Absent without sealed values. */
  readonly secretIds?: readonly string[]
  /** The blobs that it holds, and those that could not be saved. Absent if there are neither. */
  readonly blobs?: number
  readonly blobsMissing?: number
  /** The volumes, packages and API documents of which it lacks data. Absent if the backup is complete. */
  readonly missing?: readonly string[]
} & BackupContents

/** Reads and verifies the whole file without a running node. */
export function readSnapshotFile(file: string): Promise<SnapshotFile> {
  return withSnapshotFile(file, readOpenedSnapshot)
}

/** Opens the file for the duration of `act`. */
export async function withSnapshotFile<Result>(
  file: string,
  act: (opened: OpenedFile) => Promise<Result>,
  openFile: (file: string, flags: number) => Promise<FileHandle> = open,
): Promise<Result> {
  // Opening a pipe would block.
  const handle = await openFile(file, constants.O_RDONLY | constants.O_NONBLOCK).catch((cause: unknown) => {
    throw unreadable(file, cause)
  })
  try {
    return await act({ path: file, handle })
  } finally {
    await handle.close()
  }
}

export async function readOpenedSnapshot(opened: OpenedFile): Promise<SnapshotFile> {
  const file = opened.path
  const { bytes, size } = await readSnapshotPart(opened)
  const head = decodeHead(bytes, bytes.length)
  if (isDamage(head)) throw refused(file, head)
  const read = decodeSnapshot(bytes)
  if (isDamage(read)) throw refused(file, read)
  const { snapshot, data } = read
  const image = runSteps(new ClusterState().decodingSnapshot(data))
  if ('malformed' in image || image.appliedIndex !== snapshot.index) {
    const why = 'malformed' in image ? image.malformed : `it contains the state at index ${image.appliedIndex}`
    throw new OperatingError(
      'storage-failed',
      `read the snapshot ${file}: the file is intact, but this version cannot load it: ${why}`,
    )
  }
  const listed = blobsIn(image.rows)
  checkSize(file, size, bytes.length + encodedSize(listed))
  const lacking = await readBlobs(opened, listed)
  const blobsMissing = lacking.length
  const essentialKeys = lacking.flatMap(({ key, isEssential }) => (isEssential ? key : []))
  const { clusterId, voters, learners } = snapshot.configuration
  const { index, term, time } = snapshot
  const secretIds = secretIdsOf(image.rows)
  const facts = {
    cluster: clusterId,
    voters,
    learners,
    index,
    term,
    time,
    revision: image.kv.reduce((newest, { revision }) => Math.max(newest, revision), 0),
    keys: image.kv.length,
    idempotencyKeys: image.answers.length,
    ...contentsOf(image.rows),
    bytes: size,
    checksum: head.checksum.toString(16).padStart(8, '0'),
    featureLevel: image.featureLevel,
    sealedSecrets: image.rows.some(isKeyringRow),
    ...(secretIds.length > 0 && { secretIds }),
    ...(listed.length > 0 && { blobs: listed.length - blobsMissing, blobsMissing }),
    ...(essentialKeys.length > 0 && { missing: missingParts(image.rows, essentialKeys) }),
  }
  return { facts, snapshot, image }
}

/**
 * Verifies every byte of a file whose blobs are known, and returns those that it lacks. It does not decode the state,
 * which would block a running node and double its memory.
 */
export function verifyWritten(file: string, blobs: readonly StoredBlob[]): Promise<StoredBlob[]> {
  return withSnapshotFile(file, async (opened) => {
    const { bytes, size } = await readSnapshotPart(opened)
    const read = decodeSnapshot(bytes)
    if (isDamage(read)) throw refused(file, read)
    checkSize(file, size, bytes.length + encodedSize(blobs))
    return readBlobs(opened, blobs)
  })
}

function checkSize(file: string, size: number, expected: number): void {
  if (size !== expected)
    throw refused(file, { damage: `it has ${size} bytes, and should have ${expected}`, isForeign: false })
}

/**
 * Writes the parts to a temporary file, syncs and verifies it, and then gives it its name. On any error, nothing is
 * left behind and an existing file is unchanged. Fails with `bad-request` if the file exists and may not be replaced.
 *
 * A complete backup may be the last copy of what an incomplete one lacks, so it is then kept under the name `keptAs`.
 */
export async function writeSnapshotFile(options: {
  readonly file: string
  readonly parts: AsyncIterable<Uint8Array>
  readonly replace: boolean
}): Promise<{ readonly facts: SnapshotFacts; readonly keptAs: string | null }> {
  const { file, parts, replace } = options
  const temporary = `${file}.${process.pid}.tmp`
  await refuseTarget(file, replace)
  try {
    await writeParts(temporary, parts)
    const { facts } = await readSnapshotFile(temporary)
    await refuseTarget(file, replace)
    const keptAs = facts.missing !== undefined && (await isCompleteBackup(file)) ? `${file}.complete` : null
    if (keptAs !== null) replaceFile(file, keptAs)
    replaceFile(temporary, file)
    await syncFolder(realFiles, path.dirname(path.resolve(file)))
    return { facts, keptAs }
  } catch (error) {
    await rm(temporary, { force: true })
    if (error instanceof OperatingError) throw error
    throw new OperatingError(
      'storage-failed',
      `write ${file}: check that the directory exists, is writable and has free space`,
      {
        cause: error,
      },
    )
  }
}

function isCompleteBackup(file: string): Promise<boolean> {
  return readSnapshotFile(file).then(
    ({ facts }) => facts.missing === undefined,
    () => false,
  )
}

/** Writes and syncs a new file. */
export async function writeParts(file: string, parts: AsyncIterable<Uint8Array>): Promise<void> {
  const handle = await openNew(file)
  try {
    for await (const part of parts) await writeAll(handle, part)
    await handle.sync()
  } finally {
    await handle.close()
  }
}

function refused(file: string, { damage, isForeign }: Damage): OperatingError {
  const wayOut = isForeign ? 'use the version of quorate that saved it' : 'use another copy'
  return new OperatingError('storage-failed', `read the snapshot ${file}: ${damage}: ${wayOut}`)
}

/** Reads the snapshot at the start of the file. Blobs may follow it. */
async function readSnapshotPart({ path: file, handle }: OpenedFile): Promise<{ bytes: Uint8Array; size: number }> {
  const readStart = async (length: number): Promise<Uint8Array> => {
    const buffer = Buffer.alloc(length)
    return buffer.subarray(0, (await handle.read(buffer, 0, length, 0)).bytesRead)
  }
  try {
    const found = await handle.stat()
    if (!found.isFile()) throw new OperatingError('storage-failed', `read the snapshot ${file}: it ${isNoFile}`)
    const { size } = found
    const length = size < headBytes ? size : Math.min(size, statedLength(await readStart(headBytes)))
    if (length > snapshotBytesMax)
      throw new OperatingError(
        'storage-failed',
        `read the snapshot ${file}: it has ${size} bytes, which exceeds the snapshot size limit (${snapshotBytesMax})`,
      )
    return { bytes: await readStart(length), size }
  } catch (cause) {
    throw cause instanceof OperatingError ? cause : unreadable(file, cause)
  }
}

function unreadable(file: string, cause: unknown): OperatingError {
  const isMissing = cause instanceof Error && 'code' in cause && cause.code === 'ENOENT'
  if (isMissing) return new OperatingError('not-found', `file not found: ${file}`)
  return new OperatingError('storage-failed', `read the snapshot ${file}: the file is not readable`, { cause })
}

/** A device may be endless and a pipe may have no writer. Neither may be replaced by a file. */
const isNoFile = 'is not a regular file'

async function refuseTarget(file: string, replace: boolean): Promise<void> {
  const found: Stats | null = await stat(file).catch(() => null)
  if (found === null) return
  if (!found.isFile()) throw new OperatingError('bad-request', `${file} ${isNoFile}`)
  if (replace) return
  throw new OperatingError('bad-request', `${file} already exists: choose another name, or replace it with --force`)
}

/** Only the owner may read the file, because it holds the whole cluster state. Symbolic links are not followed. */
async function openNew(file: string): Promise<FileHandle> {
  await rm(file, { force: true })
  return open(file, 'wx', 0o600)
}

async function writeAll(file: FileHandle, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) {
    const { bytesWritten } = await file.write(bytes, at, bytes.length - at)
    at += bytesWritten
  }
}
