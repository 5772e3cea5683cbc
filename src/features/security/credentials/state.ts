/** Sealed OAuth tokens, and the leases that let one node at a time refresh them. Keys are `server/binding`. */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { leaseTable, releaseLease, takeLease } from '../../../state/machine/lease.ts'
import { defineModule, table } from '../../../state/machine/module.ts'

export type StoredGrant = {
  readonly sealed: string
  /** The log index of the last write. */
  readonly version: number
  /** The issuer has refused the refresh token. */
  readonly isRevoked?: boolean
}

/** `version` is that of the grant being refreshed, or 0 if there is none. */
export type TokenRefreshClaim = { readonly key: string; readonly version: number; readonly holder: string }

export const credentialsState = defineModule({
  name: 'credentials',
  level: 2,
  tables: {
    grants: table<StoredGrant>(),
    leases: leaseTable(),
  },
  commandLevels: { rename: levelOf.keptFiles },
  commands: {
    login({ tables, index }, { key, sealed }: { readonly key: string; readonly sealed: string }) {
      tables.leases.delete(key)
      tables.grants.set(key, { sealed, version: index })
      return null
    },
    remove({ tables }, keys: readonly string[]) {
      for (const key of keys) tables.grants.delete(key)
      return null
    },
    /** Tokens that have the new key already are newer, and stay. Returns the old keys of those that were renamed. */
    rename({ tables: { grants } }, moves: readonly { readonly from: string; readonly to: string }[]): string[] {
      return moves.flatMap(({ from, to }) => {
        const grant = grants.get(from)
        grants.delete(from)
        if (grant === undefined || grants.has(to)) return []
        grants.set(to, grant)
        return from
      })
    },
    claim({ tables, time }, { key, version, holder }: TokenRefreshClaim) {
      const grant = tables.grants.get(key)
      if ((grant?.version ?? 0) !== version || grant?.isRevoked) return 'stale'
      return takeLease(tables.leases, key, holder, time)
    },
    /** Accepts new tokens even after the lease has expired: a rotated refresh token exists nowhere else. */
    settle({ tables, index }, input: TokenRefreshClaim & { readonly sealed?: string; readonly isRevoked?: boolean }) {
      const { key, version, holder, sealed, isRevoked } = input
      const grant = tables.grants.get(key)
      releaseLease(tables.leases, key, holder)
      if ((grant?.version ?? 0) !== version) return false
      if (sealed !== undefined) tables.grants.set(key, { sealed, version: index })
      else if (isRevoked && grant !== undefined) tables.grants.set(key, { ...grant, isRevoked })
      return true
    },
  },
  onRestore: ({ tables }) => tables.leases.clear(),
})
