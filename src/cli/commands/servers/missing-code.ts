/** Refuses a directory that lacks a part of its project, and says how to complete it. */
import fs from 'node:fs'
import path from 'node:path'
import type { PackageTree } from '../../../features/servers/packages/core/tree.ts'
import type { IgnoreRules } from '../../../features/servers/packages/upload/ignore-rules.ts'
import { gapsIn, type Gap } from '../../../features/servers/packages/upload/incomplete-checkout.ts'
import { levelsAbove, outsideDependencies } from '../../../features/servers/packages/upload/outside-dependencies.ts'
import { namesOf } from '../../../features/servers/packages/upload/review.ts'
import { quotedPath } from '../../../features/servers/volumes/core/image.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { readProjectCommand } from '../../../model/server/project-command.ts'
import { isObject } from '../../../std/is-object.ts'
import { userShell } from '../../../std/os/platform.ts'
import { decodeText } from '../../../std/text/decode-text.ts'
import { shellWord } from '../../printers/terminal.ts'
import type { Source } from './upload-directory.ts'

const gapTexts: Readonly<Record<Gap['kind'], { readonly lacks: string; readonly commands: readonly string[] }>> = {
  submodule: { lacks: 'the files of a Git submodule', commands: ['submodule update --init --recursive'] },
  lfs: { lacks: 'the content of files in Git LFS', commands: ['lfs install --local', 'lfs pull'] },
  repository: { lacks: 'the files of a folder that was committed as a repository of its own', commands: [] },
}

export function requireCompleteCheckout({ directory }: Source, tree: PackageTree, rules: IgnoreRules): void {
  const { repository: top } = rules
  const gaps = gapsIn(fs.realpathSync(directory), tree, { top, isTracked: (name) => rules.tracks(name) })
  if (gaps.length === 0) return
  const problems = Map.groupBy(gaps, ({ kind }) => kind)
    .entries()
    .map(([kind, some]) => {
      const { lacks, commands } = gapTexts[kind]
      const folders = new Set(some.map(({ declaredIn }) => path.relative('', declaredIn)))
      const steps = [...folders].flatMap((folder) =>
        commands.map((command) => `git ${folder === '' ? '' : `-C ${shellWord(folder)} `}${command}`),
      )
      const advice =
        steps.length === 0
          ? 'commit its files, or add it with "git submodule add"'
          : top === undefined
            ? 'upload a clone from "git clone --recurse-submodules", with Git LFS installed if the project uses it'
            : `run "${steps.join(' && ')}"`
      return `${lacks} (${namesOf(some.map(({ name }) => quotedPath(name || '.')))}); ${advice}`
    })
  throw new OperatingError(
    'bad-request',
    `the upload lacks ${[...problems].join('; it also lacks ')}; if the server does not need a path, give it the attribute export-ignore in .gitattributes`,
  )
}

export function requireLocalDependencies(source: Source): void {
  const { directory, entry, installs } = source
  const cwd = typeof entry['cwd'] === 'string' ? entry['cwd'] : null
  const args = Array.isArray(entry['args']) ? entry['args'].map(String) : []
  const command = readProjectCommand({ command: String(entry['command']), args, cwd })
  // Without an install, only `uv run` reads what a project depends on.
  if (typeof command === 'string' || (installs !== true && command.form !== 'uv run')) return
  const variables = isObject(entry['env']) ? Object.keys(entry['env']) : []
  if (variables.some((name) => /^UV_(?:NO_(?:SOURCES|SYNC|PROJECT)|FROZEN|PROJECT$|WORKING_DIR)/.test(name))) return
  const real = fs.realpathSync(directory)
  const read = (name: string): string | null => {
    const file = path.join(real, name)
    return fs.existsSync(file) && fs.statSync(file).isFile() ? decodeText(fs.readFileSync(file)) : null
  }
  const outside = outsideDependencies(read, command)
  const [first] = outside
  if (first === undefined) return
  const absent = outside.find(({ place }) => !fs.existsSync(path.join(real, place)))
  const { file, place } = absent ?? first
  const up = '../'.repeat(Math.max(...outside.map((each) => levelsAbove(each.place))))
  const step = `${absent === undefined ? '' : 'put it there, and '}upload the folder that holds both`
  throw new OperatingError(
    'bad-request',
    `${file} needs ${quotedPath(place)}, which is outside the upload; ${step}: ${widerUpload(source, real, up, cwd)}`,
  )
}

/** The command, options or keys with which the same server runs in an upload of the folder `up`. */
function widerUpload(source: Source, real: string, up: string, cwd: string | null): string {
  const { directory, declaredAs, commandLine, include } = source
  const inside = path.relative(path.join(real, up), real).replaceAll(path.sep, '/')
  const parent = path.posix.join((declaredAs ?? directory).replaceAll(path.sep, '/'), up).replace(/(?<=.)\/$/, '')
  const working = path.posix.join(inside, cwd ?? '')
  const included = include.map((each) => path.posix.join(inside, each))
  if (declaredAs !== undefined) {
    const list = included.length === 0 ? '' : `, package.include to ${JSON.stringify(included)}`
    return `set package.upload to ${quotedPath(parent)}${list}, and cwd to ${quotedPath(working)}`
  }
  const options = ['--upload', parent, ...included.flatMap((each) => ['--include', each]), '--set', `cwd=${working}`]
  if (commandLine === undefined) return `repeat the command with ${shellLine(options)}`
  return `${commandLine.self} ${shellLine(withUploadOptions(commandLine.words, options))}`
}

/** Puts `options` in the place of `--upload`, and removes the earlier `--include` and `--set cwd`. */
function withUploadOptions(words: readonly string[], options: readonly string[]): string[] {
  const end = words.includes('--') ? words.indexOf('--') : words.length
  const own = words.slice(0, end).flatMap((word) => /^(--(?:upload|include|set))=(.*)/s.exec(word)?.slice(1) ?? word)
  const isReplaced = (at: number): boolean =>
    own[at] === '--upload' || own[at] === '--include' || (own[at] === '--set' && (own[at + 1] ?? '').startsWith('cwd='))
  const corrected = own.flatMap((word, at) => {
    if (at === own.lastIndexOf('--upload')) return options
    return isReplaced(at) || isReplaced(at - 1) ? [] : word
  })
  return [...corrected, ...words.slice(end)]
}

const shellLine = (words: readonly string[]): string =>
  words.map((word) => (word === '--' ? userShell().separator : shellWord(word))).join(' ')
