/** Handles the key and identity operations. */
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { View } from '../../../operations/operation.ts'
import { pageOf } from '../../../operations/paging.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { createdKeyPrefix } from './authenticator.ts'
import type { Authorizer } from './authorizer.ts'
import type { KnownKey } from './core/policy.ts'
import { authWhoami, keyCreate, keyList, keyRevoke } from './operations.ts'
import { createdKeysMax } from './state.ts'
import type { Random } from '../../../std/random.ts'

export type AccessParts = {
  readonly access: Authorizer
  readonly members: () => readonly NodeId[]
  readonly rpc: Rpc
  readonly clock: Clock
  readonly random: Random
}

const catchUp: RpcMethod<null, null> = { name: 'access.catch-up' }
const catchUpMs = 2000

export function handleAccess(operations: OperationRegistry, parts: AccessParts): void {
  const { access, members, rpc, clock, random } = parts
  const { policies } = access
  const { state } = policies
  rpc.handle(catchUp, () => state.barrier(catchUpMs).then(() => null))

  operations.register(authWhoami, (_, { request }) => ({
    authentication: access.isEnabled,
    principal: request.principal?.id ?? null,
    roles: request.principal?.roles ?? [],
    ...access.grantsOf(request).role,
    groups: access.grantsOf(request).groups,
    claims: request.principal?.claims ?? {},
    operations: operations
      .list()
      .flatMap((operation) => (access.mayInvoke(request, operation) ? [operation.name] : [])),
  }))

  operations.register(keyCreate, async ({ name, roles, expiresInMs }, { request, timeoutMs }) => {
    await state.barrier(timeoutMs)
    checkGrantable(access, roles)
    const key = createdKeyPrefix + random.bytes(32).toString('base64url')
    const createdAt = clock.now()
    const expiresAt = expiresInMs === undefined ? null : createdAt + expiresInMs
    const record = { name, roles, hash: sha256Hex(key), createdAt, createdBy: request.principal?.id ?? '', expiresAt }
    const result = await state.propose('createKey', record, { timeoutMs })
    if (result === 'name-taken')
      throw new OperatingError('conflict', `a key named "${name}" already exists; revoke it or choose another name`)
    if (result === 'full')
      throw new OperatingError('conflict', `the cluster has reached its limit of ${createdKeysMax} keys; revoke some`)
    return { ...keyView({ ...record, source: 'api', status: 'active' }), key }
  })

  operations.register(keyList, async (page) => {
    await ignoreRefusal(state.barrier(catchUpMs))
    const { items, next } = pageOf(policies.current.keys, page, {
      key: ({ name, hash }) => `${name} ${hash.slice(0, 4)}`,
    })
    return { keys: items.map(keyView), next }
  })

  operations.register(keyRevoke, async ({ name }, { timeoutMs }) => {
    await policies.publish()
    // The name is not echoed, in case the user passed the secret.
    if (!(await state.propose('revokeKey', name, { timeoutMs })))
      throw new OperatingError('not-found', 'no key has this name; see "quorate key list"')
    return { name, revoked: true as const, unconfirmed: await confirmOnAllNodes(rpc, members()) }
  })
}

/** Has the nodes apply everything that is committed, such as a revocation. Returns those that did not confirm it. */
export async function confirmOnAllNodes(rpc: Rpc, nodes: readonly NodeId[]): Promise<NodeId[]> {
  const answers = await Promise.allSettled(
    nodes.map((node) => rpc.request(node, catchUp, null, { timeoutMs: catchUpMs })),
  )
  return nodes.filter((_, at) => answers[at]?.status === 'rejected')
}

function checkGrantable(access: Authorizer, roles: readonly string[]): void {
  if (!access.isEnabled)
    throw new OperatingError(
      'not-configured',
      'authentication is off; first add an admin key to auth.apiKeys in the configuration file',
    )
  const known = [...access.policies.current.roles.keys()]
  for (const role of roles) {
    if (!known.includes(role))
      throw new OperatingError('bad-request', `unknown role "${role}"; expected one of ${known.join(', ')}`)
  }
}

function keyView(key: KnownKey): View<typeof keyList.output>['keys'][number] {
  const { name, roles, source, status, createdAt = null, createdBy = null, expiresAt = null } = key
  return { name, roles, source, status, createdAt, createdBy, expiresAt }
}
