/**
 * The files and directories that a site's settings name, such as constraints, a folder of wheels or a CA. A sandbox
 * shows them.
 */
import { statSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { isWithin } from '../../model/server/sandbox.ts'
import { settingsBytesMax } from '../site/ask.ts'
import { withoutUrlSecrets } from '../../model/secrets.ts'
import { isWithinAny, type GeneratedFile } from './mount-plan.ts'
import { readHead, realPath } from './real-path.ts'

export type SettingFiles = {
  readonly files: string[]
  readonly commands: string[]
  /** Copies of the files that have a secret in a URL. */
  readonly generated: GeneratedFile[]
  /** Every path that has to be visible, with the setting that names it. */
  readonly needed: { readonly setting: string; readonly path: string }[]
}

export type FileRules = {
  /** Neither these nor a directory around one is shown. */
  readonly concealed: readonly string[]
  /** The server may have written the files in these, so what they name is not shown. */
  readonly writable: readonly string[]
  readonly urlTokens: readonly string[]
}

/** How a requirements file includes another file, or a folder of wheels. */
const inclusion = /^\s*(?:-[rcf]|--(?:requirement|constraint|find-links))[\s=]*(\S+)/gm

export function settingFilesOf(settings: readonly (readonly [string, string])[], rules: FileRules): SettingFiles {
  const found: SettingFiles = { files: [], commands: [], generated: [], needed: [] }
  const concealed = rules.concealed.map((each) => realPath(each).path)
  const named = settings.flatMap(([setting, value]) => pathsIn(value).map((file) => ({ setting, file })))
  const seen = new Set<string>()
  for (const { setting, file } of named) {
    const real = realPath(file)
    if (real.kind === 'missing' || real.path === '/dev/null' || seen.has(file)) continue
    seen.add(file)
    found.needed.push({ setting, path: real.path })
    if (isWithinAny(real.path, ['/proc', '/sys', '/dev']) || concealed.some((each) => isWithin(each, real.path)))
      continue
    found.files.push(file)
    const stats = statSync(real.path)
    if (!stats.isFile() || [real, ...real.symlinks].some((each) => isWithinAny(each.path, rules.writable))) continue
    const text = stats.size > settingsBytesMax ? '\0' : readHead(real.path, stats.size)
    if (text.includes('\0') || text.startsWith('#!')) {
      if ((stats.mode & 0o111) !== 0) found.commands.push(file)
      continue
    }
    const copy = withoutUrlSecrets(text, rules.urlTokens)
    if (copy !== text) found.generated.push({ path: real.path, text: copy, exists: true })
    const included = Array.from(text.matchAll(inclusion), ([, each = '']) => path.resolve(path.dirname(file), each))
    const required = Array.from(text.matchAll(/^[^#\n]*?(file:\/\/\S+)/gm), ([, url = '']) => pathsIn(url)).flat()
    named.push(...[...included, ...required].map((each) => ({ setting, file: each })))
  }
  return found
}

/** A value is one path, or a list that may contain some. */
function pathsIn(value: string): string[] {
  if (path.isAbsolute(value) && realPath(value).kind !== 'missing') return [value]
  return value.split(/[\s,=]+/).flatMap((word) => {
    if (word.startsWith('file:///')) return URL.canParse(word) && !/%2f/i.test(word) ? [fileURLToPath(word)] : []
    return path.isAbsolute(word) ? word.split(':').filter((each) => path.isAbsolute(each)) : []
  })
}
