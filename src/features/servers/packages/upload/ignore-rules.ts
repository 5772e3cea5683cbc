/** Decides which files of a directory an upload leaves out: those that git ignores, except in `node_modules`. */
import fs from 'node:fs'
import path from 'node:path'
import ignore, { type Ignore } from 'ignore'
import { decodeText } from '../../../../std/text/decode-text.ts'
import { parentOf } from '../../volumes/core/image.ts'

/** One `.gitignore`. Its patterns see a path without `below`, and with `above` in front. */
type RuleFile = { readonly rules: Ignore; readonly above: string; readonly below: string }

export class IgnoreRules {
  /** The outermost paths that were left out because of a rule. A directory ends in `/`. */
  readonly ignored: string[] = []
  readonly #directory: string
  readonly #included: readonly string[]
  /** The files that apply in each directory, innermost first. */
  readonly #files = new Map<string, readonly RuleFile[]>()
  /** Ignored directories that are entered only to reach an included path. */
  readonly #passages = new Set<string>()

  /**
   * `included` are normalized paths that are kept with all that they contain. The empty path is the whole directory.
   */
  constructor(directory: string, included: readonly string[] = []) {
    this.#directory = directory
    this.#included = included
    this.#files.set('', [...ruleFileIn(directory, '', ''), ...outerFiles(fs.realpathSync(directory))])
  }

  /** Must be asked about a directory before its content. */
  leavesOut(relative: string, isDirectory: boolean): boolean {
    const names = relative.split('/')
    if (names.at(-1) === '.git') return true
    if (names.includes('node_modules') && !this.#passages.has(parentOf(relative))) return false
    if (this.#included.some((each) => each === '' || `${relative}/`.startsWith(`${each}/`))) return false
    const name = isDirectory ? `${relative}/` : relative
    const files = this.#files.get(parentOf(relative)) ?? []
    if (!this.#passages.has(parentOf(relative)) && !isIgnored(files, name)) {
      if (isDirectory)
        this.#files.set(relative, [...ruleFileIn(path.join(this.#directory, name), '', name), ...enter(files, name)])
      return false
    }
    const isPassage = isDirectory && this.#included.some((each) => each.startsWith(name))
    if (isPassage) this.#passages.add(relative)
    else this.ignored.push(name)
    return !isPassage
  }
}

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

/**
 * The files between the top of the repository and the directory. They do not count if they ignore the directory as a
 * whole.
 */
function outerFiles(directory: string): RuleFile[] {
  const files: RuleFile[] = []
  for (let at = directory; !fs.existsSync(path.join(at, '.git'));) {
    if (at === path.dirname(at)) return []
    at = path.dirname(at)
    files.push(...ruleFileIn(at, `${path.relative(at, directory).replaceAll(path.sep, '/')}/`, ''))
  }
  return isIgnored(files, 'any-file') ? [] : files
}

function ruleFileIn(directory: string, above: string, below: string): RuleFile[] {
  const file = path.join(directory, '.gitignore')
  if (fs.statSync(file, { throwIfNoEntry: false })?.isFile() !== true) return []
  const rules = ignore({ ignorecase: false, allowRelativePaths: true }).add(decodeText(fs.readFileSync(file)))
  return [{ rules, above, below }]
}
