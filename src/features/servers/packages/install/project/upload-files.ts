/** The files of an unpacked upload. Their content may be read only until the first program of the install starts. */
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { decodeText } from '../../../../../std/text/decode-text.ts'
import { parentOf } from '../../../volumes/core/image.ts'
import type { PackageTree } from '../../core/tree.ts'

/** What the result of an install depends on, besides the entry. */
export type Inputs = {
  /** Files and directories of the upload. The empty path is the whole upload. A path need not exist. */
  readonly paths: readonly string[]
  /** Facts about files whose other content does not matter, such as the header of a script. */
  readonly facts: readonly string[]
}

export const wholeUpload = ''

const textBytesMax = 64 * 2 ** 20

export class UploadFiles {
  readonly #root: string
  readonly #tree: PackageTree

  constructor(root: string, tree: PackageTree) {
    this.#root = root
    this.#tree = tree
  }

  get paths(): string[] {
    return [...this.#tree.entries.keys()]
  }

  /** Follows links. */
  kindOf(file: string): 'file' | 'directory' | null {
    const real = this.#tree.resolve(file)
    if (real === null) return null
    const kind = real === '' ? 'directory' : this.#tree.entries.get(real)?.kind
    return kind === 'file' || kind === 'directory' ? kind : null
  }

  /** Null if there is no such file. */
  read(file: string): string | null {
    const real = this.#tree.resolve(file) ?? ''
    const entry = this.#tree.entries.get(real)
    if (entry?.kind !== 'file' || entry.bytes > textBytesMax) return null
    return decodeText(fs.readFileSync(path.join(this.#root, real)))
  }

  /** The files of this name in a directory and in those above it, the nearest first. */
  upward(directory: string, name: string): string[] {
    const files = [path.posix.join(directory, name)].filter((file) => this.kindOf(file) === 'file')
    return directory === '' ? files : [...files, ...this.upward(parentOf(directory), name)]
  }

  /** A hash of the names, permissions and content of these paths, with all that they contain or link to. */
  async hashOf(paths: readonly string[]): Promise<string> {
    const hash = createHash('sha256')
    // The loop also visits what it adds.
    const pending = new Set(paths.toSorted())
    for (const given of pending) {
      const real = this.#tree.resolve(given) ?? given
      const entry = this.#tree.entries.get(real)
      hash.update(JSON.stringify([given, entry ?? null]))
      if (entry?.kind === 'file')
        for await (const part of fs.createReadStream(path.join(this.#root, real))) hash.update(part as Buffer)
      else if (this.kindOf(real) === 'directory' && (given !== real || !pending.has(parentOf(real))))
        for (const name of this.#tree.entries.keys()) if (real === '' || name.startsWith(`${real}/`)) pending.add(name)
    }
    return hash.digest('hex')
  }
}
