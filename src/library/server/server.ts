import { randomUUID } from 'node:crypto'
import { realClock } from '../../std/clock.ts'
import { isObject } from '../../std/is-object.ts'
import { within } from '../../std/within.ts'
import type { JsonObject, ResourceBody } from '../content.ts'
import { ResourceError, UserError } from '../errors.ts'
import type { Session } from '../session.ts'
import { makeContext, type Extra } from './context.ts'
import { Definition, type Kind } from './definition.ts'
import { addRoute, appOf } from './http/routes.ts'
import { readResource } from './resources.ts'
import { connectSession, noCluster } from './standalone-session.ts'
import { startStandalone, type Standalone } from './standalone.ts'
import type { ResourceTemplate, Server, Tool } from './types.ts'

/** The methods of a server, for both `defineServer` and `FastMCP`. */
export function serverOver(definition: Definition): Server {
  const { name } = definition.options
  const sessions = new Set<Session>()
  let starting: Promise<Standalone> | undefined
  let running: Standalone | undefined
  let state: Server['serverState'] = 'stopped'
  const removeAll = (kind: Kind) => (keys: readonly string[]) => keys.forEach((key) => definition.remove(kind, key))
  const server: Server = {
    ...definition.events.listenable,
    name,
    get sessions() {
      return [...sessions]
    },
    get url() {
      return running?.url
    },
    get serverState() {
      return state
    },
    addTool: (tool: unknown) => definition.addTool(tool as Tool),
    addResource: (resource) => definition.addResource(resource),
    addResourceTemplate: (template) => definition.addTemplate(template as unknown as ResourceTemplate),
    addPrompt: (prompt) => definition.addPrompt(prompt),
    addTools: (tools: unknown) => (tools as Tool[]).forEach((tool) => definition.addTool(tool)),
    addResources: (resources) => resources.forEach((resource) => definition.addResource(resource)),
    addResourceTemplates: (templates) => templates.forEach((template) => definition.addTemplate(template)),
    addPrompts: (prompts) => prompts.forEach((prompt) => definition.addPrompt(prompt)),
    removeTool: (name) => definition.remove('tools', name),
    removeResource: (name) => definition.remove('resources', name),
    removeResourceTemplate: (name) => definition.remove('templates', name),
    removePrompt: (name) => definition.remove('prompts', name),
    removeTools: removeAll('tools'),
    removeResources: removeAll('resources'),
    removeResourceTemplates: removeAll('templates'),
    removePrompts: removeAll('prompts'),
    embedded: (uri, data) => embedded(definition, uri, data),
    sendResourceUpdated: (uri) => definition.resourceUpdated(uri),
    mount: async (name, other) => definition.composition.mount(name, definitionOf(name, other)),
    import: async (name, other) => definition.composition.mount(name, definitionOf(name, other).copy()),
    unmount: async (name) => definition.composition.unmount(name),
    addRoute: (method, path, handler, options) => addRoute(definition, { method, path, handler, ...options }),
    getApp: () => appOf(definition),
    async connect(transport, data) {
      const { session } = await connectSession(
        { definition, sessions, eras: ['legacy'] },
        { transport, sessionId: randomUUID(), data, fixedData: data, local: 'trusted' },
      )
      state = 'running'
      await within(session.waitForReady(), {
        clock: realClock,
        ms: initializeWaitMs,
        cancelled: new AbortController().signal,
      })
      return session
    },
    async start(options = {}) {
      if (starting !== undefined) throw new Error(`server "${name}" is already running; call stop() first`)
      starting = startStandalone(definition, sessions, options)
      running = await starting.catch((error: unknown) => {
        starting = undefined
        state = 'error'
        throw error
      })
      state = 'running'
    },
    async stop() {
      // `start` reports its own failure.
      const standalone = await starting?.catch(() => undefined)
      await standalone?.stop()
      starting = running = undefined
      state = 'stopped'
    },
  }
  return Object.defineProperty(server, Definition.key, { value: definition })
}

/** A test may connect its client only after `connect` has resolved. */
const initializeWaitMs = 250

function definitionOf(name: string, server: unknown): Definition {
  const definition = isObject(server) ? Definition.of(server) : undefined
  if (definition !== undefined) return definition
  throw new TypeError(
    `cannot mount "${name}": expected a name and a FastMCP or defineServer server; mount other servers on a node`,
  )
}

async function embedded(
  definition: Definition,
  uri: string,
  data?: JsonObject,
): Promise<ResourceBody & { uri: string }> {
  const extra: Extra = {
    requestId: randomUUID(),
    signal: new AbortController().signal,
    sendNotification: () => Promise.resolve(),
    sendRequest: () => Promise.reject(new UserError('an embedded resource has no client')),
  }
  const caller = { client: undefined, data, cluster: noCluster }
  const contents = await readResource(definition, uri, ({ dialect }) => makeContext(extra, caller, uri, dialect))
  if (contents?.[0] === undefined) throw new ResourceError(`Resource not found: ${uri}`, { uri })
  return contents[0] as ResourceBody & { uri: string }
}
