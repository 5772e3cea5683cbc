/**
 * The patterns of `volume.exclude`. Each starts at the volume's root. `*` and `?` match within a name, and `**` any
 * depth.
 */
import { tmpFolder } from '../../../../model/server/volume.ts'

export type Exclusion = (path: string) => boolean

/** Holds the code of a server's package, which is the node's to manage. */
export const packageDirectory = '.package'

/** No wildcard matches these, so no pattern hits them by accident. */
const reserved = new Set([packageDirectory, tmpFolder])
/** Java ignores `TMPDIR` for its counters, which change all the time. */
const neverStored = `${tmpFolder}/hsperfdata_*`

/** A path is also excluded if a directory above it is. */
export function exclusionOf(patterns: readonly string[] = []): Exclusion {
  // A final `**` means the content of a directory, so the directory itself is kept.
  const parsed = [...patterns, neverStored].map((pattern) => {
    const names = pattern
      .replace(/\/$/, '')
      .replace(/(?<=^|\/)\*\*$/, '*')
      .split('/')
    return [...names, '**']
  })
  // A scan asks for every path, and most begin with a name that no pattern allows.
  const firstNames = parsed.map(([first = '']) => first)
  const prefixes = firstNames.some((name) => /[*?]/.test(name)) ? [''] : [...new Set(firstNames)]
  return (path) => {
    if (!prefixes.some((prefix) => path.startsWith(prefix))) return false
    const names = path.split('/')
    const applies = ([first]: readonly string[]): boolean => !reserved.has(names[0] ?? '') || first === names[0]
    return parsed.some((pattern) => applies(pattern) && matches(pattern, names, '**', matchesName))
  }
}

const matchesName = (pattern: string, name: string): boolean =>
  matches(pattern, name, '*', (expected, actual) => expected === '?' || expected === actual)

/** Returns only to the latest wildcard, so that no name can make a match slow. */
function matches(
  pattern: ArrayLike<string>,
  items: ArrayLike<string>,
  wildcard: string,
  accepts: (expected: string, actual: string) => boolean,
): boolean {
  let position = 0
  let at = 0
  let resumePosition = -1
  let resumeAt = 0
  while (at < items.length) {
    const expected = pattern[position]
    if (expected === wildcard) [resumePosition, resumeAt] = [++position, at]
    else if (expected !== undefined && accepts(expected, items[at] ?? '')) [position, at] = [position + 1, at + 1]
    else if (resumePosition === -1) return false
    else [position, at] = [resumePosition, ++resumeAt]
  }
  while (pattern[position] === wildcard) position += 1
  return position === pattern.length
}
