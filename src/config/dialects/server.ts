/**
 * Translates one server entry from the spellings of other MCP clients. Unrecognized keys are left for the schema to
 * reject.
 */
import { readShortListen } from '../../model/server/listen.ts'
import { isLoopbackRedirect } from '../../model/server/oauth-settings.ts'
import { isObject } from '../../std/is-object.ts'
import { parseDuration } from '../../std/text/duration.ts'
import { mapNode, walk } from '../document/tree.ts'
import { passThrough } from '../pass-through.ts'
import { namesUnder } from '../schema.ts'
import { clientOAuthKeys, clientServerKeys, isCommentKey, signInKeys } from './client-keys.ts'
import type { MapEditor } from './editor.ts'
import { normalizeServerPolicies } from './orchestration.ts'
import { translateToolFilters } from './restrictions.ts'
import { translateSandbox } from './sandbox.ts'

const aliases = {
  transport: 'type',
  transportType: 'type',
  serverUrl: 'url',
  httpUrl: 'url',
  baseUrl: 'url',
  environment: 'env',
  env_file: 'envFile',
  workingDirectory: 'cwd',
  http_headers: 'headers',
  startup_timeout_ms: 'startTimeoutMs',
}
const oauthAliases = { scope: 'scopes', client_id: 'clientId', client_secret: 'clientSecret' }
const types = new Map([
  ['local', 'stdio'],
  ['remote', 'http'],
  ['streamable_http', 'streamable-http'],
])
/** Cline and Roo count `timeout` in seconds, up to this limit. Other clients count milliseconds. */
const timeoutSecondsMax = 3600
/** A well-known launcher followed by words that need no shell to interpret them. */
const simpleCommandLine =
  /^(?:npx|npm|pnpm|yarn|bunx?|deno|node|uvx?|pipx|python[\d.]*|docker|podman|java|dotnet)(?: +[\w@+=:,./-]+)+$/

/** `root`: the file that holds the entry, if any. */
export function normalizeServer(server: MapEditor, root?: MapEditor): void {
  flatten(server, 'transport')
  server.child('command')?.rename('path', 'command')
  flatten(server, 'command')
  for (const [name, to] of Object.entries(aliases)) server.rename(name, to)
  const type = server.value('type')
  if (typeof type === 'string') server.set('type', types.get(type) ?? type)
  for (const name of ['enabled', 'isActive']) translateEnabled(server, name)
  splitCommand(server)
  translateTimeouts(server)
  translateVariableNames(server)
  translateToolFilters(server)
  translateOAuth(server)
  normalizeServerPolicies(server)
  translateSandbox(server, root?.child('sandbox') ?? root?.child('mcp')?.child('sandbox'))
  expandListen(server)
  if (server.value('listen') && server.has('command') && (server.value('sandbox') ?? null) === null)
    server.set('sandbox', true)
  for (const name of ['args', 'env', 'headers']) stringifyScalars(server, name)

  const known = namesUnder(['mcpServers', '*'])
  const foreign = server.names().filter((name) => !known.includes(name))
  server.ignore(
    foreign.filter((name) => signInKeys.includes(name)),
    "Quorate cannot use a client's sign-in; use server login, or pass a token in headers",
  )
  server.ignore(
    foreign.filter((name) => clientServerKeys.includes(name) || isCommentKey(name)),
    'not used by Quorate',
  )
}

function flatten(server: MapEditor, name: string): void {
  const nested = server.child(name)
  if (nested === undefined) return
  server.remove(name)
  for (const key of nested.names()) nested.move(key, server)
}

function expandListen(server: MapEditor): void {
  const short = readShortListen(server.value('listen'))
  const line = server.get('listen')?.line
  if (short === null || line === undefined) return
  server.node.entries.set('listen', mapNode(line))
  for (const [name, value] of Object.entries(short)) server.child('listen')?.set(name, value)
}

function translateEnabled(server: MapEditor, name: string): void {
  if (!server.has(name)) return
  const value = server.value(name)
  if (typeof value !== 'boolean') return server.reject(name, 'expected true or false')
  server.set(name, !value)
  server.rename(name, 'disabled')
}

function translateOAuth(server: MapEditor): void {
  if (typeof server.value('oauth') === 'boolean') server.remove('oauth')
  const oauth = server.child('oauth')
  if (oauth === undefined) return
  for (const [name, to] of Object.entries(oauthAliases)) oauth.rename(name, to)
  for (const name of ['clientId', 'clientSecret']) {
    const node = oauth.get(name)
    if (node?.kind === 'scalar' && ['number', 'bigint'].includes(typeof node.value))
      node.value = node.text ?? String(node.value)
  }
  const scopes = oauth.value('scopes')
  if (typeof scopes === 'string') oauth.set('scopes', scopes.split(' ').filter(Boolean))
  // Claude Code registers this URI for its callback port.
  const port = oauth.value('callbackPort')
  if (typeof port === 'number' && !oauth.has('redirectUri')) {
    oauth.set('redirectUri', `http://localhost:${port}/callback`)
    oauth.remove('callbackPort')
  }
  const redirectUri = oauth.value('redirectUri')
  if (typeof redirectUri === 'string' && !redirectUri.includes('${') && !isLoopbackRedirect(redirectUri))
    oauth.ignore(['redirectUri'], 'Quorate can only receive a redirect at an http URL on loopback')
  oauth.ignore(clientOAuthKeys, 'not used by Quorate')
}

function splitCommand(server: MapEditor): void {
  const line = server.value('command')
  if (typeof line === 'string' && simpleCommandLine.test(line)) {
    server.warn('command', 'split at spaces; arguments belong in args')
    server.set('command', line.split(/ +/))
  }
  const command = server.get('command')
  if (command?.kind !== 'list') return
  server.setDefault('args', [])
  const args = server.get('args')
  const [executable, ...rest] = command.items
  if (executable === undefined || args?.kind !== 'list') return
  server.node.entries.set('command', executable)
  args.items = [...rest, ...args.items]
}

/** Many clients also take a number in quotes. */
export function unquoteNumber(server: MapEditor, name: string): void {
  const value = server.value(name)
  if (typeof value === 'string' && /^\d+(?:\.\d+)?$/.test(value)) server.set(name, Number(value))
}

function translateTimeouts(server: MapEditor): void {
  for (const name of ['timeout', 'tool_timeout_sec', 'startup_timeout_sec']) unquoteNumber(server, name)
  const timeout = server.value('timeout')
  if (typeof timeout === 'number') {
    const isSeconds = timeout <= timeoutSecondsMax
    server.warn('timeout', `read as ${timeout} ${isSeconds ? 'seconds' : 'milliseconds'}; use timeoutMs to be explicit`)
    if (isSeconds) fromSeconds(server, 'timeout', 'timeoutMs')
  } else if (typeof timeout === 'string') {
    const ms = parseDuration(timeout)
    if (ms === null) server.reject('timeout', 'the unit is unclear; use timeoutMs')
    else server.set('timeout', ms)
  }
  server.rename('timeout', 'timeoutMs')
  fromSeconds(server, 'tool_timeout_sec', 'timeoutMs')
  fromSeconds(server, 'startup_timeout_sec', 'startTimeoutMs')
}

function fromSeconds(server: MapEditor, name: string, to: string): void {
  if (!server.has(name)) return
  const seconds = server.value(name)
  if (typeof seconds !== 'number') return server.reject(name, 'expected a number of seconds')
  server.set(name, Math.round(seconds * 1000))
  server.rename(name, to)
}

/** Codex names environment variables in dedicated keys. */
function translateVariableNames(server: MapEditor): void {
  const toHeader = (from: MapEditor, name: string, header: string, prefix: string): void => {
    const variable = from.value(name)
    if (typeof variable !== 'string') return from.reject(name, 'expected the name of an environment variable')
    from.set(name, `${prefix}\${${variable}}`)
    from.move(name, server.section('headers'), header)
  }
  if (server.has('bearer_token_env_var')) toHeader(server, 'bearer_token_env_var', 'Authorization', 'Bearer ')
  const headers = server.child('env_http_headers')
  if (headers !== undefined) {
    for (const name of headers.names()) toHeader(headers, name, name, '')
    server.remove('env_http_headers')
  }
  const passed = server.value('env_vars')
  if (Array.isArray(passed))
    server.set(
      'env_vars',
      passed.map((each: unknown) => (isObject(each) ? each['name'] : each)),
    )
  for (const name of server.strings('env_vars') ?? []) server.section('env')?.setDefault(name, passThrough(name))
  server.remove('env_vars')
}

/** Keeps the spelling of the file, so that `1.10` and `007` reach the server unchanged. */
function stringifyScalars(server: MapEditor, name: string): void {
  const collection = server.get(name)
  if (collection === undefined || collection.kind === 'scalar') return
  walk(collection, (node) => {
    if (node.kind === 'scalar' && ['number', 'bigint', 'boolean'].includes(typeof node.value))
      node.value = node.text ?? String(node.value)
  })
}
