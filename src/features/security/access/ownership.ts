import {
  withContext,
  type Invocation,
  type Invoke,
  type OperationRegistry,
  type Owners,
} from '../../../operations/registry.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Authorizer } from './authorizer.ts'
import { concealed, denial } from './enforcement.ts'

/**
 * Applies each operation's `owned` declaration. A right to an operation covers the caller's own objects; those of
 * others also need `read`, or `operate` to change them. Without it, they look as if they did not exist. So do
 * restricted objects to anyone but an admin.
 */
export function checkOwnership(
  access: Pick<Authorizer, 'allows'>,
  operations: Pick<OperationRegistry, 'ownersOf'>,
): Stage<Invoke> {
  const check = async (
    invocation: Invocation,
    next: Invoke,
    owners: Owners,
    mayUseOthers: boolean,
  ): Promise<unknown> => {
    const { operation, input, context } = invocation
    const { principal } = context.request
    const field = operation.owned?.field
    if (principal === null) throw denial(context.request, `invoke ${operation.name}`)
    const isVisible = (id: string): boolean =>
      mayUseOthers ? owners.isRestricted?.(id) !== true : owners.isOwnedBy(id, principal) === true
    if (field === undefined) return next(withContext(invocation, { isVisible }))
    const id = String(input?.[field])
    const isKnown = (): boolean => owners.isOwnedBy(id, principal) !== undefined
    if (!isKnown() && input?.['consistency'] !== 'stale') await owners.catchUp?.(context.timeoutMs)
    if (!isKnown()) throw owners.notFound(id)
    if (isVisible(id)) return next(invocation)
    throw concealed(owners.notFound(id))
  }
  return (next) => (invocation) => {
    const { operation, input, context } = invocation
    const { owned, mutates } = operation
    // With invalid input, `next` rejects before the handler runs.
    if (owned === undefined || input === null) return next(invocation)
    const owners = operations.ownersOf(owned.kind)
    const mayUseOthers = access.allows(context.request, mutates ? 'operate' : 'read')
    if (mayUseOthers && (owners.isRestricted === undefined || access.allows(context.request, 'admin')))
      return next(invocation)
    return check(invocation, next, owners, mayUseOthers)
  }
}
