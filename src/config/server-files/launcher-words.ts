/**
 * Builds the arguments of `npx` or `uvx` for a package of a `server.json`. Authors often put more than the launcher's
 * options among its runtime arguments: the package again, its program, or options of the server itself.
 */
import { launcherOptionOf, type Launcher } from '../../model/server/launcher-command.ts'
import { shellWord } from '../../std/text/shell-word.ts'
import type { Settings } from './settings.ts'

export type Launch = {
  readonly launcher: Launcher
  readonly identifier: string
  readonly version: string
  readonly runtimeWords: readonly string[]
  readonly packageWords: readonly string[]
}

export function launcherWords(launch: Launch, settings: Settings): string[] {
  const { launcher, identifier, version, packageWords } = launch
  const rest = [...launch.runtimeWords]
  const options = launcher === 'npx' ? ['-y'] : []
  const unknown: string[] = []
  /** The option that installs the package, if the program has another name. */
  let source: string | undefined
  let extras = ''
  let program: string | undefined

  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (word === '--') continue
    const ownExtras = extrasIn(word, launch)
    if (ownExtras !== null || (source !== undefined && !word.startsWith('-'))) {
      // PyPI reads my_notes and my-notes as one package, but they are different names of a program.
      if (ownExtras === null || (word !== identifier && /^[\w.-]+$/.test(word))) program = word
      extras ||= ownExtras ?? ''
      // The words that follow are the server's own.
      break
    }
    const [name = '', attached] = word.split(/=(.*)/s)
    const kind = launcherOptionOf(launcher, name)
    const values = kind === 'flag' || kind === null || attached !== undefined ? [] : rest.splice(0, 1)
    if (kind === 'package') {
      const spec = attached ?? values[0]
      const specExtras = extrasIn(spec ?? identifier, launch)
      if (specExtras === null)
        throw settings.invalid(
          `its option ${name} installs something other than ${identifier}; give the command yourself`,
        )
      source = name
      extras = specExtras
      // The file expects the package to come next, and then its program.
      if (spec === undefined) return [...options, name, `${identifier}@${version}`, ...packageWords]
    } else if (kind === null) unknown.push(word)
    else if (launcher !== 'npx' || word !== '-y') options.push(word, ...values)
  }

  const spec = `${identifier}${extras}@${version}`
  const start = source === undefined || program === undefined ? [spec] : [source, spec, program]
  if (unknown.length === 0) return [...options, ...start, ...rest, ...packageWords]
  // npx ignores an option that it does not know, so the server would start without it.
  const shown = (words: readonly string[]): string[] => words.map((word) => settings.withoutInputs(word))
  const own = shown([...unknown, ...rest, ...packageWords])
  const command = [launcher, ...shown(options), ...start, ...own].map((word) => shellWord(word)).join(' ')
  throw settings.invalid(
    `its runtime argument ${own[0]} is not a known option of ${launcher}; if it is meant for the server, run: quorate server add NAME -- ${command}`,
  )
}

/** If `word` names the package, with or without a version: its Python extras, such as `[cli]`, or else an empty text. */
function extrasIn(word: string, { launcher, identifier }: Launch): string | null {
  const [, name = '', extras = ''] =
    /^(@?[^@[=<>!~]+)(\[[\w,.-]*\])?(?:(?:@|[=<>!~]=?)[\w.,+*^~=<>!-]*)?$/.exec(word) ?? []
  const normal = (text: string): string => (launcher === 'uvx' ? text.toLowerCase().replaceAll(/[-_.]+/g, '-') : text)
  return normal(name) === normal(identifier) ? extras : null
}
