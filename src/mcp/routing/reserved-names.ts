/**
 * Names that stay with a server at a shared endpoint, also while that server is away. Another server's tool or prompt
 * of such a name is listed with its prefix, so that callers' arguments do not reach code that they did not choose.
 */
import type { ServerName } from '../../model/ids.ts'
import type { CatalogScope } from './catalog.ts'
import type { ListingEntry } from './listing.ts'
import { fittedName } from './public-name.ts'

export const namedLists = ['tools', 'prompts'] as const
export type NamedList = (typeof namedLists)[number]

/** The server for which the name is reserved at the endpoint with this path, unless `claimant` may have the name. */
export type ReservedNames = (path: string, list: NamedList, name: string, claimant: ServerName) => string | undefined

/** Drops an entry, or its alias, that has a reserved name even with its prefix. */
export function withoutReserved(
  entries: readonly ListingEntry[],
  isReserved: (name: string, claimant: ServerName) => boolean,
): ListingEntry[] {
  return entries.flatMap((entry) => {
    const { alias, ...rest } = entry
    if (isReserved(entry.name, entry.server)) return []
    return alias !== undefined && isReserved(alias, entry.server) ? rest : entry
  })
}

/** Says which entries of an endpoint have a prefix because their own name is reserved. */
export function reservationWarnings(
  reserved: ReservedNames | undefined,
  { path, scope, server: only }: { readonly path: string; readonly scope: CatalogScope; readonly server?: string },
): string[] {
  if (reserved === undefined || scope.naming === 'always') return []
  const warnings = namedLists.flatMap((list) =>
    scope[list].entries.flatMap(({ server, name, own, fixed }) => {
      const isPrefixed = fixed === undefined && name !== fittedName(own) && (only ?? server) === server
      const holder = isPrefixed ? reserved(path, list, fittedName(own), server) : undefined
      if (holder === undefined) return []
      return `${path} lists ${own} of server ${server} as ${name}, because the name stays with the protected server ${holder}; an admin can run "quorate server free-names ${holder}"`
    }),
  )
  return warnings.slice(0, warningsMax)
}

const warningsMax = 10
