/** One client for an `mcpServers` object. */
import { catalogDiff, emptyScope } from '../../mcp/routing/catalog.ts'
import type { ListKind } from '../../mcp/routing/listing.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isRootsMode } from '../../model/server/roots.ts'
import { isObject } from '../../std/is-object.ts'
import { toJsonText, type JsonText } from '../../std/json/json-text.ts'
import type { JsonObject } from '../content.ts'
import { Emitter } from '../emitter.ts'
import { checkRoots, serverRoots } from '../node/roots.ts'
import { logOf } from '../server/logger.ts'
import { packageVersion } from '../version.ts'
import { callCombined } from './combined-call.ts'
import { DirectCalls, type Peer } from './direct-calls.ts'
import { namingOf, serverOf } from './entries.ts'
import type { ConnectServersOptions, ServersCallOptions, ServersClient } from './types.ts'

export async function openServers(options: ConnectServersOptions): Promise<ServersClient> {
  if (!isObject(options) || !isObject(options.mcpServers))
    throw new TypeError('connectServers takes { mcpServers }, an object with one entry for each server')
  const { mcpServers, failFast = true, env = process.env } = options
  const naming = namingOf('connectServers', options)
  checkRoots(options.roots)
  const log = logOf(options.logger)
  const configured = Object.entries(mcpServers).flatMap(([name, entry]) => serverOf(name, entry, env, log) ?? [])
  const events = new Emitter<{ listChanged: { list: 'tools' | 'resources' | 'prompts' } }>((error) =>
    log.error('listener-failed', { error }),
  )
  let announced = emptyScope
  let isClosed = false
  const onChange = (): void => {
    const diff = catalogDiff(announced, servers.catalog.all)
    announced = servers.catalog.all
    for (const list of ['tools', 'resources', 'prompts'] as const)
      if (diff[list]) void events.emit('listChanged', { list })
  }
  const calls: DirectCalls = new DirectCalls({ log, naming, onChange })
  const { servers } = calls
  const peers = new Map(configured.map(({ name }) => [name, peerOf(name, options)]))
  try {
    const starts = configured.map((each) => servers.start(each))
    await (failFast ? Promise.all(starts) : Promise.allSettled(starts))
  } catch (error) {
    await servers.stop()
    throw error
  }

  const request = async (
    method: string,
    given: JsonObject,
    { onProgress, ...rest }: ServersCallOptions = {},
  ): Promise<never> => {
    if (isClosed) throw new OperatingError('stopped', 'the client is closed')
    const params = toJsonText({ ...given, ...(onProgress && { _meta: { progressToken: 1 } }) })
    const notify: Peer['notify'] = (message) => {
      if (message.method !== 'notifications/progress') return
      const { progressToken: _token, ...progress } = message.params ?? {}
      Promise.resolve(progress as never)
        .then(onProgress)
        .catch((error: unknown) => log.error('listener-failed', { error }))
    }
    const last = await callCombined(servers.catalog, { method, params }, ({ server, params: own }) => {
      const peer = peers.get(server) as Peer
      return calls.call({ ...rest, server, method, params: own, peer, receiver: { ...peer, notify } })
    })
    if (last.kind === 'result') return JSON.parse(last.result) as never
    if (last.kind === 'error') throw rpcFailure(last.isNotFound ? 'not-found' : 'server-failed', last.error)
    if (!('error' in last)) throw new OperatingError('cancelled', `${method} was cancelled`)
    const { code, message, retry, details } = last.error
    throw new OperatingError(code, message, {
      retry: last.kind === 'unknown' ? 'outcome-unknown' : retry,
      ...(details && { details }),
    })
  }
  const list = (kind: ListKind) => async (): Promise<never[]> =>
    servers.catalog.all[kind].entries.map(
      ({ text, server }) => ({ ...(JSON.parse(text) as JsonObject), server }) as never,
    )
  return {
    ...events.listenable,
    get servers() {
      return servers.records.map(({ server: name, status, reason }) => ({ name, status, reason }))
    },
    listTools: list('tools'),
    listResources: list('resources'),
    listResourceTemplates: list('resourceTemplates'),
    listPrompts: list('prompts'),
    async callTool(name, args = {}, given) {
      if (typeof name !== 'string')
        throw new TypeError("callTool takes a name and arguments, as in callTool('git__git_log', {})")
      return request('tools/call', { name, arguments: args }, given)
    },
    readResource: (uri, given) => request('resources/read', { uri }, given),
    getPrompt: (name, args = {}, given) => request('prompts/get', { name, arguments: args }, given),
    close() {
      isClosed = true
      return servers.stop()
    },
  }
}

function peerOf(server: string, { sample, elicit, roots: option = 'none' }: ConnectServersOptions): Peer {
  const given = serverRoots(option, server, new Set())
  // The program is the client here, so `client` without a list offers no roots either.
  const roots = isRootsMode(given) ? undefined : given
  return {
    clientInfo: { name: 'quorate', version: packageVersion() },
    capabilities: { sampling: sample && {}, elicitation: elicit && {}, roots: roots && {} },
    async request({ method, params }) {
      if (method === 'sampling/createMessage' && sample) return sample(params as never)
      if (method === 'elicitation/create' && elicit) return elicit(params as never)
      if (method === 'roots/list' && roots) return { roots: await roots.list(undefined) }
      throw new Error(`the client does not support ${method}`)
    },
    notify: () => undefined,
  }
}

function rpcFailure(code: OperatingError['code'], text: JsonText): OperatingError {
  const error = JSON.parse(text) as JsonObject
  return new OperatingError(code, String(error['message']), { details: { error } })
}
