import { randomUUID } from 'node:crypto'
import { realClock } from '../../std/clock.ts'
import { within } from '../../std/within.ts'
import type { JsonObject, ResourceBody } from '../content.ts'
import { ResourceError, UserError } from '../errors.ts'
import type { Session } from '../session.ts'
import { isRemote } from './calls.ts'
import { makeContext, type Extra } from './context.ts'
import { Definition, definitionOf, type Kind } from './definition.ts'
import type { Embedded } from './http/embedded.ts'
import { addRoute, appOf } from './http/routes.ts'
import { findResource, ownNameOf } from './resources.ts'
import { connectSession, noCluster } from './standalone-session.ts'
import { erasOf, startStandalone, type Standalone } from './standalone.ts'
import type { ResourceTemplate, Server, Tool } from './types.ts'

/** The methods of a server, for both `defineServer` and `FastMCP`. */
export function serverOver(definition: Definition): Server {
  const { name } = definition.options
  const sessions = new Set<Session>()
  let starting: Promise<Standalone> | undefined
  let running: Standalone | undefined
  let state: Server['serverState'] = 'stopped'
  let embedding: Promise<Embedded> | undefined
  const embed = (): Promise<Embedded> =>
    (embedding ??= import('./http/embedded.ts').then(
      ({ Embedded }) =>
        new Embedded({ definition, sessions, eras: erasOf(definition, definition.options.http?.stateless) }),
    ))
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
    use(middleware) {
      if (typeof middleware !== 'function')
        throw new TypeError('use takes a function, as in use((call, next) => next())')
      definition.middleware.push(middleware)
    },
    handler: (request, response) =>
      void embed().then(
        (embedded) => embedded.serve(request, response),
        () => response.destroy(),
      ),
    fetch: async (request) => (await embed()).answer(request),
    mount: async (name, other) => definition.composition.mount(name, definitionOf(name, other)),
    async import(name, other) {
      const source = definitionOf(name, other)
      await source.whileHeld(() => definition.composition.mount(name, source.copy()))
    },
    unmount: (name) => definition.composition.unmount(name),
    addRoute: (method, path, handler, options) => addRoute(definition, { method, path, handler, ...options }),
    getApp: () => appOf(definition),
    async connect(transport, data) {
      if (definition.hasProxies) await definition.hold(sessions)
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
      starting = definition.hold(sessions).then(() => startStandalone(definition, sessions, options))
      running = await starting.catch(async (error: unknown) => {
        await definition.release(sessions)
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
      await (await embedding)?.close()
      await definition.release(sessions)
      starting = running = embedding = undefined
      state = 'stopped'
    },
  }
  return Object.defineProperty(server, Definition.key, { value: definition })
}

/** A test may connect its client only after `connect` has resolved. */
const initializeWaitMs = 250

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
  const found = findResource(definition, uri)
  let contents: JsonObject[] | undefined
  if (found !== undefined) {
    const { entry, load } = found
    const own = ownNameOf(entry, uri)
    const remote = isRemote(entry) ? entry.owner.remote : undefined
    contents = remote
      ? ((await remote.forward('resources/read', { uri: own }, { extra, caller }))['contents'] as JsonObject[])
      : await load(own, makeContext(extra, caller, uri, entry))
    if (contents[0]?.['uri'] === own) contents = [{ ...contents[0], uri }]
  }
  if (contents?.[0] === undefined) throw new ResourceError(`Resource not found: ${uri}`, { uri })
  return contents[0] as ResourceBody & { uri: string }
}
