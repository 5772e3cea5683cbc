/**
 * Each node replicates the `auth` and `policies` sections of its file, in tables whose format is released and cannot
 * change. This file presents both tables as the same kind of list of settings, which the rest of this folder reads and
 * rewrites.
 */
import type { JwtConfig } from '../../config/sections/auth.ts'
import type { PolicyConfig } from '../../config/sections/policies.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isLostFile, withLostFiles } from '../../model/cluster/settings.ts'
import type { Sealer } from '../../state/sealer.ts'
import { loginContext, withoutAudienceClaim, type PolicyStore } from '../security/access/policy-store.ts'
import type { Declaration } from '../security/access/state.ts'
import type { DeclaredPolicies } from '../security/policies/declared-policies.ts'
import { sectionOf, settingsIn, type DeclaredFile, type Setting } from './core/sections.ts'

/** One replicated section of the files. */
export type DeclaredFiles = {
  readonly name: 'auth' | 'policies'
  /** Oldest first. For each setting, the last file that has it is in force. */
  all(): DeclaredFile[]
  /** What this node's file has now. Null if that leaves its earlier declaration in place, also on a new disk. */
  own(): Setting[] | null
  /** Makes these the file's settings. It then counts as the newest. Its API keys stay. */
  rewrite(file: string, settings: readonly Setting[]): Promise<unknown>
  /** Ends a node's earlier declaration, unless its present file will replace it or relies on it. */
  endEarlier(node: string): Promise<unknown>
}

export function authFiles(store: PolicyStore, sealer: Pick<Sealer, 'open'>): DeclaredFiles {
  const { state } = store
  const { declarations } = state.tables
  const settingsOf = ({ roles, jwt, login, staleMaxMs, authorizationServer }: Declaration): Setting[] => {
    // A sign-in client counts only beside its issuer.
    const sealed = jwt?.issuer === store.current.jwt?.issuer ? login : undefined
    return [
      ...settingsIn('auth.roles', roles),
      ...settingsIn('auth.jwt', jwt && { audienceClaim: null, ...jwt }),
      ...(sealed === undefined ? [] : [{ section: 'auth.login', name: null, value: opened(sealer, sealed), sealed }]),
      ...settingsIn('auth.staleMaxMs', staleMaxMs),
      ...settingsIn('auth.authorizationServer', authorizationServer),
    ]
  }
  return {
    name: 'auth',
    all: () => oldestFirst(declarations.entries(), ({ declaration }) => settingsOf(declaration)),
    own: () => store.own && [...settingsOf(store.own), ...settingsIn('auth.login', store.ownLogin)],
    rewrite(file, settings) {
      const { enablesAuthentication = false, keys = [] } = declarations.get(file)?.declaration ?? {}
      if (settings.length + keys.length === 0) return state.propose('forget', [file])
      const part = (name: string): unknown => sectionOf(`auth.${name}`, settings) ?? undefined
      const login = settings.find(({ sealed }) => sealed !== undefined)?.sealed
      const jwt = (part('jwt') ?? (login === undefined ? null : store.current.jwt)) as JwtConfig | null
      const declaration = {
        enablesAuthentication,
        keys,
        jwt: jwt?.audienceClaim === null ? withoutAudienceClaim(jwt) : jwt,
        roles: part('roles') ?? {},
        login,
        staleMaxMs: part('staleMaxMs'),
        authorizationServer: part('authorizationServer'),
      } as Declaration
      return state.propose('declare', { node: file, declaration })
    },
    endEarlier: async () => undefined,
  }
}

export function policyFiles(store: DeclaredPolicies, members: () => readonly string[]): DeclaredFiles {
  const { state } = store
  const { declarations } = state.tables
  const rewrite: DeclaredFiles['rewrite'] = (file, settings) => {
    const policies = settings.map(({ value }) => value as PolicyConfig)
    // The command drops every file that it does not name, also one that is declared meanwhile.
    const kept = withLostFiles([...members(), ...declarations.keys()], declarations.keys())
    return state.propose('declare', { node: file, policies, members: kept })
  }
  return {
    name: 'policies',
    // No command deletes the file that it declares, so an empty lost file counts as gone.
    all: () =>
      oldestFirst(declarations.entries(), ({ policies }) => settingsIn('policies', policies)).filter(
        ({ file, settings }) => settings.length > 0 || !isLostFile(file),
      ),
    own: () => settingsIn('policies', store.own),
    rewrite,
    endEarlier: async (node) => store.own === null && declarations.get(node)?.policies.length && rewrite(node, []),
  }
}

/** Null if it cannot be decrypted. */
function opened(sealer: Pick<Sealer, 'open'>, sealed: string): unknown {
  try {
    return JSON.parse(sealer.open(sealed, loginContext))
  } catch (error) {
    if (error instanceof OperatingError) return null
    throw error
  }
}

function oldestFirst<Stored extends { readonly index: number }>(
  entries: readonly (readonly [string, Stored])[],
  settingsOf: (stored: Stored) => Setting[],
): DeclaredFile[] {
  const sorted = entries.toSorted(([, a], [, b]) => a.index - b.index)
  return sorted.map(([file, stored]) => ({ file, settings: settingsOf(stored) }))
}
