import { parseServerEntry } from '../../config/server-entry.ts'
import type { Environment } from '../../config/variables.ts'
import type { LinkSource } from '../../mcp/upstream/connection/link.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import type { ServerName } from '../../model/ids.ts'
import type { Offer } from '../../model/server/offer.ts'
import { sharingOf } from '../../model/server/sharing.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { NodeParts } from '../../node/parts.ts'
import { isObject } from '../../std/is-object.ts'
import { Definition, definitionOf } from '../server/definition.ts'
import { sdkServerFor, type Host } from '../server/sdk-server.ts'
import { nodeClosed } from './local-backend.ts'
import { awaitStart, commitMs, waitUntil } from './readiness.ts'
import { checkRoots } from './roots.ts'
import { sdkLinks } from './sdk-bridge.ts'
import type { MountOptions, Roots, SdkServer } from './types.ts'

/**
 * The servers that the program has added to its node. `mount` follows a server's later changes, and `import` (`isCopy`)
 * serves only what it offers now. A server that was made with `defineServer` or `FastMCP` has a `Definition`. A block
 * is an object of the form `{ mcpServers }`.
 */
export class Mounts {
  readonly #parts: NodeParts
  readonly #options: MountsOptions
  readonly #mounted = new Map<string, Mount>()

  constructor(parts: NodeParts, options: MountsOptions) {
    this.#parts = parts
    this.#options = options
  }

  /** The mounted servers that this program has defined, by name. */
  *defined(): Generator<readonly [ServerName, Definition]> {
    for (const { server, definition } of this.#mounted.values()) if (definition) yield [server.name, definition]
  }

  rootsOf(server: string): Roots | undefined {
    return this.#mounted.get(server)?.roots
  }

  /** Mounts everything in the request, or nothing. */
  add(request: MountRequest): Promise<void> {
    const definition = isObject(request.target) ? Definition.of(request.target) : undefined
    return definition ? definition.whileHeld(() => this.#add(request)) : this.#add(request)
  }

  /** Checks a server that one session is about to mount. */
  prepareForSession(name: string, target: unknown): readonly [Mount, Definition] {
    const definition = definitionOf(name, target)
    return [this.#prepare(name, target, { name, target, isCopy: false, isOfSession: true }) as Mount, definition]
  }

  /** Ends the proxies that only this node uses. */
  async release(): Promise<void> {
    await Promise.all(Array.from(this.#mounted.values(), async (mount) => mount.definition?.release(mount)))
  }

  async #add(request: MountRequest): Promise<void> {
    if (this.#options.closed.aborted) throw nodeClosed()
    const mounts = targetsOf(request).flatMap(([name, target]) => this.#prepare(name, target, request) ?? [])
    for (const mount of mounts) this.#mounted.set(mount.server.name, mount)
    try {
      await Promise.all(mounts.map((mount) => this.#start(mount, request.isCopy)))
    } catch (error) {
      await Promise.allSettled(mounts.map((mount) => this.#stop(mount)))
      throw error
    }
  }

  async remove(name: string): Promise<void> {
    const mounts = [...this.#mounted.values()].filter(({ server, prefix }) => server.name === name || prefix === name)
    if (mounts.length === 0) throw new OperatingError('not-found', `nothing is mounted as "${name}" on this node`)
    await Promise.all(mounts.map((mount) => this.#stop(mount)))
  }

  /** Validates one server and builds its configuration, without starting it. Undefined if its entry is disabled. */
  #prepare(name: string, target: unknown, request: MountRequest): Mount | undefined {
    const { env, hostFor } = this.#options
    const { registry } = this.#parts.servers
    const { roots, ...settings } = request.options ?? {}
    checkRoots(roots)
    const original = isObject(target) ? Definition.of(target) : undefined
    const definition = original && request.isCopy ? original.copy() : original
    const host = definition && hostFor(name, definition, request.isOfSession !== true)
    const links = definition && host ? sdkLinks(() => sdkServerFor(definition, host)) : linksOf(target)
    // Per-session connections to one instance would receive each other's messages.
    const defaults = isSdkServer(target) && { isolation: 'shared' }
    // The schema wants a transport; the registry replaces it for an in-process server.
    const entry = { ...(links ? { command: 'in-process' } : entryOf(name, target)), ...defaults, ...settings }
    const { orchestration } = registry.config
    const { server, config, warnings } = parseServerEntry(name, entry, {
      env,
      allowEnv: Object.keys(env),
      mayNameFiles: true,
      orchestration,
    })
    if (registry.own(server.name) !== undefined || registry.entries.get(server.name)?.source === 'api')
      throw new OperatingError('conflict', `server "${name}" already exists; unmount it or choose another name`)
    if (!sharingOf(server).hasOneConnection && isSdkServer(target))
      throw new OperatingError(
        'bad-request',
        `server "${name}": isolation "${server.isolation}" needs a function that creates the server`,
      )
    definition?.warnOfRoutes(name)
    for (const warning of warnings) this.#parts.log.warn('config-warning', { server: name, warning })
    return config.disabled ? undefined : { server, links, definition, roots, prefix: request.name }
  }

  async #start(mount: Mount, isCopy: boolean): Promise<void> {
    await mount.definition?.hold(mount)
    const offer = await this.#run(mount, mount.server)
    // Only a definition can be copied. Any other server is limited to the names that it offers now.
    if (isCopy && mount.definition === undefined && offer !== null)
      await this.#run(mount, limitedTo(mount.server, offer))
  }

  async #run(mount: Mount, server: ConfiguredServer): Promise<Offer | null> {
    const { servers } = this.#parts
    const { name, startTimeoutMs } = server
    if (this.#mounted.get(name) === mount) servers.mount(server, mount.links)
    else throw new OperatingError('cancelled', `"${name}" was unmounted while it started`)
    const timeoutMs = startTimeoutMs + commitMs
    if (!(await awaitStart(this.#parts, name, this.#options.closed, timeoutMs)))
      throw new OperatingError(
        'timeout',
        `cannot mount "${name}": no replica became ready within ${timeoutMs} ms; check the quorum and the placement`,
      )
    if (this.#mounted.get(name) !== mount)
      throw new OperatingError('cancelled', `"${name}" was unmounted while it started`)
    const local = servers.upstreams.statuses().get(name)
    if (local?.status === 'failed') throw new OperatingError('server-failed', `cannot mount "${name}": ${local.reason}`)
    return local?.offer ? servers.upstreams.allowed(name, local.offer) : null
  }

  async #stop(mount: Mount): Promise<void> {
    const { servers, node } = this.#parts
    const name: ServerName = mount.server.name
    if (this.#mounted.get(name) !== mount) return
    this.#mounted.delete(name)
    await servers.unmount(name)
    await mount.definition?.release(mount)
    // Without a quorum the replica has stopped all the same, and is withdrawn later.
    await waitUntil(() => servers.replicas().get(name)?.has(node) !== true, this.#options.closed, commitMs)
  }
}

export type MountsOptions = {
  readonly env: Environment
  readonly closed: AbortSignal
  readonly hostFor: (name: string, definition: Definition, isShared: boolean) => Host
}

export type MountRequest = {
  /** Null for a block whose servers keep their own names. */
  readonly name: string | null
  readonly target: unknown
  readonly options?: MountOptions | undefined
  readonly isCopy: boolean
  readonly isOfSession?: true
}

export type Mount = {
  readonly server: ConfiguredServer
  readonly prefix: string | null
  readonly links: LinkSource | undefined
  readonly definition: Definition | undefined
  readonly roots: Roots | undefined
}

function targetsOf({ name, target }: MountRequest): [string, unknown][] {
  const block = isObject(target) ? target['mcpServers'] : undefined
  if (isObject(block))
    return Object.entries(block).map(([key, entry]) => [name === null ? key : `${name}-${key}`, entry])
  if (typeof name === 'string') return [[name, target]]
  throw new TypeError('expected a name and a server, or { mcpServers }')
}

function isSdkServer(target: unknown): target is SdkServer {
  return isObject(target) && typeof target['connect'] === 'function'
}

function linksOf(target: unknown): LinkSource | undefined {
  if (typeof target === 'function') return sdkLinks(target as () => SdkServer)
  return isSdkServer(target) ? sdkLinks(() => target) : undefined
}

function entryOf(name: string, target: unknown): object {
  if (typeof target === 'string' || target instanceof URL) return { url: String(target) }
  if (isObject(target)) return target
  throw new TypeError(
    `cannot mount "${name}": expected a FastMCP or defineServer server, an SDK server, a URL or an mcpServers entry`,
  )
}

function limitedTo(server: ConfiguredServer, offer: Offer): ConfiguredServer {
  const names = (list: keyof Offer, key: string): string[] =>
    (JSON.parse(offer[list]) as (Record<string, string> | null)[]).flatMap((entry) => entry?.[key] ?? [])
  const templates = names('resourceTemplates', 'uriTemplate').map((template) => template.replaceAll(/\{[^}]*\}/g, '*'))
  const allow = {
    tools: names('tools', 'name'),
    prompts: names('prompts', 'name'),
    resources: [...names('resources', 'uri'), ...templates],
  }
  // An empty allow list would allow everything.
  const deny = (kind: keyof typeof allow): readonly string[] => (allow[kind].length === 0 ? ['*'] : server.deny[kind])
  return { ...server, allow, deny: { tools: deny('tools'), prompts: deny('prompts'), resources: deny('resources') } }
}
