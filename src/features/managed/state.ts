/** Which set of files manages which object. */
import { levelOf } from '../../model/feature-level.ts'
import { managedKey, type ManagedObject } from '../../model/managed.ts'
import { defineModule, table } from '../../state/machine/module.ts'

export type Claim = ManagedObject & { readonly owner: string; readonly isPrunable: boolean }

type Claims = {
  readonly owner: string
  readonly objects: readonly (ManagedObject & { readonly exists: boolean })[]
  readonly takeOver: boolean
}

export const claimsMax = 20_000

export const managedState = defineModule({
  name: 'managed',
  level: levelOf.managedObjects,
  /** By `KIND/NAME`. */
  tables: { claims: table<Claim>() },
  commands: {
    /** Claims all objects or none. Returns the claim of another owner that is in the way. */
    claim({ tables: { claims } }, { owner, objects, takeOver }: Claims): 'done' | 'full' | Claim {
      const present = objects.flatMap((object) => claims.get(managedKey(object)) ?? [])
      const foreign = present.find((claim) => claim.owner !== owner)
      if (foreign !== undefined && !takeOver) return foreign
      if (claims.size + objects.length - present.length > claimsMax) return 'full'
      for (const { exists, ...object } of objects) {
        const isPrunable = takeOver || !exists || claims.get(managedKey(object))?.isPrunable === true
        claims.set(managedKey(object), { ...object, owner, isPrunable })
      }
      return 'done'
    },
    /** Leaves a claim that has passed to another owner. */
    release({ tables: { claims } }, released: readonly Omit<Claim, 'isPrunable'>[]): null {
      for (const each of released)
        if (claims.get(managedKey(each))?.owner === each.owner) claims.delete(managedKey(each))
      return null
    },
  },
})
