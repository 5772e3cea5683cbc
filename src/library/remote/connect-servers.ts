/** One client for an `mcpServers` object. Names, links and the choice of a server are those of a node's `/mcp` endpoint. */
import type { Outcome } from '../../mcp/calls/call.ts'
import { findTarget } from '../../mcp/gateway/shared/call-targets.ts'
import { withLinks, withQualifiedContents } from '../../mcp/gateway/shared/result-links.ts'
import { catalogDiff, emptyScope } from '../../mcp/routing/catalog.ts'
import type { ListKind } from '../../mcp/routing/listing.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { isObject } from '../../std/is-object.ts'
import { toJsonText, type JsonText } from '../../std/json-text.ts'
import type { JsonObject } from '../content.ts'
import { Emitter } from '../emitter.ts'
import { logOf } from '../server/logger.ts'
import { packageVersion } from '../version.ts'
import { DirectCalls, type Peer } from './direct-calls.ts'
import { serverOf } from './entries.ts'
import type { ConnectServersOptions, ServersCallOptions, ServersClient } from './types.ts'

export async function openServers(options: ConnectServersOptions): Promise<ServersClient> {
  if (!isObject(options) || !isObject(options.mcpServers))
    throw new TypeError('connectServers takes { mcpServers }, an object with one entry for each server')
  const { mcpServers, naming = 'always', failFast = true, env = process.env } = options
  if (!['always', 'conditional', 'never'].includes(naming))
    throw new TypeError('connectServers: naming must be "always", "conditional" or "never"')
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
  const peer = peerOf(options)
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
    const { catalog } = servers
    const endpoint = { catalog, lists: catalog.all }
    const params = toJsonText({ ...given, ...(onProgress && { _meta: { progressToken: 1 } }) })
    const target = findTarget({ method, params }, { ...endpoint, searchServersMax: Infinity, subscriptions: () => [] })
    if (target?.kind === 'answer') return JSON.parse(target.result) as never
    if (target?.kind !== 'call' && target?.kind !== 'search') throw rpcFailure('not-found', target?.error)
    const receiver: Peer = {
      ...peer,
      notify(message) {
        if (message.method !== 'notifications/progress') return
        const { progressToken: _token, ...progress } = message.params ?? {}
        Promise.resolve(progress as never)
          .then(onProgress)
          .catch((error: unknown) => log.error('listener-failed', { error }))
      },
    }
    let last: Outcome = { kind: 'cancelled' }
    // A resource that no server lists is asked of each in turn.
    for (const { server, params: own, result } of target.kind === 'search' ? target.calls : [target]) {
      last = await calls.call({ ...rest, server, method, params: own, peer, receiver })
      if (last.kind === 'error') continue
      if (last.kind !== 'result') break
      const text =
        result === 'linked'
          ? withQualifiedContents(server, last.result)
          : withLinks(server, last.result, () => endpoint)
      return JSON.parse(text) as never
    }
    if (last.kind === 'error')
      throw target.kind === 'search'
        ? rpcFailure('not-found', target.notFound)
        : rpcFailure('server-failed', last.error)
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

function peerOf({ sample, elicit, roots }: ConnectServersOptions): Peer {
  return {
    clientInfo: { name: 'quorate', version: packageVersion() },
    capabilities: { sampling: sample && {}, elicitation: elicit && {}, roots: roots && {} },
    async request({ method, params }) {
      if (method === 'sampling/createMessage' && sample) return sample(params as never)
      if (method === 'elicitation/create' && elicit) return elicit(params as never)
      if (method === 'roots/list' && roots) return { roots }
      throw new Error(`the client does not support ${method}`)
    },
    notify: () => undefined,
  }
}

function rpcFailure(code: OperatingError['code'], text: JsonText | undefined): OperatingError {
  const error = JSON.parse(text ?? '{}') as JsonObject
  return new OperatingError(code, String(error['message']), { details: { error } })
}
