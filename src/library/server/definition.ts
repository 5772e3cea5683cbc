import { UriTemplate } from '@modelcontextprotocol/sdk/shared/uriTemplate.js'
import type { Hono } from 'hono'
import type { Log } from '../../std/log/log.ts'
import { makeLog } from '../../std/log/pino-log.ts'
import type { JsonObject } from '../content.ts'
import { Emitter } from '../emitter.ts'
import type { ServerEvents } from '../session.ts'
import { Composition } from './composition.ts'
import type { Dialect } from './dialect.ts'
import { logTo } from './logger.ts'
import { checkServerOptions } from './options.ts'
import { closed, jsonSchemaOf } from './schemas.ts'
import type { Prompt, Resource, ResourceTemplate, ServerOptions, Tool } from './types.ts'

/** The tools, resources and prompts of one `defineServer` or `FastMCP`. Every connection to the server reads them live. */
export class Definition {
  /** The hidden property under which the public server object holds its definition. */
  static readonly key = Symbol('definition')

  static of(server: object): Definition | undefined {
    return (server as Record<symbol, Definition>)[Definition.key]
  }

  readonly options: ServerOptions
  readonly dialect: Dialect
  readonly events: Emitter<ServerEvents>
  readonly watchers = new Set<Watcher>()
  readonly composition: Composition = new Composition(this)
  /** Without a `logger`, it writes to stderr, because stdout may carry the protocol. */
  readonly log: Log
  /** The custom HTTP routes, once there are any. */
  app: Hono | undefined
  #hasConcealedTools: boolean | undefined
  readonly #own: Entries
  /** The servers that were mounted in the source of a copy. */
  readonly #copied: readonly Definition[]

  /** With `source`, it starts as a copy that does not follow later changes. */
  constructor(options: ServerOptions, dialect: Dialect, source?: Definition) {
    requireText(dialect.factory, options, 'name')
    this.options = options
    this.dialect = dialect
    this.log = source?.log ?? (options.logger ? logTo(options.logger) : makeLog({ level: 'warn' }))
    if (source === undefined) checkServerOptions(dialect.factory, options, this.log)
    this.events = source?.events ?? new Emitter((error) => this.log.error('listener-failed', { error }))
    this.app = source?.app
    this.#copied = source?.members ?? []
    this.#own = {
      tools: new Map(source?.tools),
      resources: new Map(source?.resources),
      templates: new Map(source?.templates),
      prompts: new Map(source?.prompts),
    }
  }

  get tools(): ReadonlyMap<string, Entry<Tool>> {
    return this.composition.merge('tools', this.#own.tools)
  }

  get resources(): ReadonlyMap<string, Entry<Resource>> {
    return this.composition.merge('resources', this.#own.resources)
  }

  get templates(): ReadonlyMap<string, Entry<ResourceTemplate>> {
    return this.composition.merge('templates', this.#own.templates)
  }

  get prompts(): ReadonlyMap<string, Entry<Prompt>> {
    return this.composition.merge('prompts', this.#own.prompts)
  }

  /** This server and those in it. All of them hear of its sessions. */
  get members(): Definition[] {
    return [this, ...this.#copied, ...this.composition.descendants.flatMap(({ members }) => members)]
  }

  /** Whether a node must filter this server's tools for each caller. */
  get hasConcealedTools(): boolean {
    return (this.#hasConcealedTools ??= [...this.tools.values()].some(
      ({ item, owner }) => item.canAccess !== undefined && owner.dialect.rejectsBadCalls,
    ))
  }

  get serverInfo(): { name: string; version: string } {
    const { name, version = '1.0.0', title, icons, websiteUrl } = this.options
    return { name, version, ...(title && { title }), ...(icons && { icons }), ...(websiteUrl && { websiteUrl }) }
  }

  copy(): Definition {
    return new Definition(this.options, this.dialect, this)
  }

  addTool(tool: Tool): void {
    const label = check('addTool', tool, 'execute')
    const { name, title, description, annotations, _meta, parameters, timeoutMs = 0 } = tool
    if (timeoutMs !== 0 && !(timeoutMs >= 1 && timeoutMs <= 86_400_000))
      throw new RangeError(`${label}: timeoutMs must be between 1 and 86400000`)
    if ('inputSchema' in tool) throw new TypeError(`${label}: pass the schema as "parameters", not "inputSchema"`)
    const open = parameters
      ? jsonSchemaOf(parameters, 'input', `${label}: parameters`)
      : { type: 'object', properties: {} }
    const inputSchema = this.dialect.closesInputSchemas ? closed(open) : open
    const outputSchema = tool.outputSchema && jsonSchemaOf(tool.outputSchema, 'output', `${label}: outputSchema`)
    this.#add('tools', name, tool, { name, title, description, inputSchema, outputSchema, annotations, _meta })
  }

  addResource(resource: Resource): void {
    requireText(check('addResource', resource, 'load'), resource, 'uri')
    const { uri, name, title, description, mimeType } = resource
    this.#add('resources', uri, resource, { uri, name, title, description, mimeType })
  }

  addTemplate(template: ResourceTemplate): void {
    const label = check('addResourceTemplate', template, 'load')
    const { name, title, description, mimeType } = template
    const uriTemplates = [template.uriTemplate].flat()
    if (uriTemplates.length === 0 || !uriTemplates.every(isTemplate))
      throw new TypeError(`${label}: uriTemplate must be a URI template such as "users://{id}", or a list of them`)
    for (const uriTemplate of uriTemplates)
      this.#add('templates', uriTemplate, template, { uriTemplate, name, title, description, mimeType })
  }

  addPrompt(prompt: Prompt): void {
    check('addPrompt', prompt, 'load')
    const { name, title, description } = prompt
    const listed = prompt.arguments?.map(({ name, description, required }) => ({ name, description, required }))
    this.#add('prompts', name, prompt, { name, title, description, arguments: listed })
  }

  remove(kind: Kind, nameOrKey: string): void {
    const own = this.#own[kind]
    for (const [key, { item }] of own) if (key === nameOrKey || item.name === nameOrKey) own.delete(key)
    this.changed(kind)
  }

  changed(kind: Kind): void {
    this.composition.invalidate()
    this.#hasConcealedTools = undefined
    for (const watcher of this.watchers) watcher.listChanged(kind === 'templates' ? 'resources' : kind)
  }

  async resourceUpdated(uri: string): Promise<void> {
    await Promise.all([...this.watchers].map((watcher) => watcher.resourceUpdated(uri)))
  }

  warnOfRoutes(mountedAs: string): void {
    if (this.app !== undefined)
      this.log.warn('routes-not-served', { warning: `only start() serves the HTTP routes of "${mountedAs}"` })
  }

  #add(kind: Kind, key: string, item: { readonly name: string }, listed: JsonObject): void {
    if (kind !== 'tools' && 'canAccess' in item)
      this.log.warn('unknown-option', { warning: `"canAccess" of "${item.name}" is ignored; only tools have it` })
    const own: Map<string, Entry<unknown>> = this.#own[kind]
    const defined = Object.entries(listed).filter(([, value]) => value !== undefined)
    own.set(key, { item, listed: Object.fromEntries(defined), owner: this })
    this.changed(kind)
  }
}

/** `listed` is the entry as clients see it. `owner` is the server that added it, whose dialect and hooks apply. */
export type Entry<Item> = { readonly item: Item; readonly listed: JsonObject; readonly owner: Definition }
type Items = { tools: Tool; resources: Resource; templates: ResourceTemplate; prompts: Prompt }
export type Kind = keyof Items
export type Entries = { [K in Kind]: Map<string, Entry<Items[K]>> }

export type Watcher = {
  listChanged(list: 'tools' | 'resources' | 'prompts'): void
  resourceUpdated(uri: string): Promise<void>
}

/** The emitters of the servers and of those in them, each once. */
export function emittersOf(definitions: readonly Definition[]): Set<Emitter<ServerEvents>> {
  return new Set(definitions.flatMap(({ members }) => members.map(({ events }) => events)))
}

/** Returns the label for further errors about the item. */
function check(method: string, item: JsonObject & { name: string }, callback: string): string {
  requireText(method, item, 'name')
  const label = `${method} "${item.name}"`
  if (typeof item[callback] !== 'function') throw new TypeError(`${label}: ${callback} must be a function`)
  return label
}

function requireText(label: string, item: JsonObject | undefined, key: string): void {
  if (typeof item?.[key] !== 'string' || item[key] === '')
    throw new TypeError(`${label}: ${key} must be a non-empty string`)
}

function isTemplate(text: string): boolean {
  try {
    return new UriTemplate(text).toString().length > 0
  } catch {
    return false
  }
}
