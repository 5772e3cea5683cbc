import { levelOf } from '../../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../../state/machine/module.ts'

/**
 * What sessions have beyond their records, by session id: their clients' roots, the servers that they have unmounted,
 * and whom they are charged to.
 */
export const sessionSettingsState = defineModule({
  name: 'session-settings',
  level: 2,
  tables: {
    roots: table<readonly ClientRoot[]>({ holderOf: (id) => id }),
    unmounted: table<readonly string[]>({ holderOf: (id) => id }),
    /** Since feature level 5. */
    holders: table<string>(),
  },
  commandLevels: { setHolders: levelOf.holders },
  commands: {
    setHolders({ tables }, holders: readonly (readonly [id: string, holder: string])[]) {
      for (const [id, holder] of holders) tables.holders.set(id, holder)
      return null
    },
    setRoots({ tables }, { id, roots }: { id: string; roots: readonly ClientRoot[] }) {
      tables.roots.set(id, roots)
      return null
    },
    setMounted({ tables }, { id, server, mounted }: { id: string; server: string; mounted: boolean }) {
      const names = (tables.unmounted.get(id) ?? []).filter((name) => name !== server)
      if (!mounted) names.push(server)
      if (names.length > unmountedMax) return 'full'
      // An empty list stays, to show that the session's lists have changed since it opened.
      tables.unmounted.set(id, names.sort())
      return 'done'
    },
    forget({ tables }, ids: readonly string[]) {
      for (const id of ids) {
        tables.roots.delete(id)
        tables.unmounted.delete(id)
        tables.holders.delete(id)
      }
      return null
    },
  },
})

export type ClientRoot = { readonly uri: string; readonly name?: string | undefined }

export const unmountedMax = 10_000
