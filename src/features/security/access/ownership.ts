import { withContext, type Invocation, type Invoke, type OperationRegistry } from '../../../operations/registry.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Authorizer } from './authorizer.ts'
import { concealed, denial } from './enforcement.ts'

/**
 * Applies each operation's `owned` declaration. A right to an operation covers the caller's own objects; those of
 * others also need `read`, or `operate` to change them. Without it, they look as if they did not exist.
 */
export function checkOwnership(
  access: Pick<Authorizer, 'allows'>,
  operations: Pick<OperationRegistry, 'ownersOf'>,
): Stage<Invoke> {
  const check = async (invocation: Invocation, next: Invoke, kind: string, field?: string): Promise<unknown> => {
    const { operation, input, context } = invocation
    const { principal } = context.request
    const owners = operations.ownersOf(kind)
    if (principal === null) throw denial(context.request, `invoke ${operation.name}`)
    if (field === undefined)
      return next(withContext(invocation, { isVisible: (id) => owners.isOwnedBy(id, principal) === true }))
    const id = String(input?.[field])
    if (owners.isOwnedBy(id, principal) === undefined && input?.['consistency'] !== 'stale')
      await owners.catchUp?.(context.timeoutMs)
    const isOwn = owners.isOwnedBy(id, principal)
    if (isOwn === true) return next(invocation)
    throw isOwn === undefined ? owners.notFound(id) : concealed(owners.notFound(id))
  }
  return (next) => (invocation) => {
    const { operation, input, context } = invocation
    const { owned, mutates } = operation
    // With invalid input, `next` rejects before the handler runs.
    if (owned === undefined || input === null || access.allows(context.request, mutates ? 'operate' : 'read'))
      return next(invocation)
    return check(invocation, next, owned.kind, owned.field)
  }
}
