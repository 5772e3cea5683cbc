/** Defines the built-in roles, and combines all roles of a principal into one `Grants`, which says what it may use. */
import type { ListKind } from '../../../../mcp/routing/listing.ts'
import { publicName } from '../../../../mcp/routing/public-name.ts'
import type { ServerName } from '../../../../model/ids.ts'
import type { RateLimit } from '../../../../model/server/rate-limit.ts'
import { rolePermissions, type Operation, type Permission } from '../../../../operations/operation.ts'
import { matchesUri, namesServer } from './patterns.ts'
import { builtinServerName } from '../../../../model/server/builtin-server.ts'
import { matchesWildcard } from '../../../../std/text/wildcard.ts'

/** Patterns for what a role may use. `operations` also takes permission names. */
export type Role = Readonly<Record<PatternList, readonly string[]>> & {
  readonly rateLimit: RateLimit | null
  /** Restricts the role to these groups: its tools, resources and prompts apply only there. */
  readonly groups?: readonly string[] | undefined
}

type PatternList = 'tools' | 'resources' | 'prompts' | 'operations'

/** Every pattern is tried on a name or URI, so a longer one is allowed only by a pattern that allows all. */
export const matchedLengthMax = 16_000

const everything = { tools: ['*'], resources: ['*'], prompts: ['*'], rateLimit: null }

const builtinRoles: Readonly<Record<string, Role>> = {
  admin: { ...everything, operations: rolePermissions.admin },
  operator: { ...everything, operations: rolePermissions.operator },
  client: { ...everything, operations: rolePermissions.client },
  viewer: {
    tools: [`${builtinServerName}__*`],
    resources: [],
    prompts: [],
    operations: rolePermissions.viewer,
    rateLimit: null,
  },
}

/**
 * The HTTP counterparts of MCP requests, and the record of its own calls. Every custom role has them, limited by its
 * other patterns.
 */
const catalogOperations = [
  'call.list',
  'call.show',
  'call.watch',
  'tool.list',
  'tool.search',
  'tool.show',
  'tool.call',
  'prompt.list',
  'prompt.get',
  'resource.list',
  'resource.read',
  // Each shows or decides only what the caller may.
  'approval.list',
  'approval.show',
  'approval.approve',
  'approval.reject',
]

/** The built-in roles and the declared ones. A later declaration replaces an earlier one of the same name. */
export function resolveRoles(declared: Iterable<readonly [string, Role]>): ReadonlyMap<string, Role> {
  const roles = new Map(Object.entries(builtinRoles))
  for (const [name, role] of declared) {
    const builtin = Object.hasOwn(builtinRoles, name) ? builtinRoles[name] : undefined
    const rights = builtin ?? { ...role, operations: [...role.operations, ...catalogOperations] }
    roles.set(name, { ...rights, rateLimit: role.rateLimit })
  }
  return roles
}

/**
 * The union of a principal's roles. A role that is restricted to groups adds its operations here, and the rest in
 * `within`.
 */
export class Grants {
  readonly role: Role
  /** Equal for equal rights. */
  readonly signature: string
  /** Whether every tool, prompt and resource is allowed. Built-in tools still need their operation. */
  readonly isUnrestricted: boolean
  /** The groups that one of the roles is restricted to. */
  readonly groups: readonly string[]
  readonly #roles: readonly Role[]
  readonly #byGroup = new Map<string, Grants>()

  constructor(roles: readonly Role[]) {
    const free = roles.filter(({ groups }) => groups === undefined)
    const union = (list: PatternList, from = free): string[] => [...new Set(from.flatMap((role) => role[list]))]
    const lists = { tools: union('tools'), resources: union('resources'), prompts: union('prompts') }
    const operations = union('operations', [...roles])
    const held = roles.filter(({ groups }) => groups !== undefined)
    this.#roles = roles
    this.groups = [...new Set(held.flatMap(({ groups = [] }) => groups))]
    const [rateLimit = null] = roles
      .flatMap((role) => role.rateLimit ?? [])
      .sort((a, b) => b.requests / b.perMs - a.requests / a.perMs)
    this.role = { ...lists, operations, rateLimit }
    this.signature = JSON.stringify([lists, operations, held.map((role) => ({ ...role, rateLimit: null }))])
    this.isUnrestricted = Object.values(lists).every((patterns) => patterns.includes('*'))
  }

  /**
   * The rights at a group's endpoint, where the roles that are restricted to it apply too. Undefined if there is no
   * such role.
   */
  within(group: string | undefined): Grants | undefined {
    if (group === undefined || !this.groups.includes(group)) return undefined
    const grants =
      this.#byGroup.get(group) ??
      new Grants(this.#roles.map((role) => (role.groups?.includes(group) ? inItsGroup(role) : role)))
    this.#byGroup.set(group, grants)
    return grants
  }

  get isEmpty(): boolean {
    return this.role.operations.length === 0
  }

  has(permission: Permission): boolean {
    const { operations } = this.role
    return permission === 'public' || operations.includes(permission) || operations.includes('*')
  }

  allowsOperation(operation: Pick<Operation, 'name' | 'permission' | 'needsPermissionItself'>): boolean {
    const { name, permission } = operation
    if (operation.needsPermissionItself) return this.has(permission)
    return this.has(permission) || this.role.operations.some((pattern) => matchesWildcard(pattern, name))
  }

  /** `isUnprefixed`: `/mcp` lists the entry under its own name, so a pattern without a server may match that name. */
  allowsName(list: 'tools' | 'prompts', server: ServerName, own: string, isUnprefixed: boolean): boolean {
    if (own.length > matchedLengthMax) return this.allowsWholeList(server, list)
    const shown = publicName(server, own)
    return this.role[list].some((pattern) => {
      const hasServer = pattern.includes('__')
      if (hasServer && !namesServer(pattern, server)) return false
      if (!hasServer && isUnprefixed && matchesWildcard(pattern, own)) return true
      return matchesWildcard(pattern, `${server}__${own}`) || pattern === shown
    })
  }

  allowsUri(uri: string): boolean {
    if (uri.length > matchedLengthMax) return this.role.resources.includes('*')
    return this.role.resources.some((pattern) => matchesUri(pattern, uri))
  }

  allowsWholeList(server: string, list: ListKind): boolean {
    if (list === 'resources' || list === 'resourceTemplates') return this.role.resources.includes('*')
    return this.role[list].includes('*') || this.role[list].includes(`${server}__*`)
  }

  mentions(server: string): boolean {
    return [...this.role.tools, ...this.role.prompts].some((pattern) => pattern === '*' || namesServer(pattern, server))
  }
}

/** Without patterns of its own, a role has all that its group serves. */
function inItsGroup(held: Role): Role {
  const { groups: _, ...role } = held
  const hasPatterns = role.tools.length + role.resources.length + role.prompts.length > 0
  return hasPatterns ? role : { ...role, ...everything }
}

export const noGrants = new Grants([])
export const allGrants = new Grants([{ ...everything, operations: ['*'] }])

/**
 * A guard may call the tools that it names, and use the key-value store. It has no operation that takes the name of a
 * tool or a workflow, so it reaches nothing that its definition does not show.
 */
export const guardGrants = new Grants([{ ...everything, resources: [], prompts: [], operations: ['read', 'kv.*'] }])
