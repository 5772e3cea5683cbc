/**
 * Decides which files of a directory an upload leaves out: those that Git ignores, except in `node_modules`. The patterns
 * are matched here and not by Git, because a `.gitignore` also counts outside a repository.
 */
import fs from 'node:fs'
import path from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { decodeText } from '../../../../std/text/decode-text.ts'
import { parentOf } from '../../volumes/core/image.ts'
import { repositoryAt } from './git-repository.ts'

/** One file of patterns, such as a `.gitignore`. They see a path without `below`, and with `above` in front. */
type RuleFile = { readonly rules: Ignore; readonly above: string; readonly below: string }

export class IgnoreRules {
  /** The outermost paths that were left out because of a rule. A directory ends in `/`. */
  readonly ignored: string[] = []
  readonly #directory: string
  readonly #included: readonly string[]
  /** The files that apply in each directory, innermost first. */
  readonly #files = new Map<string, readonly RuleFile[]>()
  /** Ignored directories that are entered only to reach an included or tracked path. */
  readonly #passages = new Set<string>()
  /** What Git tracks, and the directories that hold it. */
  readonly #tracked = new Set<string>()
  /** The files and submodules among those. */
  readonly #trackedEntries = new Set<string>()
  #ignoresCase = false
  #repository: string | undefined

  /**
   * `included` are normalized paths that are kept with all that they contain. The empty path is the whole directory.
   */
  constructor(directory: string, included: readonly string[] = []) {
    this.#directory = fs.realpathSync(directory)
    this.#included = included
    this.#files.set('', this.#filesOfTop())
  }

  /** The top of the repository that holds the directory. */
  get repository(): string | undefined {
    return this.#repository
  }

  /** Whether Git tracks this very path, as a file or a submodule. */
  tracks(relative: string): boolean {
    return this.#trackedEntries.has(relative.normalize())
  }

  /** Must be asked about a directory before its content. */
  leavesOut(relative: string, isDirectory: boolean): boolean {
    const names = relative.split('/')
    if (names.at(-1) === '.git') return true
    if (names.includes('node_modules') && !this.#passages.has(parentOf(relative))) return false
    if (this.#included.some((each) => each === '' || `${relative}/`.startsWith(`${each}/`))) return false
    const name = isDirectory ? `${relative}/` : relative
    const files = this.#files.get(parentOf(relative)) ?? []
    const isMatched = this.#passages.has(parentOf(relative)) || isIgnored(files, name)
    const isTracked = this.#tracked.has(relative.normalize())
    if (isMatched && !isTracked && !this.#included.some((each) => isDirectory && each.startsWith(name))) {
      this.ignored.push(name)
      return true
    }
    if (!isDirectory) return false
    const folder = path.join(this.#directory, relative)
    const ofRepository = (isTracked || !isMatched) && isRepository(folder) ? this.#open(folder, folder, name) : []
    if (isMatched) this.#passages.add(relative)
    else this.#files.set(relative, [...this.#gitignoreIn(folder, '', name), ...ofRepository, ...enter(files, name)])
    return false
  }

  /**
   * The files that apply in the directory itself. Those above it do not count if the repository leaves the directory out
   * as a whole, as it does with the output of a build.
   */
  #filesOfTop(): RuleFile[] {
    const directory = this.#directory
    const parents: string[] = []
    let top = directory
    while (!isRepository(top)) {
      if (top === path.dirname(top)) return this.#gitignoreIn(directory, '', '')
      parents.push((top = path.dirname(top)))
    }
    this.#repository = top
    const ofRepository = this.#open(top, directory, '')
    const outer = [
      ...parents.flatMap((each) => this.#gitignoreIn(each, prefixOf(each, directory), '')),
      ...ofRepository,
    ]
    const isLeftOut = top !== directory && this.#tracked.size === 0 && isIgnored(outer, 'any-file')
    return [...this.#gitignoreIn(directory, '', ''), ...(isLeftOut ? [] : outer)]
  }

  /** Notes what a repository tracks in `folder`, which is `below` in the upload. Returns its own files of patterns. */
  #open(top: string, folder: string, below: string): RuleFile[] {
    const { excludeFiles, ignoresCase, tracked } = repositoryAt(top, folder)
    this.#ignoresCase ||= ignoresCase
    // macOS may spell an accented name in another Unicode form than Git does.
    for (const file of tracked.map((each) => (below + each).normalize())) {
      this.#trackedEntries.add(file)
      for (let at = file; at !== '' && !this.#tracked.has(at); at = parentOf(at)) this.#tracked.add(at)
    }
    return excludeFiles.flatMap((file) => this.#read(file, prefixOf(top, folder), below))
  }

  #gitignoreIn(folder: string, above: string, below: string): RuleFile[] {
    return this.#read(path.join(folder, '.gitignore'), above, below)
  }

  #read(file: string, above: string, below: string): RuleFile[] {
    if (!fs.existsSync(file) || !fs.statSync(file).isFile()) return []
    const rules = ignore({ ignorecase: this.#ignoresCase, allowRelativePaths: true })
    return [{ rules: rules.add(decodeText(fs.readFileSync(file))), above, below }]
  }
}

const isRepository = (folder: string): boolean => fs.existsSync(path.join(folder, '.git'))

const prefixOf = (outer: string, inner: string): string =>
  outer === inner ? '' : `${path.relative(outer, inner).replaceAll(path.sep, '/')}/`

const seenBy = ({ above, below }: RuleFile, name: string): string => above + name.slice(below.length)

/** The innermost file with a matching pattern decides. */
function isIgnored(files: readonly RuleFile[], name: string): boolean {
  for (const file of files) {
    const { ignored, unignored } = file.rules.test(seenBy(file, name))
    if (ignored || unignored) return ignored
  }
  return false
}

/** Where an inner file has brought a directory back, an outer one must not go on ignoring its content. */
function enter(files: readonly RuleFile[], directory: string): readonly RuleFile[] {
  for (const file of files) {
    const name = seenBy(file, directory)
    if (file.rules.ignores(name)) file.rules.add(`!/${name.replaceAll(/[\\*?[\] ]/g, '\\$&')}`)
  }
  return files
}
