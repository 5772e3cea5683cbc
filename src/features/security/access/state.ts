/** Replicated access settings: what each node's file declares, keys created at run time, and revocations. */
import type { JwtConfig } from '../../../config/sections/auth.ts'
import type { AuthorizationServerConfig } from '../../../config/sections/authorization-server.ts'
import { defineModule, table, type Table } from '../../../state/machine/module.ts'
import type { Role } from './core/grants.ts'

export type FileKey = { readonly name: string; readonly hash: string; readonly roles: readonly string[] }

export type CreatedKey = FileKey & {
  readonly createdAt: number
  readonly createdBy: string
  readonly expiresAt: number | null
}

/** The `auth` section of one node, with hashes instead of keys. */
export type Declaration = {
  readonly enablesAuthentication: boolean
  readonly keys: readonly FileKey[]
  readonly jwt: JwtConfig | null
  readonly roles: Readonly<Record<string, Role>>
  readonly staleMaxMs?: number
  /** The sealed `auth.login` of `jwt.issuer`. From feature level 3, like `jwt.audienceClaim`. */
  readonly login?: string
  /** From feature level 4. */
  readonly authorizationServer?: AuthorizationServerConfig
}

export const createdKeysMax = 10_000
const expiredKeyRetentionMs = 7 * 86_400_000

export const accessState = defineModule({
  name: 'access',
  level: 2,
  tables: {
    /** `enabled` is set once and never cleared. */
    flags: table<true>(),
    /** By node. */
    declarations: table<Declared>(),
    /** By name. */
    keys: table<CreatedKey>({
      expiresAt: ({ expiresAt }) => (expiresAt === null ? null : expiresAt + expiredKeyRetentionMs),
    }),
    /** Hashes of revoked file keys. They are kept so that an old file cannot bring a key back. */
    revoked: table<true>(),
  },
  commandLevels: { declareExtended: 4 },
  commands: {
    declare,
    /** For a declaration with keys that an older node would ignore. */
    declareExtended: declare,
    forget({ tables }, nodes: readonly string[]) {
      for (const node of nodes) tables.declarations.delete(node)
      return null
    },
    createKey({ tables, time }, key: CreatedKey): 'created' | 'name-taken' | 'full' {
      const existing = tables.keys.get(key.name)
      const isInFile = tables.declarations
        .values()
        .some(({ declaration }) =>
          declaration.keys.some(({ name, hash }) => name === key.name && !tables.revoked.has(hash)),
        )
      if (isInFile || (existing !== undefined && (existing.expiresAt ?? Infinity) > time)) return 'name-taken'
      if (tables.keys.size >= createdKeysMax) return 'full'
      tables.keys.set(key.name, key)
      return 'created'
    },
    /** Returns whether any key has that name. */
    revokeKey({ tables }, name: string) {
      const inFiles = tables.declarations
        .values()
        .flatMap(({ declaration }) => declaration.keys.filter((key) => key.name === name))
      for (const { hash } of inFiles) tables.revoked.set(hash, true)
      return tables.keys.delete(name) || inFiles.length > 0
    },
  },
})

type Declared = { readonly index: number; readonly declaration: Declaration }

function declare(
  { tables, index }: { tables: { flags: Table<true>; declarations: Table<Declared> }; index: number },
  { node, declaration }: { node: string; declaration: Declaration },
): null {
  tables.declarations.set(node, { index, declaration })
  if (declaration.enablesAuthentication) tables.flags.set('enabled', true)
  return null
}
