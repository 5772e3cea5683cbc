import type { Catalog, CatalogScope, ServerCatalog } from './catalog.ts'

/** Works out which servers could own a tool or prompt name that a URL does not list. */
export type UnknownName = { readonly scope: CatalogScope; readonly list: 'tools' | 'prompts'; readonly name: string }

export function possibleOwners({ servers }: Pick<Catalog, 'servers'>, { scope, name }: UnknownName): ServerCatalog[] {
  const prefixed = [...scope.servers].filter((server) => name.startsWith(`${server}__`))
  const owners = prefixed.length > 0 || scope.naming === 'always' ? prefixed : [...scope.servers]
  return owners.flatMap((server) => servers.get(server) ?? [])
}

const stateTexts = {
  starting: 'is still starting',
  failed: 'has failed',
  pending: 'is pending: no node runs it',
  disabled: 'is disabled',
}

/** A suffix for the "unknown tool" error that names a possible owner that is not ready, or ''. */
export function unavailableOwnerHint(catalog: Pick<Catalog, 'servers' | 'findAbsent'>, unknown: UnknownName): string {
  const owner =
    catalog.findAbsent?.((server) => unknown.name.startsWith(`${server}__`)) ??
    possibleOwners(catalog, unknown).find(({ status }) => status !== 'ready')
  if (owner === undefined || owner.status === 'ready') return ''
  return ` (server "${owner.server}" ${stateTexts[owner.status]}; see "quorate server show ${owner.server}")`
}
