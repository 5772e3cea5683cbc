/** Compares two results of `uv export`. */

/**
 * The names of the packages that only one export has, or that have another version or other files in the second. A
 * mirror may offer fewer files of a version, or list no hashes, and that is no change.
 */
export function changedRequirements(before: string, after: string): string[] {
  const [old, next] = [hashesIn(before), hashesIn(after)]
  const isSame = (requirement: string): boolean => {
    const [a, b] = [old.get(requirement), next.get(requirement)]
    if (a === undefined || b === undefined) return false
    return a.length === 0 || b.length === 0 || a.some((hash) => b.includes(hash))
  }
  const changed = [...old.keys(), ...next.keys()].filter((requirement) => !isSame(requirement))
  return [...new Set(changed.map((requirement) => requirement.replace(/^-e |(?:==| @ ).*/g, '').slice(0, 60)))]
}

/** By name and version. Markers are left out, because two versions of uv may write the same marker differently. */
function hashesIn(exported: string): Map<string, string[]> {
  const lines = exported.replaceAll('\\\n', '').split('\n')
  return new Map(
    lines
      .filter((line) => !/^\s*(?:#|$)/.test(line))
      .map((line) => [line.replace(/\s+(?:;|--hash).*/, '').trim(), line.match(/--hash=\S+/g) ?? []]),
  )
}
