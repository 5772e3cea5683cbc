/**
 * Handles the operations on API keys. A key stands for one person: it keeps its identity when a rotation changes its
 * secret, and ends with a revocation. "Holdings" are what belongs to a key, such as sessions, runs and volumes.
 */
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { keyNameOf, systemContext, type RequestContext } from '../../../model/identity/principal.ts'
import type { View } from '../../../operations/operation.ts'
import { pageOf } from '../../../operations/paging.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { Random } from '../../../std/random.ts'
import { endsOnLeak, viewsOf, type Holding, type Holdings, type HoldingViews } from '../holdings/holdings.ts'
import { createdKeyPrefix } from './authenticator.ts'
import type { Authorizer } from './authorizer.ts'
import { principalOf, type KnownKey } from './core/policy.ts'
import { denial } from './enforcement.ts'
import { keyCreate, keyHoldings, keyList, keyRevoke, keyRotate, keyUpdate } from './operations.ts'
import { createdKeysMax, type Admin, type CreatedKey } from './state.ts'
import { issuerMakesAdmins, knownAdmins } from './core/admins.ts'

export type KeyPorts = {
  readonly access: Authorizer
  readonly holdings: Holdings
  /** The keys whose data stays for a while after they have expired or left the files. */
  readonly keptKeys: { trackedIdsOf(name: string): string[]; release(ids: readonly string[]): Promise<void> }
  /** Warns of the files of earlier keys of this name, which a new key does not get. */
  readonly lapsedFileWarnings: (name: string, successor: string) => Promise<string[]>
  /** Returns the workflows whose schedule or webhook it has paused. */
  readonly pauseTriggersOf: (id: string) => Promise<string[]>
  /** The names of the policies whose condition may treat a fresh key differently from this principal. */
  readonly policiesDependingOn: (id: string) => Promise<string[]>
  /** Returns the nodes that have not applied what is committed. */
  readonly confirmEverywhere: () => Promise<readonly string[]>
  readonly clock: Clock
  readonly random: Random
}

const catchUpMs = 2000

export function handleKeys(operations: OperationRegistry, ports: KeyPorts): void {
  const { access, holdings, confirmEverywhere, clock, random } = ports
  const { policies } = access
  const { state } = policies

  operations.register(keyCreate, async ({ name, roles, expiresInMs, fresh }, { request, timeoutMs }) => {
    await state.barrier(timeoutMs)
    checkGrantable(access, roles)
    const { left, isFresh, policyWarnings } = await successionOf(ports, name, fresh)
    const key = drawKey(random)
    const createdAt = clock.now()
    const expiresAt = expiresInMs === undefined ? null : createdAt + expiresInMs
    const record = { name, roles, hash: sha256Hex(key), createdAt, createdBy: request.principal?.id ?? '', expiresAt }
    const view = keyView({ ...record, isFresh: isFresh || undefined })
    const warnings = [...policyWarnings, ...(fresh ? [] : await prepareForEarlierFiles(ports, name, view.principal))]
    const result = await state.propose(isFresh ? 'createFreshKey' : 'createKey', record, { timeoutMs })
    if (result === 'name-taken') throw nameTaken(name)
    if (result === 'full') throw tooManyKeys()
    return { ...view, key, takesOver: isFresh ? [] : left, declines: isFresh ? left : [], warnings }
  })

  operations.register(keyList, async (page) => {
    await ignoreRefusal(state.barrier(catchUpMs))
    const { items, next } = pageOf(policies.current.keys, page, {
      key: ({ name, hash }) => `${name} ${hash.slice(0, 4)}`,
    })
    return { keys: items.map(keyView), next }
  })

  operations.register(keyHoldings, async ({ name }, { timeoutMs }) => {
    await state.barrier(timeoutMs)
    const holders = activeKeysNamed(access, name).map(principalOf)
    const [holder] = holders
    const fated = (fate: 'ends' | 'stays'): HoldingViews =>
      viewsOf(holders.flatMap((each) => holdings.of(each, ({ onRevoke }) => onRevoke === fate)))
    return {
      isActive: holders.length > 0,
      isLastAdmin: adminsBesides(access, name)?.length === 0,
      deletes: holder === undefined ? leftByEndedKeys(ports, name) : fated('ends'),
      leaves: heldByName(holdings, holder?.id ?? `key:${name}`),
      made: fated('stays'),
      unattributed: holder === undefined ? [] : holdings.unattributed(holder, { names: true }),
    }
  })

  access.openToEveryRole(keyRotate, ({ principal }, input) => {
    const own = keyNameOf(principal?.id)
    return own !== null && own === (input?.['name'] ?? own)
  })
  operations.register(keyRotate, async ({ name, overlapMs, endGrants, newKey }, { request, timeoutMs }) => {
    await state.barrier(timeoutMs)
    const { principal } = request
    const named = activeKeysNamed(access, name)
    const own = named.find((each) => principalOf(each).keyId === principal?.keyId)
    const old = own ?? named.find(({ source }) => source === 'api') ?? named[0]
    // This node may have accepted the caller's secret before it knew of a revocation.
    if (own === undefined && !access.allows(request, 'admin')) throw denial(request, 'rotate this key')
    if (old === undefined) throw noSuchKey()
    if (old.source === 'file') throw keyOfFile(name)
    const key = newKey ?? drawKey(random)
    const { firstHash = old.hash, count = 0 } = old.rotation ?? {}
    const hash = sha256Hex(key)
    const isRepeat = old.hash === hash && count > 0
    // An outgoing secret may have leaked, so it must not take the key from the holder of the current one.
    const from = { firstHash, count: own === undefined ? count - Number(isRepeat) : (principal?.rotations ?? 0) }
    const change = { name, from, hash, overlapMs, endsGrants: endGrants }
    // Other nodes start to end these as soon as they see the rotation.
    const pending = endGrants ? holdings.of(principalOf(old), endsOnLeak) : []
    const command = endGrants ? 'rotateLeaked' : 'rotateKey'
    const rotated = await state.propose(command, change, { timeoutMs })
    if (rotated === 'secret-taken') throw secretTaken()
    if (rotated === 'changed')
      throw new OperatingError('conflict', `key "${name}" has been rotated or revoked since; use its current secret`)
    const overlapEndsAt = rotated.rotation?.outgoing?.until ?? null
    const isAdmin = access.allows(request, 'admin')
    const remedy = endGrants ? await endLeak(ports, rotated, pending, isAdmin) : {}
    return { ...keyView(rotated), key, overlapEndsAt, unconfirmed: await confirmEverywhere(), ...remedy }
  })

  operations.register(keyUpdate, async ({ name, roles, force }, { request, timeoutMs }) => {
    await state.barrier(timeoutMs)
    checkGrantable(access, roles)
    const named = activeKeysNamed(access, name)
    const key = named.find(({ source }) => source === 'file') ?? named[0]
    if (key === undefined) throw noSuchKey()
    if (key.source === 'file')
      throw new OperatingError(
        'conflict',
        `key "${name}" is defined in auth.apiKeys; change its roles in each node's file, and run "quorate config reload"`,
      )
    const staysAdmin = policies.current.grantsOf({ id: '', roles }).has('admin')
    const admins = staysAdmin || force || isEmbedder(request) ? null : adminsBesides(access, name)
    if (admins?.length === 0) throw lastAdmin(name)
    const change = { name, firstHash: key.rotation?.firstHash ?? key.hash, roles: [...new Set(roles)], admins }
    const updated = await state.propose('setRoles', change, { timeoutMs })
    if (updated === 'last-admin') throw lastAdmin(name)
    if (updated === 'changed') throw noSuchKey()
    return { ...keyView(updated), unconfirmed: await confirmEverywhere() }
  })

  operations.register(keyRevoke, async ({ name, force }, { request, timeoutMs }) => {
    await policies.publish()
    await state.barrier(timeoutMs)
    // The name may be a secret that was given by mistake, which must not reach the log.
    const isListed = policies.current.keys.some((key) => key.name === name)
    if (!isListed && ports.keptKeys.trackedIdsOf(name).length === 0) throw noSuchKey()
    const admins = force || isEmbedder(request) ? null : adminsBesides(access, name)
    if (admins?.length === 0) throw lastAdmin(name)
    const ids = principalsNamed(ports, name)
    const doomed = endedByRevocation(ports, ids)
    const result = await state.propose('revokeUnlessLastAdmin', { name, admins }, { timeoutMs })
    if (result === 'last-admin') throw lastAdmin(name)
    if (!result && isListed) throw noSuchKey()
    await Promise.all([holdings.end(doomed), ports.keptKeys.release(ids)]).catch((error: unknown) => {
      const message = `key ${name} is revoked, but its files and webhook secrets may remain (${describeError(error)}); run "quorate person remove key:${name}"`
      throw new OperatingError('outcome-unknown', message)
    })
    const deleted = doomed.length === 0 ? {} : { deleted: viewsOf(doomed) }
    const warnings = keptVolumeWarnings(ports, ids)
    const kept = warnings.length === 0 ? {} : { warnings }
    return { name, revoked: true as const, unconfirmed: await confirmEverywhere(), ...deleted, ...kept }
  })
}

/** The ids that keys of this name have had. There can be several, because a key created with `fresh` gets a suffix. */
function principalsNamed({ access, keptKeys }: KeyPorts, name: string): string[] {
  const listed = access.policies.current.keys.flatMap((key) => (key.name === name ? principalOf(key).id : []))
  return [...new Set([`key:${name}`, ...listed, ...keptKeys.trackedIdsOf(name)])]
}

/** What does not end by itself with its key, so that the revocation must end it. */
function endedByRevocation(ports: KeyPorts, ids: readonly string[]): Holding[] {
  const isEnded = (source: Holding['source']): boolean => source.outlivesExpiry === true && source.onRevoke === 'ends'
  return ids.flatMap((id) => ports.holdings.of({ id, roles: [] }, isEnded))
}

function keptVolumeWarnings({ holdings }: KeyPorts, ids: readonly string[]): string[] {
  return ids.flatMap((id) =>
    viewsOf(holdings.of({ id, roles: [] }, ({ kind }) => kind === 'volumes')).map(
      ({ text }) =>
        `the cluster keeps ${text} of ${id}; "quorate person transfer ${id} NEW" gives the files to a successor, and "quorate person remove ${id}" deletes them`,
    ),
  )
}

/** What a revocation deletes if no key of the name is active. */
function leftByEndedKeys(ports: KeyPorts, name: string): HoldingViews {
  const kept = { kind: 'files', text: 'any sandbox files and accounts that are kept since it ended' } as const
  const ended = viewsOf(endedByRevocation(ports, principalsNamed(ports, name)))
  return ports.keptKeys.trackedIdsOf(name).length > 0 ? [...ended, kept] : ended
}

/**
 * Ends what a leaked secret has left pending, and lists what stays. A failure becomes a warning, because the caller
 * must still get the new secret.
 */
async function endLeak(
  { holdings }: KeyPorts,
  key: CreatedKey,
  before: readonly Holding[],
  isAdmin: boolean,
): Promise<Pick<View<typeof keyRotate.output>, 'ended' | 'stays' | 'unattributed' | 'warnings'>> {
  const principal = principalOf(key)
  const ended = holdings.leaked(principal, [...before, ...holdings.of(principal, endsOnLeak)])
  const warnings: string[] = []
  await holdings.end(ended).catch((error: unknown) => {
    if (!(error instanceof OperatingError)) throw error
    warnings.push(`not all of it has ended yet (${error.message}); the nodes finish that once they have a leader`)
  })
  const endedIds = new Set(ended.map(({ id, source }) => `${source.kind}/${id}`))
  const stays = holdings
    .of(principal, ({ onLeak }) => onLeak !== 'unlisted')
    .filter(({ id, source }) => !endedIds.has(`${source.kind}/${id}`))
  const unattributed = holdings.unattributed(principal, { names: isAdmin })
  if (key.rotation?.outgoing !== undefined)
    warnings.push('the leaked secret keeps its rights during the overlap; rotate again without one to end it')
  if (unattributed.some(({ kind }) => kind === 'join-tokens'))
    warnings.push('join tokens without a recorded author still work; end them with "quorate token revoke"')
  return { ended: viewsOf(ended), stays: viewsOf(stays), unattributed, warnings }
}

/** What belongs to a principal's id, and so passes to the next key that has it. */
type Succession = { readonly left: HoldingViews; readonly isFresh: boolean; readonly policyWarnings: string[] }

/**
 * Decides whether a new key takes over what earlier keys of its name have left. A fresh key has another principal, so
 * it would escape a policy that restricts the name. That never happens unless the caller has asked for a fresh key.
 */
export async function successionOf(ports: KeyPorts, name: string, fresh: boolean | undefined): Promise<Succession> {
  const id = `key:${name}`
  const left = heldByName(ports.holdings, id)
  const isFresh = fresh ?? left.length > 0
  // If the name is taken, the caller gets that error instead.
  const policies =
    isFresh && activeKeysNamed(ports.access, name).length === 0 ? await ports.policiesDependingOn(id) : []
  const unmatched = policies.map(
    (policy) => `policy "${policy}" tests principal.id, which is not ${id} for a fresh key`,
  )
  if (fresh === undefined && unmatched.length > 0)
    throw new OperatingError(
      'conflict',
      `the new key would be fresh, because an earlier key ${name} has left ${left.map(({ text }) => text).join(', ')}; but ${unmatched[0]}. For the same person or program, add --take-over (fresh: false). Otherwise add --fresh, and put the new key's principal into the policy`,
    )
  return { left, isFresh, policyWarnings: unmatched.map((each) => `${each}; put the new key's principal into it`) }
}

/**
 * Returns the warnings about the files of earlier keys of this name, which the new key `successor` does not get. If it
 * takes over their schedules and webhooks, those would run on empty volumes. So they are paused before the key exists.
 */
export async function prepareForEarlierFiles(ports: KeyPorts, name: string, successor: string): Promise<string[]> {
  const id = `key:${name}`
  const warnings = await ports.lapsedFileWarnings(name, successor)
  // If the name is taken, the caller gets that error instead.
  if (warnings.length === 0 || successor !== id || activeKeysNamed(ports.access, name).length > 0) return warnings
  const paused = await ports.pauseTriggersOf(id)
  if (paused.length === 0) return warnings
  return [
    ...warnings,
    `the schedules and webhooks of ${id} are now paused, because they would run without those files; after the transfer, run "quorate workflow resume NAME" for: ${paused.join(', ')}`,
  ]
}

function heldByName(holdings: Holdings, id: string): HoldingViews {
  return viewsOf(holdings.of({ id, roles: [] }, ({ onRevoke }) => onRevoke === 'passes'))
}

export function drawKey(random: Random): string {
  return createdKeyPrefix + random.bytes(32).toString('base64url')
}

export function checkGrantable(access: Authorizer, roles: readonly string[]): void {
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

/** By default, the key is one that the cluster has just created. */
export function keyView(
  key: Omit<KnownKey, 'source' | 'status'> & Partial<KnownKey>,
): View<typeof keyList.output>['keys'][number] {
  const { name, roles, source = 'api', status = 'active', createdAt = null, createdBy = null, expiresAt = null } = key
  const rotatedAt = key.rotation?.at ?? null
  return { name, principal: principalOf(key).id, roles, source, status, createdAt, createdBy, expiresAt, rotatedAt }
}

function activeKeysNamed({ policies }: Authorizer, name: string): KnownKey[] {
  return policies.current.keys.filter((key) => key.name === name && key.status === 'active')
}

/** The embedding program needs no key. */
export function isEmbedder({ principal }: RequestContext): boolean {
  return principal?.id === systemContext.principal?.id
}

/** The other admin keys. Null if the loss of this one cannot lock anybody out. */
function adminsBesides({ policies }: Authorizer, name: string): Admin[] | null {
  const policy = policies.current
  if (issuerMakesAdmins(policy) || policies.hasHook) return null
  const admins = knownAdmins(policy)
  const others = admins.filter(({ id }) => keyNameOf(id) !== name)
  return others.length < admins.length ? others : null
}

export function nameTaken(name: string): OperatingError {
  const advice = 'give it a new secret with "quorate key rotate", revoke it or choose another name'
  return new OperatingError('conflict', `a key named "${name}" already exists; ${advice}`)
}

export function tooManyKeys(): OperatingError {
  return new OperatingError('conflict', `the cluster has reached its limit of ${createdKeysMax} keys; revoke some`)
}

export function secretTaken(): OperatingError {
  return new OperatingError('bad-request', 'newKey: this secret has been used before; draw another')
}

/** The name is not echoed, in case the user passed the secret. */
function noSuchKey(): OperatingError {
  return new OperatingError('not-found', 'no key has this name; see "quorate key list"')
}

function lastAdmin(name: string): OperatingError {
  return new OperatingError(
    'conflict',
    `"${name}" is the last admin key, and only an edit of a node's file could bring an admin back; create another admin key first, or use --force`,
  )
}

function keyOfFile(name: string): OperatingError {
  return new OperatingError(
    'conflict',
    `key "${name}" is defined in auth.apiKeys, so it is replaced there: add a second entry with the same name and a new secret to each node's file, run "quorate config reload", and remove the first entry once nobody uses it; the new entry keeps the runs and schedules, but not the files, accounts and grants`,
  )
}
