/** Decides from the cluster's claims what an owner may change, what it must claim, and what it may prune. */
import { managedKey, type ManagedObject } from '../../model/managed.ts'
import { isInterimName } from './overlap.ts'

export type Claim = ManagedObject & { readonly owner: string; readonly exists: boolean; readonly prunable: boolean }

export type Intent = { readonly owner: string; readonly prune: boolean; readonly takeOver: boolean }

export type Ownership = {
  /** Declared here, and claimed by another owner. */
  readonly foreign: readonly Claim[]
  readonly toClaim: readonly ManagedObject[]
  readonly toRemove: readonly ManagedObject[]
  /** No longer declared, and not removed. */
  readonly kept: readonly Claim[]
  /** No longer declared, and deleted already. */
  readonly gone: readonly ManagedObject[]
}

export function ownershipOf(declared: readonly ManagedObject[], claims: readonly Claim[], intent: Intent): Ownership {
  const { owner, prune, takeOver } = intent
  const byKey = new Map(claims.map((claim) => [managedKey(claim), claim]))
  const keys = new Set(declared.map(managedKey))
  const dropped = claims.filter((claim) => claim.owner === owner && !keys.has(managedKey(claim)))
  const isRemoved = (claim: Claim): boolean =>
    (prune && (claim.prunable || takeOver)) || (claim.prunable && isLeftover(claim))
  const needsClaim = (claim: Claim | undefined): boolean =>
    claim === undefined || (claim.owner === owner ? !claim.prunable && (takeOver || !claim.exists) : takeOver)
  return {
    foreign: takeOver ? [] : claims.filter((claim) => claim.owner !== owner && keys.has(managedKey(claim))),
    toClaim: declared.filter((object) => needsClaim(byKey.get(managedKey(object)))).map(plain),
    toRemove: dropped.filter((claim) => claim.exists && isRemoved(claim)).map(plain),
    kept: dropped.filter((claim) => claim.exists && !isRemoved(claim)),
    gone: dropped.filter(({ exists }) => !exists).map(plain),
  }
}

/** A policy that an interrupted run has left. Removing it finishes that run, and is no pruning. */
export function isLeftover({ kind, name }: ManagedObject): boolean {
  return kind === 'policy' && isInterimName(name)
}

export const plain = ({ kind, name }: ManagedObject): ManagedObject => ({ kind, name })
