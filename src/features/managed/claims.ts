/**
 * Records which set of files manages an object, so that `apply --prune` removes only what it has made.
 *
 * `apply` claims an object before it creates it, so an interruption leaves no object without its claim. A claim can
 * therefore exist without its object, as it also does after a deletion by hand. Whoever else then creates the object
 * ends the claim first: a request of `apply` names its `owner`, and no other request does.
 */
import { isSetting, managedKey, type ManagedKind, type ManagedObject } from '../../model/cluster/managed.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { OperationContext } from '../../operations/operation.ts'
import { pageOf } from '../../operations/paging.ts'
import type { Invocation, Invoke, OperationRegistry } from '../../operations/registry.ts'
import type { ModuleHandle } from '../../state/module-handle.ts'
import type { Stage } from '../../std/stage.ts'
import { managedClaim, managedList, managedRelease } from './operations.ts'
import { claimsMax, type managedState } from './state.ts'

export type ClaimPorts = {
  readonly state: ModuleHandle<typeof managedState>
  /** Whether the cluster stores the object. What only a node's file declares does not count. */
  readonly exists: (object: ManagedObject) => boolean
  /** Rejects unless the caller may change the object. */
  readonly authorize: (
    object: ManagedObject & { readonly definition?: string | undefined },
    context: OperationContext,
  ) => Promise<void>
  /** Rejects unless the caller may also decide who prunes the object. */
  readonly authorizeOwnership: (object: ManagedObject, context: OperationContext) => Promise<void>
}

export function handleClaims(operations: OperationRegistry, ports: ClaimPorts): void {
  const { state, exists, authorize, authorizeOwnership } = ports
  operations.register(managedList, async ({ kind, name, owner, ...page }, { timeoutMs }) => {
    if (page.consistency !== 'stale') await state.barrier(timeoutMs)
    const matching = state.tables.claims
      .values()
      .filter((each) => each.kind === (kind ?? each.kind) && each.name === (name ?? each.name))
      .filter((each) => each.owner === (owner ?? each.owner))
    const { items, next } = pageOf(matching, page, { key: managedKey })
    return {
      objects: items.map(({ isPrunable, ...claim }) => ({ ...claim, exists: exists(claim), prunable: isPrunable })),
      recordsSources: true,
      next,
    }
  })
  operations.register(managedClaim, async ({ owner, source, objects, takeOver, dryRun }, context) => {
    const { timeoutMs } = context
    await state.barrier(timeoutMs)
    for (const object of objects) {
      await authorize(object, context)
      const isOwnAlready = state.tables.claims.get(managedKey(object))?.owner === owner
      if (takeOver || !isOwnAlready) await authorizeOwnership(object, context)
    }
    if (dryRun) return { owner }
    const claimed = objects.map(({ kind, name }) => ({ kind, name, exists: exists({ kind, name }) }))
    const input = { owner, objects: claimed, takeOver }
    const result = await (source === undefined
      ? state.propose('claim', input, { timeoutMs })
      : state.propose('claimFrom', { ...input, source }, { timeoutMs }))
    if (result === 'done') return { owner }
    throw new OperatingError(
      'conflict',
      result === 'full'
        ? `the cluster records at most ${claimsMax} managed objects; prune some`
        : `${result.kind} ${result.name} is managed by "${result.owner}"`,
    )
  })
  operations.register(managedRelease, async ({ owner, objects }, context) => {
    const { timeoutMs } = context
    await state.barrier(timeoutMs)
    for (const object of objects) {
      await authorize(object, context)
      await authorizeOwnership(object, context)
    }
    await state.propose(
      'release',
      objects.map((object) => ({ ...object, owner })),
      { timeoutMs },
    )
    return { owner }
  })
}

/** The operations that can create an object. Those of the settings name none, and can create any. */
const creatingOperations: ReadonlyMap<string, ManagedKind | 'settings'> = new Map([
  ['server.add', 'server'],
  ['server.apply', 'server'],
  ['server.restore', 'server'],
  ['group.apply', 'group'],
  ['workflow.apply', 'workflow'],
  ['settings.set', 'settings'],
  ['settings.update', 'settings'],
  ['settings.adopt', 'settings'],
])

/** The stage of operations that ends the claim of an absent object before somebody else creates it. */
export function endStaleClaims({ state, exists }: ClaimPorts): Stage<Invoke> {
  const invoke = async (kind: ManagedKind | 'settings', invocation: Invocation, next: Invoke): Promise<unknown> => {
    const { input, context } = invocation
    const { claims } = state.tables
    await state.barrier(context.timeoutMs)
    const concerned =
      kind === 'settings'
        ? claims.values().filter(isSetting)
        : [claims.get(managedKey({ kind, name: String(input?.['name']) })) ?? []].flat()
    const stale = concerned.filter((claim) => claim.owner !== input?.['owner'] && !exists(claim))
    if (stale.length > 0) await state.propose('release', stale, { timeoutMs: context.timeoutMs })
    return next(invocation)
  }
  return (next) => (invocation) => {
    const { operation, input } = invocation
    const kind = creatingOperations.get(operation.name)
    if (kind === undefined || input === null || input['dryRun'] === true) return next(invocation)
    return invoke(kind, invocation, next)
  }
}
