/**
 * A clone has an empty folder for each submodule, and a small pointer for each file of Git LFS, until further commands
 * fetch them. A server may start without them, and fail only in some call. This file finds such gaps in an upload.
 *
 * It reads Git's files itself, because a downloaded archive has the same gaps and no repository. A gap is accepted if the
 * project says that it is not needed: with the attribute `export-ignore`, or with `update = none` for a submodule.
 */
import fs from 'node:fs'
import path from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { decodeText } from '../../../../std/text/decode-text.ts'
import { parentOf } from '../../volumes/core/image.ts'
import type { PackageTree } from '../core/tree.ts'

export type Gap = {
  /** `repository` was committed like a submodule, but no `.gitmodules` says where it comes from. */
  readonly kind: 'submodule' | 'lfs' | 'repository'
  /** In the upload. The empty path is its top. */
  readonly name: string
  /** The folder whose `.gitmodules` or `.gitattributes` declares it. */
  readonly declaredIn: string
}

type Surroundings = {
  /** The outermost folder whose files of Git count. Default: the directory itself. */
  readonly top?: string | undefined
  /** Whether Git tracks this very path, and not only files below it. */
  readonly isTracked?: (name: string) => boolean
}

const pointerBytesMax = 1024
const pointer = /^version https:\/\/git-lfs\.github\.com\/spec\/v1\r?\n(?:.+\r?\n)*?oid sha256:[\da-f]{64}\r?\nsize \d+/

/** `directory` is a real path. */
export function gapsIn(directory: string, tree: PackageTree, { top = directory, isTracked }: Surroundings = {}): Gap[] {
  const files = new GitFiles(top)
  const parents = new Set(tree.entries.keys().map(parentOf))
  const gaps: Gap[] = []
  for (const [name, entry] of [['', { kind: 'directory' }] as const, ...tree.entries]) {
    if (name.split('/').includes('node_modules')) continue
    const place = path.join(directory, name)
    let gap: Omit<Gap, 'name'> | undefined
    if (entry.kind === 'file' && entry.bytes < pointerBytesMax) {
      const declaredIn = files.folderThatSets('filter=lfs', place)
      if (declaredIn !== undefined && pointer.test(fs.readFileSync(place, 'latin1'))) gap = { kind: 'lfs', declaredIn }
    } else if (entry.kind === 'directory' && !parents.has(name) && isEmpty(place)) {
      const submodule = files.submoduleAt(place)
      if (submodule?.isNeeded) gap = { kind: 'submodule', declaredIn: submodule.declaredIn }
      else if (submodule === undefined && isTracked?.(name)) gap = { kind: 'repository', declaredIn: top }
    }
    const asMatched = entry.kind === 'directory' ? place + path.sep : place
    if (gap !== undefined && files.folderThatSets('export-ignore', asMatched) === undefined) gaps.push({ ...gap, name })
  }
  return gaps
}

const isEmpty = (folder: string): boolean => fs.readdirSync(folder).every((name) => name === '.DS_Store')

type Attribute = 'filter=lfs' | 'export-ignore'

/** The `.gitattributes` and `.gitmodules` files at and below one folder. */
class GitFiles {
  readonly #top: string
  readonly #rules = new Map<string, Ignore | null>()

  constructor(top: string) {
    this.#top = top
  }

  /** The innermost file that mentions the attribute for this path decides. A directory ends in a separator. */
  folderThatSets(attribute: Attribute, place: string): string | undefined {
    for (const folder of this.#foldersAbove(place)) {
      const name = relativeName(folder, place) + (place.endsWith(path.sep) ? '/' : '')
      const { ignored, unignored } = this.#rulesOf(attribute, folder)?.test(name) ?? {}
      if (ignored || unignored) return ignored ? folder : undefined
    }
    return undefined
  }

  submoduleAt(place: string): { readonly declaredIn: string; readonly isNeeded: boolean } | undefined {
    for (const folder of this.#foldersAbove(place))
      for (const section of textOf(path.join(folder, '.gitmodules')).split(/^\s*\[/m)) {
        const valueOf = (key: string): string | undefined =>
          new RegExp(String.raw`^\s*${key}\s*=\s*"?(.*?)/?"?\s*$`, 'im').exec(section)?.[1]?.normalize()
        if (valueOf('path') === relativeName(folder, place).normalize())
          return { declaredIn: folder, isNeeded: valueOf('update') !== 'none' }
      }
    return undefined
  }

  /** The nearest first. */
  #foldersAbove(place: string): string[] {
    const folders: string[] = []
    for (let at = path.resolve(place); at.length > this.#top.length;) folders.push((at = path.dirname(at)))
    return folders
  }

  /** The patterns of attributes are those of a `.gitignore`, so a line that unsets the attribute becomes a negation. */
  #rulesOf(attribute: Attribute, folder: string): Ignore | null {
    return this.#rules.getOrInsertComputed(`${attribute} ${folder}`, () => {
      const key = attribute.replace(/=.*/, '')
      const patterns = textOf(path.join(folder, '.gitattributes'))
        .split('\n')
        .flatMap((line) => {
          const [, quoted, plain = '', rest = ''] = /^\s*(?:"([^"]+)"|([^\s#]\S*))\s(.*)/.exec(line) ?? []
          const word = rest.split(/\s+/).findLast((each) => each.replaceAll(/^[-!]|=.*/g, '') === key)
          // `git lfs track` writes a space in this way.
          const pattern = quoted ?? plain.replaceAll('[[:space:]]', ' ')
          return word === undefined ? [] : word === attribute ? pattern : `!${pattern}`
        })
      return patterns.length === 0 ? null : ignore({ ignorecase: false, allowRelativePaths: true }).add(patterns)
    })
  }
}

const relativeName = (folder: string, place: string): string => path.relative(folder, place).replaceAll(path.sep, '/')

const textBytesMax = 2 ** 20

function textOf(file: string): string {
  const stats = fs.lstatSync(file, { throwIfNoEntry: false })
  return stats?.isFile() && stats.size <= textBytesMax ? decodeText(fs.readFileSync(file)) : ''
}
