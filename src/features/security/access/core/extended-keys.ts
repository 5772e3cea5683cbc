/** The keys of the `auth` section that need feature level 4, and what is in force until the cluster has it. */
import type { Declaration } from '../state.ts'

/** The keys that an older node would ignore, each with what happens without it. */
export function extendedKeysIn({ roles, jwt, authorizationServer }: Declaration): { key: string; meanwhile: string }[] {
  return [
    ...Object.keys(roles)
      .filter((name) => roles[name]?.groups !== undefined)
      .map((name) => ({ key: `auth.roles.${name}.groups`, meanwhile: 'the role has no tools, resources or prompts' })),
    ...(jwt?.claims === undefined ? [] : [{ key: 'auth.jwt.claims', meanwhile: 'principal.claims is empty' }]),
    ...(authorizationServer ? [{ key: 'auth.authorizationServer', meanwhile: 'the cluster issues no tokens' }] : []),
  ]
}

/** Never grants more than the original. An older node would take a held role's patterns for rights at every endpoint. */
export function withoutExtendedKeys({ authorizationServer: _server, ...declaration }: Declaration): Declaration {
  const roles = Object.entries(declaration.roles).map(([name, { groups, ...role }]) => [
    name,
    groups === undefined ? role : { ...role, tools: [], resources: [], prompts: [] },
  ])
  const { claims: _, ...jwt } = declaration.jwt ?? {}
  return { ...declaration, roles: Object.fromEntries(roles), jwt: declaration.jwt && jwt } as Declaration
}
