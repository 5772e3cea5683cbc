/** Compares the versions in two installed packages, so that an update can say what it has changed besides the entry. */
import type { StoredBlob } from '../../../blobs/keys.ts'
import type { Registry } from '../registry/registry.ts'
import type { Package } from '../registry/state/packages.ts'
import { historyOf } from '../registry/state/versions.ts'

/** Null stands for a package that was added or removed. */
export type ChangedVersion = { name: string; from: string | null; to: string | null }
export type ReadBlob = (blob: StoredBlob) => Promise<Buffer>

/** How a version's package differs from that of the version that it replaced. Empty unless both are from a registry. */
export async function changedVersionsOf(
  registry: Registry,
  { name, version }: { readonly name: string; readonly version: number },
  read: ReadBlob,
): Promise<ChangedVersion[]> {
  const history = historyOf(registry.state.tables, name)
  const packageOf = (wanted: number | null | undefined): Package | undefined => {
    const registration = history.find((each) => each.version === wanted)?.registration
    const found = registry.packages?.tables.packages.get(
      (registration && registry.entryOf(registration).package?.stored) ?? '',
    )
    return found?.project === undefined ? found : undefined
  }
  const before = packageOf(history.find((each) => each.version === version)?.replaces)
  const after = packageOf(version)
  if (before === undefined || after === undefined || before.lock.key === after.lock.key) return []
  const versionsOf = async ({ lock, python }: Package): Promise<Versions> =>
    (python === null ? npmVersions : pythonVersions)((await read(lock)).toString())
  return compareVersions(await versionsOf(before), await versionsOf(after))
}

type Versions = readonly (readonly [name: string, version: string])[]

export function npmVersions(lock: string): Versions {
  const { packages = {} } = JSON.parse(lock) as { packages?: Record<string, { version?: string }> }
  return Object.entries(packages).flatMap(([place, { version }]) =>
    place === '' || version === undefined ? [] : [[place.replace(/.*node_modules\//, ''), version] as const],
  )
}

/** `frozen` is the output of `uv pip freeze`. A package from Git has a commit in place of a version. */
export function pythonVersions(frozen: string): Versions {
  const lines = frozen.matchAll(/^([\w.-]+)(?:==(\S+)| @ git\+\S+@([\da-f]{12}))/gm)
  return Array.from(lines, ([, name = '', version, commit = '']) => [name, version ?? commit] as const)
}

export function compareVersions(before: Versions, after: Versions): ChangedVersion[] {
  const [old, next] = [byName(before), byName(after)]
  return [...new Set([...old.keys(), ...next.keys()])]
    .toSorted()
    .map((name) => ({ name, from: old.get(name) ?? null, to: next.get(name) ?? null }))
    .filter(({ from, to }) => from !== to)
}

/** npm may install several versions of one package. */
function byName(versions: Versions): Map<string, string> {
  const groups = Map.groupBy(versions, ([name]) => name)
  return new Map(
    groups.entries().map(([name, all]) => [name, [...new Set(all.map(([, each]) => each))].toSorted().join(' and ')]),
  )
}
