/** What the registry asks of packages: which ones this node should hold, and which ones the cluster must keep. */
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import type { Uses } from './core/retention.ts'
import { fileReference, type PackageReference, type PackageStatus } from '../registry/core/package-status.ts'

/** A version that this node could be asked to run. */
export type Want = {
  readonly entry: RegistryEntry
  readonly version: RegistryEntry
  readonly packageStatus: PackageStatus
}

export function wantsOf(
  { entries }: Pick<Registry, 'entries'>,
  node: Parameters<RegistryEntry['exclusion']>[0],
): Want[] {
  return [...entries.values()].flatMap((entry) =>
    (entry.disabled ? [] : entry.update ? [entry.update.previous, entry.update.next] : [entry]).flatMap((version) => {
      const packageStatus = version.package
      // The package is the last thing that can exclude a node, and only the node's own work can lift that.
      return packageStatus && version.exclusion(node) === packageStatus.obstacleOn(node.id)
        ? [{ entry, version, packageStatus }]
        : []
    }),
  )
}

type Use = PackageReference & { readonly server: string; readonly upload: string | undefined }

/** Of all kept versions, and of all files. */
export function referencesIn({ state: { tables }, entries }: Pick<Registry, 'state' | 'entries'>): Use[] {
  const registrations = [...tables.registered.values(), ...tables.versions.values().map((each) => each.registration)]
  const registered = registrations.flatMap(({ policy, package: reference }) =>
    reference ? [{ ...reference, server: policy.name, upload: policy.package?.upload }] : [],
  )
  const policies = [
    ...tables.declared.values().flatMap((variants) => variants.map(({ declaration }) => declaration.policy)),
    ...[...entries.values()].flatMap(({ source, policy }) => (source === 'api' ? [] : [policy])),
  ]
  const declared = policies.flatMap(({ name, package: settings }) =>
    settings ? [{ ...fileReference(name, settings), server: name, upload: settings.upload }] : [],
  )
  return [...registered, ...declared]
}

export function usesIn(registry: Pick<Registry, 'state' | 'entries'>): Omit<Uses, 'isMember' | 'isUnusedFor'> {
  const references = referencesIn(registry)
  return {
    references,
    uploads: new Set(references.flatMap(({ upload }) => upload ?? [])),
    current(server) {
      const entry = registry.entries.get(server)
      return entry?.package && { revision: entry.revision, request: entry.package.request }
    },
    isDeclared: (server) => registry.state.tables.declared.has(server),
  }
}
