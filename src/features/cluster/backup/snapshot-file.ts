import type { Stats } from 'node:fs'
import { open, rename, rm, stat } from 'node:fs/promises'
import type { FileHandle } from 'node:fs/promises'
import path from 'node:path'
import { OperatingError } from '../../../model/operating-error.ts'
import { readRange } from '../../../std/read-range.ts'
import type { ClusterId, NodeId } from '../../../model/ids.ts'
import type { SnapshotMeta } from '../../../cluster/raft/effects.ts'
import { runSteps } from '../../../state/machine/steps.ts'
import { isKeyringRow } from '../../../state/machine/keyring.ts'
import { ClusterState } from '../../cluster-state/state.ts'
import type { StateImage } from '../../cluster-state/snapshot.ts'
import { isDamage } from '../../../cluster/storage/log-record.ts'
import type { Damage } from '../../../cluster/storage/log-record.ts'
import { decodeHead, decodeSnapshot, headBytes, statedLength } from '../../../cluster/storage/snapshot-record.ts'
import { syncFolder } from '../../../cluster/storage/sync-folder.ts'
import { snapshotBytesMax } from '../../../net/wire/limits.ts'
import { encodedSize, readBlobs } from '../../../blobs/backup.ts'
import { blobsIn } from './backed-up-blobs.ts'

/**
 * A snapshot as a file that people keep: written whole or not at all, and never believed before every byte of it was read
 * again. Error of everything that is wrong with a file: `storage-failed`, or `not-found`.
 */
export type SnapshotFile = {
  readonly facts: SnapshotFacts
  readonly snapshot: SnapshotMeta
  readonly image: StateImage
}

/** What a file holds, for people to read. */
export type SnapshotFacts = {
  readonly cluster: ClusterId
  readonly voters: readonly NodeId[]
  readonly learners: readonly NodeId[]
  /** Everything up to this entry of the log is in it. */
  readonly index: number
  readonly term: number
  /** Log time of that entry: when it was proposed, wall time, ms. */
  readonly time: number
  /** Of the newest change among the keys that are there. */
  readonly revision: number
  readonly keys: number
  readonly idempotencyKeys: number
  readonly bytes: number
  /** CRC-32 over the file behind it, as it stands in the file. */
  readonly checksum: string
  readonly featureLevel: number
  /** Whether it holds values that only the original cluster secret can decrypt. */
  readonly sealedSecrets: boolean
  /** The blobs that it holds, and those that could not be saved. Absent if there are neither. */
  readonly blobs?: number
  readonly blobsMissing?: number
}

/** Reads and verifies all of it, without a node. */
export async function readSnapshotFile(file: string): Promise<SnapshotFile> {
  const { bytes, size } = await readSnapshotPart(file)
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
  const expectedSize = bytes.length + encodedSize(listed)
  if (size !== expectedSize)
    throw refused(file, { damage: `it has ${size} bytes, and should have ${expectedSize}`, isForeign: false })
  const blobsMissing = (await readBlobs(file, listed)).length
  const { clusterId, voters, learners } = snapshot.configuration
  const { index, term, time } = snapshot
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
    bytes: size,
    checksum: head.checksum.toString(16).padStart(8, '0'),
    featureLevel: image.featureLevel,
    sealedSecrets: image.rows.some(isKeyringRow),
    ...(listed.length > 0 && { blobs: listed.length - blobsMissing, blobsMissing }),
  }
  return { facts, snapshot, image }
}

/**
 * Makes the file of the parts: a temporary one beside it, synced, read back and verified, and only then given its name. On
 * any error nothing is left, and a file that was there is as it was. Error `bad-request`: it is there, and not to be replaced.
 */
export async function writeSnapshotFile(options: {
  readonly file: string
  readonly parts: AsyncIterable<Uint8Array>
  readonly replace: boolean
}): Promise<SnapshotFacts> {
  const { file, parts, replace } = options
  const temporary = `${file}.${process.pid}.tmp`
  await refuseTarget(file, replace)
  try {
    const handle = await openNew(temporary)
    try {
      for await (const part of parts) await writeAll(handle, part)
      await handle.sync()
    } finally {
      await handle.close()
    }
    const { facts } = await readSnapshotFile(temporary)
    await refuseTarget(file, replace)
    await rename(temporary, file)
    await syncFolder(path.dirname(path.resolve(file)))
    return facts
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

function refused(file: string, { damage, isForeign }: Damage): OperatingError {
  const wayOut = isForeign ? 'use the version of quorate that saved it' : 'use another copy'
  return new OperatingError('storage-failed', `read the snapshot ${file}: ${damage}: ${wayOut}`)
}

/** Reads the snapshot at the start of the file. Blobs may follow it. */
async function readSnapshotPart(file: string): Promise<{ bytes: Uint8Array; size: number }> {
  try {
    const found = await stat(file)
    if (!found.isFile()) throw new OperatingError('storage-failed', `read the snapshot ${file}: it ${isNoFile}`)
    const { size } = found
    const length = size < headBytes ? size : Math.min(size, statedLength(await readRange(file, 0, headBytes)))
    if (length > snapshotBytesMax)
      throw new OperatingError(
        'storage-failed',
        `read the snapshot ${file}: it has ${size} bytes, which exceeds the snapshot size limit (${snapshotBytesMax})`,
      )
    return { bytes: await readRange(file, 0, length), size }
  } catch (cause) {
    if (cause instanceof OperatingError) throw cause
    const isMissing = cause instanceof Error && 'code' in cause && cause.code === 'ENOENT'
    if (isMissing) throw new OperatingError('not-found', `file not found: ${file}`)
    throw new OperatingError('storage-failed', `read the snapshot ${file}: the file is not readable`, { cause })
  }
}

/** A device may have no end, and a pipe nobody who writes to it; neither is what a file may take the place of. */
const isNoFile = 'is not a regular file'

async function refuseTarget(file: string, replace: boolean): Promise<void> {
  const found: Stats | null = await stat(file).catch(() => null)
  if (found === null) return
  if (!found.isFile()) throw new OperatingError('bad-request', `${file} ${isNoFile}`)
  if (replace) return
  throw new OperatingError('bad-request', `${file} already exists: choose another name, or replace it with --force`)
}

/** For its owner alone: it holds all that the cluster keeps. A link of that name is not followed. */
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
