/**
 * Replicated access settings: what each node's file declares, keys created at run time, invitations, revocations and
 * removals.
 */
import type { JwtConfig } from '../../../config/sections/auth.ts'
import type { AuthorizationServerConfig } from '../../../config/sections/authorization-server.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { keyNameOf, type Principal } from '../../../model/identity/principal.ts'
import { defineModule, table, type ApplyContext } from '../../../state/machine/module.ts'
import type { Role } from './core/grants.ts'

export type FileKey = { readonly name: string; readonly hash: string; readonly roles: readonly string[] }

export type CreatedKey = FileKey & {
  readonly createdAt: number
  readonly createdBy: string
  readonly expiresAt: number | null
  /** Its principal differs from that of earlier keys of its name. */
  readonly isFresh?: true | undefined
  readonly rotation?: Rotation
}

/** `hash` is always that of the current secret. The key's identity derives from its first one. */
type Rotation = {
  readonly firstHash: string
  readonly count: number
  /** Log time, like the other times here. */
  readonly at: number
  readonly outgoing?: { readonly hash: string; readonly until: number } | undefined
  /** Grants from this time or earlier have ended. */
  readonly grantsEndedAt?: number | undefined
}

export type Invitation = {
  readonly name: string
  readonly roles: readonly string[]
  readonly isFresh: boolean
  /** The link works only while this very key could create the new one itself. Up to 0.5.0, it has no `rotations`. */
  readonly inviter: Principal
  readonly createdAt: number
  readonly expiresAt: number
  /** Null: the key does not expire. */
  readonly keyLifeMs: number | null
  /** The PEM certificates that the link pins. */
  readonly ca: string | null
  readonly acceptedAt: number | null
}

/** The `auth` section of one node, with hashes instead of keys. */
export type Declaration = {
  readonly enablesAuthentication: boolean
  readonly keys: readonly FileKey[]
  readonly jwt: JwtConfig | null
  readonly roles: Readonly<Record<string, Role>>
  readonly staleMaxMs?: number
  /** The sealed `auth.login` of `jwt.issuer`. */
  readonly login?: string
  readonly authorizationServer?: AuthorizationServerConfig
}

/**
 * The record that a person was removed. It outlives a readmission, so that what was stored before the removal never
 * regains its rights.
 */
export type Removal = {
  readonly count: number
  /** Log time of the last removal. */
  readonly at: number
  readonly by: string | null
  readonly name: string | null
  /**
   * Whether the user's tokens are refused, which lasts until a readmission. False for a key: that is revoked instead,
   * and a later key of its name is another person.
   */
  readonly isBarred: boolean
}

/** Another admin that the proposer knows. A key counts only if it is active and has kept its `roles`. */
export type Admin = { readonly id: string; readonly roles: readonly string[] }
/** Unless `admins` is null, one of them must remain. So two admins cannot shut each other out at once. */
type Guarded = { readonly admins: readonly Admin[] | null }

export const removalsMax = 100_000
export const createdKeysMax = 10_000
export const invitationsMax = 2000
/** How long an expired key or invitation stays listed. */
const retentionMs = 7 * 86_400_000

const specs = {
  /** `enabled` is set once and never cleared. */
  flags: table<true>(),
  /** By node. */
  declarations: table<{ readonly index: number; readonly declaration: Declaration }>(),
  /** By name. */
  keys: table<CreatedKey>({ expiresAt: ({ expiresAt }) => (expiresAt === null ? null : expiresAt + retentionMs) }),
  /** By name: the key's secrets from before rotation number `count` have leaked. */
  leaks: table<{ readonly firstHash: string; readonly count: number }>(),
  /** Hashes of revoked file keys. They are kept so that an old file cannot bring a key back. */
  revoked: table<true>(),
  /** By principal id. */
  removals: table<Removal>(),
  /** By credential key, except for API keys, which have ended if they are not active. */
  removedCredentials: table<true>(),
  /** By principal id: the removals whose sessions, runs and tokens may not all be ended yet. */
  uncleared: table<true>(),
  /** `roles` is the log index of the last change of a key's roles. */
  revisions: table<number>(),
  /**
   * By the hash of the link's secret. They share the module with the keys, so that one entry uses up a link and creates
   * its key.
   */
  invitations: table<Invitation>({
    expiresAt: ({ acceptedAt, expiresAt }) => (acceptedAt ?? expiresAt) + retentionMs,
  }),
}

export const accessState = defineModule({
  name: 'access',
  level: 2,
  tables: specs,
  commandLevels: {
    declareExtended: 4,
    declareRefreshGrace: levelOf.refreshGrace,
    declareMapped: levelOf.roleMap,
    declareSubjects: levelOf.subjectClaim,
    createFreshKey: levelOf.people,
    rotateKey: levelOf.people,
    rotateLeaked: levelOf.holdings,
    revokeUnlessLast: levelOf.people,
    revokeUnlessLastAdmin: levelOf.directory,
    revokeSecrets: levelOf.keptFiles,
    setRoles: levelOf.directory,
    remove: levelOf.directory,
    cleared: levelOf.directory,
    readmit: levelOf.directory,
    invite: levelOf.people,
    uninvite: levelOf.people,
    accept: levelOf.people,
  },
  commands: {
    declare,
    /** These four names are only in the logs that earlier releases wrote. */
    declareExtended: declare,
    declareRefreshGrace: declare,
    declareMapped: declare,
    declareSubjects: declare,
    forget({ tables }, nodes: readonly string[]) {
      for (const node of nodes) tables.declarations.delete(node)
      return null
    },
    createKey,
    createFreshKey: (context, key: CreatedKey) => createKey(context, { ...key, isFresh: true }),
    revokeKey,
    /** For keys that have left the files, which an old file could otherwise bring back. */
    revokeSecrets({ tables }, hashes: readonly string[]) {
      for (const hash of hashes) tables.revoked.set(hash, true)
      return null
    },
    /** Unless `admins` is null, one of these keys must remain. So two admins cannot revoke each other at once. */
    revokeUnlessLast(context, { name, admins }: { name: string; admins: readonly string[] | null }) {
      if (admins?.some((admin) => isTaken(context, admin)) === false) return 'last-admin'
      return revokeWithLinks(context, name)
    },
    /** Like `revokeUnlessLast`, for a cluster in which a key can lose its roles. */
    revokeUnlessLastAdmin: (context, { name, admins }: Guarded & { name: string }) =>
      keepsAdmin(context, admins) ? revokeWithLinks(context, name) : 'last-admin',
    setRoles(
      context,
      { name, firstHash, roles, admins }: Guarded & Pick<FileKey, 'name' | 'roles'> & { firstHash: string },
    ) {
      const { keys, revisions } = context.tables
      const key = keys.get(name)
      if (key === undefined || (key.rotation?.firstHash ?? key.hash) !== firstHash) return 'changed'
      if (!keepsAdmin(context, admins)) return 'last-admin'
      keys.set(name, { ...key, roles })
      revisions.set('roles', context.index)
      return { ...key, roles }
    },
    remove,
    cleared({ tables }, { id, count }: { id: string; count: number }) {
      return tables.removals.get(id)?.count === count && tables.uncleared.delete(id)
    },
    /**
     * Refused until the removed person's sessions, runs and tokens have been ended. Otherwise they could not be told
     * from new ones.
     */
    readmit({ tables }, id: string) {
      const removal = tables.removals.get(id)
      if (removal?.isBarred !== true) return 'not-removed'
      if (tables.uncleared.has(id)) return 'uncleared'
      tables.removals.set(id, { ...removal, isBarred: false })
      return 'readmitted'
    },
    rotateKey,
    /** Like `rotateKey` with `endsGrants`, and the leak stays known through later rotations. */
    rotateLeaked(context, input: NewSecret) {
      const { keys, leaks } = context.tables
      const key = rotateKey(context, input)
      if (typeof key === 'string' || key.rotation === undefined) return key
      for (const name of leaks.keys()) if (!keys.has(name)) leaks.delete(name)
      const { firstHash, count, at } = key.rotation
      leaks.set(key.name, { firstHash, count })
      // The rotation itself may have been an earlier, plain one with the same secret.
      const marked = { ...key, rotation: { ...key.rotation, grantsEndedAt: at } }
      keys.set(key.name, marked)
      return marked
    },
    invite(context, { hash, lifeMs, ...fields }: NewInvitation) {
      const { tables, time } = context
      if (isTaken(context, fields.name)) return 'name-taken'
      const replaced = uninvite(context, fields.name)
      if (tables.invitations.values().filter(({ acceptedAt }) => acceptedAt === null).length >= invitationsMax)
        return 'full'
      const invitation = { ...fields, createdAt: time, expiresAt: time + lifeMs, acceptedAt: null }
      tables.invitations.set(hash, invitation)
      return { invitation, replaced }
    },
    uninvite,
    accept,
  },
  // The old cluster may have accepted these links.
  onRestore: ({ tables }) => tables.invitations.clear(),
})

type Context = ApplyContext<typeof specs>
type NewInvitation = Omit<Invitation, 'createdAt' | 'expiresAt' | 'acceptedAt'> & { hash: string; lifeMs: number }

function declare({ tables, index }: Context, { node, declaration }: { node: string; declaration: Declaration }): null {
  tables.declarations.set(node, { index, declaration })
  if (declaration.enablesAuthentication) tables.flags.set('enabled', true)
  return null
}

function createKey(context: Context, key: CreatedKey): 'created' | 'name-taken' | 'full' {
  if (isTaken(context, key.name)) return 'name-taken'
  if (context.tables.keys.size >= createdKeysMax) return 'full'
  context.tables.keys.set(key.name, key)
  return 'created'
}

/** Returns whether any key has that name. */
function revokeKey(context: Context, name: string): boolean {
  const inFiles = fileKeys(context).filter((key) => key.name === name)
  for (const { hash } of inFiles) context.tables.revoked.set(hash, true)
  return context.tables.keys.delete(name) || inFiles.length > 0
}

function revokeWithLinks(context: Context, name: string): boolean {
  if (!revokeKey(context, name)) return false
  // A later key of the name must not revive a link.
  const { invitations } = context.tables
  for (const [hash, each] of invitations.entries())
    if (each.acceptedAt === null && [each.name, keyNameOf(each.inviter.id)].includes(name)) invitations.delete(hash)
  return true
}

function keepsAdmin(context: Context, admins: Guarded['admins']): boolean {
  const { keys, removals } = context.tables
  const remains = ({ id, roles }: Admin): boolean => {
    const name = keyNameOf(id)
    if (name === null) return removals.get(id)?.isBarred !== true
    return isTaken(context, name) && (keys.get(name)?.roles ?? roles).join() === roles.join()
  }
  return admins?.some(remains) ?? true
}

type Remove = Guarded &
  Pick<Removal, 'by' | 'name'> & {
    readonly id: string
    /** The number of earlier removals that the proposer knows. */
    readonly count: number
    /** Whether the id is that of the present key of its name, which is then revoked. */
    readonly revokesKey: boolean
    readonly credentials: readonly string[]
  }

/** One entry takes all rights away. Of two removals at once, the second changes nothing. */
function remove(context: Context, input: Remove): 'removed' | 'last-admin' | 'full' {
  const { tables, time } = context
  const { id, count, by, name } = input
  const earlier = tables.removals.get(id)
  if ((earlier?.count ?? 0) !== count) return 'removed'
  if (!keepsAdmin(context, input.admins)) return 'last-admin'
  const isFull = tables.removals.size >= removalsMax || tables.removedCredentials.size >= 2 * removalsMax
  if (isFull) return 'full'
  const key = keyNameOf(id)
  if (key !== null && input.revokesKey) revokeWithLinks(context, key)
  for (const credential of input.credentials) tables.removedCredentials.set(credential, true)
  tables.removals.set(id, { count: count + 1, at: time, by, name, isBarred: key === null })
  tables.uncleared.set(id, true)
  return 'removed'
}

type NewSecret = {
  readonly name: string
  /** The state of the key that the proposer has authorized. */
  readonly from: { readonly firstHash: string; readonly count: number }
  readonly hash: string
  readonly overlapMs: number
  readonly endsGrants: boolean
}

/** A repeat with the same hash succeeds and changes nothing. */
function rotateKey(context: Context, input: NewSecret): CreatedKey | 'changed' | 'secret-taken' {
  const { tables, time } = context
  const { name, from, hash, overlapMs } = input
  const key = tables.keys.get(name)
  if (key === undefined) return 'changed'
  const { firstHash = key.hash, count = 0, grantsEndedAt } = key.rotation ?? {}
  if (firstHash !== from.firstHash) return 'changed'
  if (key.hash === hash && count === from.count + 1) return key
  if (count !== from.count) return 'changed'
  if (isSecretTaken(context, hash)) return 'secret-taken'
  const rotation = {
    firstHash,
    count: count + 1,
    at: time,
    outgoing: overlapMs > 0 ? { hash: key.hash, until: time + overlapMs } : undefined,
    grantsEndedAt: input.endsGrants ? time : grantsEndedAt,
  }
  tables.keys.set(name, { ...key, hash, rotation })
  return { ...key, hash, rotation }
}

/** Deletes the name's invitation unless it was accepted. Returns whether there was one. */
function uninvite({ tables }: Context, name: string): boolean {
  const open = tables.invitations.entries().find(([, each]) => each.name === name && each.acceptedAt === null)
  return open !== undefined && tables.invitations.delete(open[0])
}

export type AcceptRefusal = 'unknown' | 'used' | 'expired' | 'name-taken' | 'secret-taken' | 'full'

/** A repeat with the same key succeeds, so a client that has lost the response can ask any node again. */
function accept(context: Context, { hash, keyHash }: { hash: string; keyHash: string }): CreatedKey | AcceptRefusal {
  const { tables, time } = context
  const invitation = tables.invitations.get(hash)
  if (invitation === undefined) return 'unknown'
  const { name, roles, inviter, keyLifeMs, acceptedAt } = invitation
  const existing = tables.keys.get(name)
  if (acceptedAt !== null) return existing?.hash === keyHash ? existing : 'used'
  if (invitation.expiresAt <= time) return 'expired'
  if (isSecretTaken(context, keyHash)) return 'secret-taken'
  const times = { createdAt: time, expiresAt: keyLifeMs === null ? null : time + keyLifeMs }
  const key = { name, roles, hash: keyHash, createdBy: inviter.id, isFresh: invitation.isFresh || undefined, ...times }
  const result = createKey(context, key)
  if (result !== 'created') return result
  tables.invitations.set(hash, { ...invitation, acceptedAt: time })
  return key
}

function fileKeys({ tables }: Context): FileKey[] {
  return tables.declarations.values().flatMap(({ declaration }) => declaration.keys)
}

/** Whether an active key has the name. */
function isTaken(context: Context, name: string): boolean {
  const { tables, time } = context
  const created = tables.keys.get(name)
  if (created !== undefined && (created.expiresAt ?? Infinity) > time) return true
  return fileKeys(context).some((key) => key.name === name && !tables.revoked.has(key.hash))
}

/** A caller may choose its next secret, and one secret must never stand for two keys. */
function isSecretTaken(context: Context, hash: string): boolean {
  const hashesOf = ({ hash: current, rotation }: FileKey & Partial<CreatedKey>): unknown[] => [
    current,
    rotation?.firstHash,
    rotation?.outgoing?.hash,
  ]
  return [...fileKeys(context), ...context.tables.keys.values()].some((key) => hashesOf(key).includes(hash))
}
