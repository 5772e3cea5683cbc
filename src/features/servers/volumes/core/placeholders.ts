/**
 * A server's code lives in its volume if it may save data beside it (packages/own-files.ts). A checkpoint does not store
 * that code again: it holds a placeholder for each file that is as the package has shipped it, and the next start
 * fills those from the package. A shipped file with no placeholder is therefore one that the server has deleted.
 */
import { packageDirectory } from './exclusions.ts'
import type { Entry, FileEntry } from './image.ts'

/** Lists the shipped files of the `main` beside it. */
export const stampName = 'code.json'
export const stampBytesMax = 2 ** 25
/** Lies beside the stamp after an import, whose archive has no placeholders. Missing files then return. */
export const importedName = 'imported'

const placeholderMs = 1

export const placeholderOf = (mode: number): FileEntry => ({
  kind: 'file',
  mode,
  mtimeMs: placeholderMs,
  bytes: 0,
  chunks: [],
})

export function isPlaceholder(bytes: number, mtimeMs: number): boolean {
  return bytes === 0 && Math.round(mtimeMs) === placeholderMs
}

const homePattern = `\\${packageDirectory}(?:/modules/[^/]+)?`
const codePattern = new RegExp(`^(${homePattern})/main/(.+)$`, 's')
const stampPattern = new RegExp(`^(${homePattern})/${RegExp.escape(stampName)}$`)

/** For a path beside the code: the directory of its stamp, and its name in that stamp. */
export function placeInCode(path: string): { readonly home: string; readonly file: string } | null {
  const [, home, file] = codePattern.exec(path) ?? []
  return home === undefined || file === undefined ? null : { home, file }
}

type Entries = readonly (readonly [string, Entry])[]

/** An export has no placeholders. A tool that changes their times would turn them into empty files of the server. */
export function withoutPlaceholders(entries: Entries): Entries {
  return entries.filter(
    ([path, entry]) => entry.kind !== 'file' || !isPlaceholder(entry.bytes, entry.mtimeMs) || !placeInCode(path),
  )
}

export function markedAsImported(entries: ReadonlyMap<string, Entry>): Entries {
  const marks = entries.keys().flatMap((path) => {
    const mark = `${stampPattern.exec(path)?.[1]}/${importedName}`
    return stampPattern.test(path) && !entries.has(mark) ? [[mark, placeholderOf(0o600)] as const] : []
  })
  return [...entries, ...marks]
}
