/** Answers what `workflow apply`, `workflow plan` and `run report` need to know about tools and their servers. */
import { connectTool, placeholdersIn } from '../../../mcp/routing/personal-servers.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { hiddenOwner, splitName } from '../../../mcp/routing/name-lookup.ts'
import { publicName } from '../../../mcp/routing/public-name.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { isSleeping, reasonForCallers, type Replica } from '../../../model/server/replica.ts'
import type { Amounts } from '../../../model/server/routing-policy.ts'
import type { Operation } from '../../../operations/operation.ts'
import type { Surroundings } from '../warnings/warnings.ts'

export type Inspector = {
  /** The tools that the caller can see. */
  toolsFor(caller: RequestContext): Pick<Surroundings, 'tool' | 'toolNames' | 'mayHideTools'>
  mayInvoke(caller: RequestContext, operation: Pick<Operation, 'name' | 'permission'>): boolean
  /** Whether the tool is listed, and the caller's roles allow it. */
  mayCall(caller: RequestContext, tool: string): boolean
  /** The tool that the caller must call first, if `tool` belongs to a personal server that it has not connected. */
  connectToolFor(caller: RequestContext, tool: string): string | undefined
  /** Whether the tool may be of a personal server that the caller has connected to, and whose list this node lacks. */
  isUnlisted(caller: RequestContext, tool: string): boolean
  /** The tool's server, if an incomplete entry keeps the caller from it. */
  hiddenOwnerOf(caller: RequestContext, tool: string): ServerName | undefined
  /** Why a run that the caller starts now could not call the tool. */
  obstaclesOf(tool: string, caller: RequestContext): string[]
  /** The resources that the tool's server declares for a call. */
  resourcesOf(tool: string): Amounts
  /** Whether the tool's server has `isolation: session`. */
  hasSessions(tool: string): boolean
  isWorkflow(tool: string): boolean
  hasModel(): boolean
  /** The names of the cluster's roles. Null while authentication is off. */
  roles(): ReadonlySet<string> | null
}

export type InspectorParts = Pick<Inspector, 'mayInvoke' | 'hasModel' | 'roles'> & {
  readonly hasSessions: (server: ServerName) => boolean
  readonly isWorkflowServer: (server: ServerName) => boolean
  readonly catalog: () => Catalog
  readonly visibleCatalog: (caller: RequestContext) => Catalog
  readonly mayCall: (caller: RequestContext, server: ServerName, tool: string) => boolean
  /** Whether the caller may learn why a server is down. */
  readonly mayRead: (caller: RequestContext) => boolean
  readonly servers: () => ReadonlyMap<string, { readonly disabled: boolean }>
  readonly replicasOf: (server: ServerName) => readonly Replica[]
  readonly isUnlisted: (server: ServerName, caller: RequestContext) => boolean
  readonly needsLogin: (server: ServerName) => boolean
  readonly resourcesOf: (server: ServerName, tool: string) => Amounts
}

export function makeInspector(parts: InspectorParts): Inspector {
  const find = (tool: string): { server: ServerName; own: string } | undefined => parts.catalog().all.tools.find(tool)

  /** A server that has never started lists no tools, so it is found by the name's prefix. */
  function ownerOf(tool: string): { server: ServerName; own: string } | undefined {
    return (
      find(tool) ??
      splitName(tool).find(({ server, own }) => parts.servers().has(server) && publicName(server, own) === tool)
    )
  }

  function outageOf(server: ServerName): string | null {
    if (parts.servers().get(server)?.disabled) return 'it is disabled'
    if (parts.needsLogin(server)) return `it needs a login; run "quorate server login ${server}"`
    const replicas = parts.replicasOf(server)
    if (replicas.some((each) => isSleeping(each) || (each.status === 'ready' && each.reason === ''))) return null
    if (replicas.length === 0)
      return parts.servers().has(server) ? `no node runs it; see "quorate server show ${server}"` : null
    return reasonForCallers(replicas.find(({ reason }) => reason !== '')?.reason ?? 'it is starting')
  }

  return {
    mayInvoke: parts.mayInvoke,
    hasModel: parts.hasModel,
    roles: parts.roles,
    hasSessions(tool) {
      const owner = ownerOf(tool)
      return owner !== undefined && parts.hasSessions(owner.server)
    },
    isWorkflow(tool) {
      const owner = find(tool)
      return owner !== undefined && parts.isWorkflowServer(owner.server)
    },
    mayCall(caller, tool) {
      const entry = parts.visibleCatalog(caller).all.tools.find(tool)
      return entry !== undefined && parts.mayCall(caller, entry.server, entry.own)
    },
    hiddenOwnerOf: (caller, name) => hiddenOwner(parts.visibleCatalog(caller), { list: 'tools', name }),
    connectToolFor(caller, tool) {
      const catalog = parts.visibleCatalog(caller)
      return placeholdersIn(catalog)
        .filter((server) => tool.startsWith(`${server}__`))
        .map((server) => publicName(server, connectTool))
        .find((name) => catalog.all.tools.find(name) !== undefined)
    },
    isUnlisted: (caller, tool) =>
      placeholdersIn(parts.visibleCatalog(caller)).some(
        (server) => tool.startsWith(`${server}__`) && parts.isUnlisted(server, caller),
      ),
    toolsFor(caller) {
      const { tools } = parts.visibleCatalog(caller).all
      const parsed = new Map<string, object>()
      return {
        mayHideTools: !parts.mayRead(caller),
        toolNames: () => new Set(tools.entries.map(({ name }) => name)),
        tool(name) {
          const entry = tools.find(name)
          if (entry !== undefined && !parsed.has(name)) parsed.set(name, definitionOf(entry.text))
          return parsed.get(name)
        },
      }
    },
    obstaclesOf(tool, caller) {
      const owner = ownerOf(tool)
      if (owner === undefined) return []
      const mayRead = parts.mayRead(caller)
      const isAllowed = parts.mayCall(caller, owner.server, owner.own)
      // A caller that can neither use nor inspect a server must not learn that it exists.
      if (!isAllowed && !mayRead) return []
      const outage = outageOf(owner.server)
      return [
        ...(isAllowed ? [] : [`${caller.principal?.id} may not call the tool "${tool}"`]),
        ...(outage === null ? [] : [`server ${owner.server} is not available${mayRead ? `: ${outage}` : ''}`]),
      ]
    },
    resourcesOf(tool) {
      const entry = find(tool)
      return entry === undefined ? {} : parts.resourcesOf(entry.server, entry.own)
    },
  }
}

/** A larger definition is not checked. */
const definitionLengthMax = 256 * 1024

function definitionOf(text: string): object {
  return text.length > definitionLengthMax ? {} : (JSON.parse(text) as object)
}
