/**
 * Rewrites the configuration files of other MCP clients and orchestrators into Quorate's shape, before the strict
 * schema.
 */
import { distance } from 'fastest-levenshtein'
import { isServerName } from '../../model/ids.ts'
import { isObject } from '../../std/is-object.ts'
import { formatOf } from '../document/parse.ts'
import { namesUnder } from '../schema.ts'
import { clientSettingKeys, isCommentKey } from './client-keys.ts'
import { collectContinueServers } from './continue.ts'
import type { MapEditor } from './editor.ts'
import { collectGooseServers } from './goose.ts'
import { normalizeOrchestration } from './orchestration.ts'
import { translateClientRestrictions } from './restrictions.ts'
import { ignoreSharedAllowRules } from './sandbox.ts'
import { normalizeServer, unquoteNumber } from './server.ts'

/** The keys under a client's `mcp` that apply to all its servers. */
export const sharedMcpKeys = ['allowed', 'excluded', 'inputs', 'sandbox']

export function normalizeConfig(root: MapEditor, file = ''): void {
  const format = formatOf(file)
  wrapBareServers(root)
  const hasSnakeCase = root.has('mcp_servers')
  const isOpencode = collectOpencodeServers(root)
  const isAgentFile = [collectContinueServers(root), collectGooseServers(root)].includes(true)
  const isSettingsFile =
    isOpencode ||
    (isAgentFile && !root.has('cluster') && !root.has('node')) ||
    /(?:^|[/\\])settings(?:\.local)?\.json$/.test(file) ||
    root.has('context_servers') ||
    root.has('numStartups') ||
    root.child('mcp')?.has('servers') === true ||
    (hasSnakeCase && format === 'toml')

  normalizeOrchestration(root)
  if (hasSnakeCase && format !== 'toml' && root.child('orchestration')?.has('priorityOrder') !== true) {
    root.warn(
      'mcp_servers',
      'this format implies orchestration.priorityOrder: lowest-first, so the lower priority wins',
    )
    root.section('orchestration')?.set('priorityOrder', 'lowest-first')
  }
  collectServers(root)
  const servers = root.child('mcpServers')
  if (servers !== undefined) {
    const usesSharedSandbox = servers.names().some((name) => servers.child(name)?.value('sandboxEnabled') === true)
    applyInputDefaults(root, servers)
    normalizeServers(root, servers)
    if (usesSharedSandbox) {
      ignoreSharedAllowRules(root.child('sandbox') ?? root.child('mcp')?.child('sandbox'))
      root.remove('sandbox')
    }
  }
  for (const name of sharedMcpKeys) root.child('mcp')?.remove(name)
  if (Array.isArray(root.value('inputs'))) root.remove('inputs')
  root.ignore(
    root.names().filter((name) => isClientSetting(root, name, isSettingsFile)),
    'not used by Quorate',
  )
}

/** The closest name that uses only the allowed characters. It may still be empty or reserved. */
export function legalServerName(name: string): string {
  return name
    .slice(0, 200)
    .normalize('NFKD')
    .replaceAll(/\p{M}/gu, '')
    .replaceAll(/(?:[^\w-]|_{2,})+/g, '-')
    .replaceAll(/^-+|-+$/g, '')
    .slice(0, 48)
}

/** Some files, such as those of Claude Code plugins, consist of the server map alone. */
function wrapBareServers(root: MapEditor): void {
  const names = root.names()
  const isServer = (name: string): boolean =>
    !namesUnder([]).includes(name) && ['command', 'url'].some((key) => typeof root.child(name)?.value(key) === 'string')
  if (names.every(isServer)) for (const name of names) root.move(name, root.section('mcpServers'))
}

function collectServers(root: MapEditor): void {
  const zed = root.child('context_servers')
  const isExtension = (server: MapEditor | undefined): boolean =>
    server?.names().every((key) => ['source', 'settings', 'enabled', 'remote'].includes(key)) === true
  zed?.ignore(
    zed.names().filter((name) => isExtension(zed.child(name))),
    'only Zed can run its extensions; give a command or url',
  )

  const places = [
    [root, 'servers'],
    [root, 'mcp_servers'],
    [root, 'context_servers'],
    [root, 'mcp.servers'],
    [root.child('mcp'), 'servers'],
  ] as const
  for (const [parent, key] of places) {
    const servers = parent?.child(key)
    if (servers === undefined) parent?.move(key, root, 'mcpServers')
    else {
      for (const name of servers.names()) servers.move(name, root.section('mcpServers'))
      parent?.remove(key)
    }
  }
}

/** opencode lists servers under `mcp` or `mcp.servers`, and writes variables as `{env:NAME}`. */
function collectOpencodeServers(root: MapEditor): boolean {
  const mcp = root.child('mcp')?.child('servers') ?? root.child('mcp')
  if (mcp === undefined) return false
  const names = mcp
    .names()
    .filter((name) => ['local', 'remote'].some((type) => mcp.child(name)?.value('type') === type))
  for (const name of names) {
    const server = mcp.child(name)
    if (server === undefined) continue
    server.mapStrings((text) => {
      if (text.includes('{file:')) mcp.reject(name, "opencode's {file:...} is not supported; use {env:NAME} or envFile")
      return text.replaceAll(/(?<!\$)\{env:(\w+)\}/g, '$${$1}')
    })
    unquoteNumber(server, 'timeout')
    server.rename('timeout', 'startTimeoutMs')
    mcp.move(name, root.section('mcpServers'))
  }
  if (names.length === 0) return false
  mcp.ignore(
    mcp.names().filter((name) => mcp.child(name)?.names().join() === 'enabled'),
    'the server is defined in another opencode file',
  )
  return true
}

function normalizeServers(root: MapEditor, servers: MapEditor): void {
  servers.ignore(
    servers.names().filter((name) => isCommentKey(name) && servers.child(name) === undefined),
    'read as a comment',
  )
  for (const name of servers.names()) {
    const server = servers.child(name)
    if (server === undefined) continue
    normalizeServer(server, root)
    translateClientRestrictions(root, name, server)
    const legal = legalServerName(name)
    if (isServerName(name) || !isServerName(legal)) continue
    if (servers.has(legal))
      servers.reject(name, `invalid server name, and its replacement "${legal}" is taken; rename one of the servers`)
    else {
      servers.warn(name, `renamed to "${legal}", because server names become part of tool names and URLs`)
      servers.rename(name, legal)
    }
  }
}

/** VS Code declares the default of `${input:ID}` in a separate list. */
function applyInputDefaults(root: MapEditor, servers: MapEditor): void {
  const inputs = [root.value('inputs'), root.child('mcp')?.value('inputs')].flat().filter(isObject)
  const defaults = new Map(inputs.map((input) => [input['id'], input['default']]))
  servers.mapStrings((text) =>
    text.replaceAll(/(?<!\$)\$\{input:([^{}]+)\}/g, (reference, id: string) => {
      const fallback = defaults.get(id)
      const isUsable = typeof fallback === 'string' && !/\}|\$\{/.test(fallback.replaceAll(/\$\{[\w:]+\}/g, ''))
      return isUsable ? `\${input:${id}:-${fallback}}` : reference
    }),
  )
}

/**
 * Whether a top-level key belongs to another program, and can be ignored. An editor's settings file has too many keys
 * to list, so there this holds for any key that does not resemble one of ours.
 */
function isClientSetting(root: MapEditor, name: string, isSettingsFile: boolean): boolean {
  const sections = namesUnder([])
  // Zed also has a `node` section.
  const isKnown = clientSettingKeys.includes(name) || (isSettingsFile && name === 'node')
  if (sections.includes(name))
    return isKnown && isSettingsFile && !namesUnder([name]).some((key) => root.child(name)?.has(key))
  if (isKnown) return isSettingsFile || !isMisplacedKey(root, name)
  if (isCommentKey(name) || name.startsWith('x-')) return true
  return isSettingsFile && sections.every((section) => distance(section, name) > 1)
}

/** In a file with Quorate's own sections, a top-level `env` or `name` is an indentation mistake. */
function isMisplacedKey(root: MapEditor, name: string): boolean {
  return ['env', 'name', 'tools'].includes(name) && (root.has('cluster') || root.has('node'))
}
