/**
 * The port for plain files: the part of `node:fs` that a node's stores use, with its names and error codes. The stores
 * decide what to sync and when, so a simulated power cut tests their real code.
 */
import fs from 'node:fs'
import { link, lstat, mkdir, open, readdir, readFile, rename, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { emptyNoFollow, openDirectoryNoFollow, removeNoFollow } from './no-follow.ts'
import { readProc } from './process-tree.ts'
import { canSyncFolders } from './platform.ts'

export type Files = {
  /** A number stands for the flags of `noFollowReadFlags`. */
  open(file: string, flags: 'r' | 'r+' | 'w' | 'wx' | 'a' | number, mode?: number): Promise<OpenFile>
  readFile(file: string): Promise<Buffer>
  writeFile(file: string, text: string, options: { readonly mode: number }): Promise<void>
  truncate(file: string, size: number): Promise<void>
  stat(file: string): Promise<Pick<fs.Stats, 'size' | 'mode' | 'ino' | 'mtimeMs' | 'ctimeMs'>>
  lstat(at: string): Promise<Pick<fs.Stats, 'ctimeMs' | 'isDirectory'>>
  readdir(folder: string): Promise<string[]>
  mkdir(folder: string, options: { readonly recursive: true; readonly mode: number }): Promise<unknown>
  rename(from: string, to: string): Promise<void>
  link(from: string, to: string): Promise<void>
  rm(at: string, options: { readonly force: true; readonly recursive?: true }): Promise<void>

  existsSync(at: string): boolean
  readFileSync(file: string): Buffer
  writeFileSync(file: string, text: string): void
  readdirSync(folder: string): string[]
  mkdirSync(folder: string, options: { readonly recursive: true }): unknown
  rmSync(file: string): void
  /** Writes over the start of a file, which is created for its owner alone if it is missing. */
  overwriteSync(file: string, text: string, isSynced: boolean): void
  /** Changes when the machine restarts, and unsynced writes may have been lost. Empty if it is unknown. */
  bootId(): string

  /**
   * These are for directories in which a server may put a link in place of anything. `act` gets a path that cannot be
   * redirected.
   */
  withinNoFollow<Result>(directory: string, act: (directory: string) => Promise<Result>): Promise<Result>
  removeNoFollow(at: string): Promise<void>
  emptyNoFollow(directory: string): Promise<void>
}

export type OpenFile = {
  /** Without a position, continues after the previous read. */
  read(buffer: Buffer, offset: number, length: number, position?: number): Promise<{ readonly bytesRead: number }>
  /** Continues after the previous write. */
  writeFile(data: string | Uint8Array): Promise<void>
  stat(options: { readonly bigint: true }): Promise<Pick<fs.BigIntStats, 'size' | 'mtimeNs' | 'isFile'>>
  truncate(size: number): Promise<void>
  sync(): Promise<void>
  datasync(): Promise<void>
  close(): Promise<void>
}

export const realFiles: Files = {
  open,
  readFile,
  writeFile,
  truncate,
  stat,
  lstat,
  readdir,
  mkdir,
  rename,
  link,
  rm,
  existsSync: fs.existsSync,
  readFileSync: fs.readFileSync,
  writeFileSync: fs.writeFileSync,
  readdirSync: fs.readdirSync,
  mkdirSync: fs.mkdirSync,
  rmSync: fs.rmSync,
  overwriteSync(file, text, isSynced) {
    const descriptor = fs.openSync(file, fs.constants.O_WRONLY | fs.constants.O_CREAT, 0o600)
    try {
      fs.writeFileSync(descriptor, text)
      if (isSynced) fs.fsyncSync(descriptor)
    } finally {
      fs.closeSync(descriptor)
    }
  },
  bootId: () => readProc('sys/kernel/random/boot_id').trim(),
  async withinNoFollow(at, act) {
    const directory = openDirectoryNoFollow(at)
    try {
      return await act(directory.path)
    } finally {
      fs.closeSync(directory.descriptor)
    }
  },
  removeNoFollow: (at) => removeNoFollow(Buffer.from(at)),
  emptyNoFollow: (directory) => emptyNoFollow(Buffer.from(directory)),
}

/** Opens a file for the duration of `act`. */
export async function withFile<Result>(
  opening: Promise<OpenFile>,
  act: (handle: OpenFile) => Promise<Result>,
): Promise<Result> {
  const handle = await opening
  try {
    return await act(handle)
  } finally {
    await handle.close()
  }
}

/** A file that stays readable after the process has given up the rights with which it was opened. */
export type OpenedFile = { readonly path: string; readonly handle: fs.promises.FileHandle }

/** Makes a folder's entries durable. Without this, even a synced file may vanish in a power cut. */
export function syncFolder(files: Files, folder: string): Promise<void> {
  return canSyncFolders() ? withFile(files.open(folder, 'r'), (handle) => handle.sync()) : Promise.resolve()
}

/** Reads a part of a file. The result is shorter if the file ends first. */
export function readRange(files: Files, file: string, offset: number, length: number): Promise<Uint8Array> {
  return withFile(files.open(file, 'r'), async (handle) => {
    const buffer = Buffer.alloc(length)
    return buffer.subarray(0, (await handle.read(buffer, 0, length, offset)).bytesRead)
  })
}
