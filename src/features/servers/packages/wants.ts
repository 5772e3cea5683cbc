/**
 * Derives two lists from the server definitions: the packages that this node should fetch because it may have to run
 * them, and the packages that the cluster must keep because some version still refers to them.
 */
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import type { Uses } from './core/retention.ts'
import { fileReference, type PackageReference, type PackageStatus } from '../registry/core/package-status.ts'
import type { PackageTables } from '../registry/state/packages.ts'
import type { Registration } from '../registry/state/registry.ts'
import type { RemovedServer } from '../registry/state/removed.ts'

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

export type PackageUse = PackageReference & { readonly server: string; readonly upload?: string | undefined }

type Servers = Pick<Registry, 'state' | 'entries'>

/** Of all versions of the present servers, and of all files. */
export function referencesIn(registry: Servers): PackageUse[] {
  const { registered, versions } = registry.state.tables
  return [
    ...usesOf([...registered.values(), ...versions.values().map((each) => each.registration)]),
    ...filePackagesIn(registry),
  ]
}

export function filePackagesIn({ state: { tables }, entries }: Servers): PackageUse[] {
  const policies = [
    ...tables.declared.values().flatMap((variants) => variants.map(({ declaration }) => declaration.policy)),
    ...[...entries.values()].flatMap(({ source, policy }) => (source === 'api' ? [] : [policy])),
  ]
  return policies.flatMap(({ name, package: settings }) =>
    settings ? [{ ...fileReference(name, settings), server: name, upload: settings.upload }] : [],
  )
}

export function packagesOfRemoved({ versions }: RemovedServer): PackageUse[] {
  return usesOf(versions.map(({ registration }) => registration))
}

/** The `packageId` of each copy that these references may have. */
export function copyIdsOf({ resolutions }: PackageTables, uses: readonly PackageUse[]): Set<string> {
  return new Set(
    uses.map(({ request, upload }) =>
      upload === undefined ? (resolutions.get(request)?.package ?? request) : request,
    ),
  )
}

function usesOf(registrations: readonly Registration[]): PackageUse[] {
  return registrations.flatMap(({ policy, package: reference }) =>
    reference ? [{ ...reference, server: policy.name, upload: policy.package?.upload }] : [],
  )
}

/** `kept` are the packages of servers that may be brought back. */
export function usesIn(registry: Servers, kept: readonly PackageUse[]): Omit<Uses, 'isMember' | 'isUnusedFor'> {
  const references = [...referencesIn(registry), ...kept]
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
