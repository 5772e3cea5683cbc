/**
 * The directories of attempts on this node. A running server may put a link in place of anything, so none is followed.
 */
import path from 'node:path'
import { partBytes } from '../../../../blobs/files.ts'
import type { Parts } from '../../../../blobs/keys.ts'
import type { CallerIdentity } from '../../../../model/identity/caller.ts'
import { stepsDirectory } from '../../../../model/server/step-directory.ts'
import type { Files, OpenFile } from '../../../../std/os/files.ts'
import { noFollowReadFlags } from '../../../../std/os/no-follow.ts'
import { fileLimits, quotedName } from '../../base/file-names.ts'

/** A file that cannot be stored. `code` becomes the step's error code. */
export class FileError extends Error {
  readonly code: 'file-missing' | 'file-too-large' | 'file-unreadable'

  constructor(code: FileError['code'], message: string) {
    super(message)
    this.code = code
  }
}

/** The account whose own sandbox serves the caller, or null if callers share the server's files. */
type AccountOf = (server: string, caller: CallerIdentity | undefined) => string | null

export class StepDirectories {
  readonly #files: Files
  readonly #dataDir: string
  readonly #accountOf: AccountOf
  readonly #leftoversRemoved: Promise<void>

  /** Deletes what an earlier process left behind. */
  constructor(files: Files, dataDir: string, accountOf: AccountOf = () => null) {
    this.#files = files
    this.#accountOf = accountOf
    this.#dataDir = path.resolve(dataDir)
    this.#leftoversRemoved = this.#removeLeftovers()
  }

  async create(id: string, server: string, caller?: CallerIdentity): Promise<StepDirectory> {
    await this.#leftoversRemoved
    const directory = path.join(stepsDirectory(this.#dataDir, server, this.#accountOf(server, caller)), id)
    await this.#files.mkdir(directory, { recursive: true, mode: 0o700 })
    return new StepDirectory(this.#files, directory)
  }

  /** A server's own directory stays, because a sandbox may have bound it already. */
  async #removeLeftovers(): Promise<void> {
    const root = stepsDirectory(this.#dataDir, '')
    for (const server of await this.#files.readdir(root).catch(() => []))
      await this.#files.emptyNoFollow(root + server).catch(() => undefined)
  }
}

/** Names must have passed `fileNameProblem`. */
export class StepDirectory {
  readonly path: string
  readonly #files: Files

  constructor(files: Files, directory: string) {
    this.#files = files
    this.path = directory
  }

  async write(name: string, parts: Parts): Promise<void> {
    // An exclusive create fails on a link.
    const handle = await this.#within((directory) => this.#files.open(`${directory}/${name}`, 'wx', 0o600))
    try {
      for await (const part of parts) await handle.writeFile(part)
    } finally {
      await handle.close()
    }
  }

  names(): Promise<string[]> {
    return this.#within((directory) => this.#files.readdir(directory)).then(
      (names) => names.sort(),
      () => [],
    )
  }

  /** Yields parts that are each valid until the next. Throws FileError. */
  async *read(name: string): AsyncGenerator<Uint8Array> {
    const subject = `the output file ${quotedName(name)}`
    let handle: OpenFile | undefined
    try {
      handle = await this.#within((directory) => this.#files.open(`${directory}/${name}`, noFollowReadFlags))
      const before = await handle.stat({ bigint: true })
      if (!before.isFile())
        throw new FileError('file-unreadable', `${subject} is not a regular file; pack a directory into an archive`)
      if (before.size > fileLimits.bytes)
        throw new FileError('file-too-large', `${subject} has ${before.size} bytes; the limit is ${fileLimits.bytes}`)
      const buffer = Buffer.allocUnsafe(partBytes)
      let left = Number(before.size)
      while (left > 0) {
        const { bytesRead } = await handle.read(buffer, 0, Math.min(left, partBytes))
        if (bytesRead === 0) break
        left -= bytesRead
        yield buffer.subarray(0, bytesRead)
      }
      if (left > 0 || stampOf(await handle.stat({ bigint: true })) !== stampOf(before))
        throw new FileError(
          'file-unreadable',
          `${subject} changed while it was stored; finish writing before the tool returns`,
        )
    } catch (error) {
      if (error instanceof FileError) throw error
      const { code } = error as NodeJS.ErrnoException
      if (code === 'ENOENT') throw new FileError('file-missing', `the tool did not write ${subject}`)
      const isLink = code === 'ELOOP' || code === 'ENOTDIR'
      const reason = isLink ? 'or its directory is a link, which is never followed' : `cannot be read (${code})`
      throw new FileError('file-unreadable', `${subject} ${reason}`)
    } finally {
      await handle?.close()
    }
  }

  remove(): Promise<void> {
    return this.#files.removeNoFollow(this.path)
  }

  #within<Result>(act: (directory: string) => Promise<Result>): Promise<Result> {
    return this.#files.withinNoFollow(this.path, act)
  }
}

const stampOf = ({ size, mtimeNs }: { size: bigint; mtimeNs: bigint }): string => `${size}:${mtimeNs}`
