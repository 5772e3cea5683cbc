/**
 * Translates the ways in which clients turn off tools and servers, so that Quorate exposes no more than the client did.
 */
import { isObject } from '../../std/is-object.ts'
import type { MapEditor } from './editor.ts'

const allowKeys = ['includeTools', 'enabledTools', 'enabled_tools', 'allowedTools', 'allowed_tools']
const denyKeys = ['excludeTools', 'disabledTools', 'disabled_tools', 'blockedTools']

/** Restrictions inside a server entry. */
export function translateToolFilters(server: MapEditor): void {
  // A plain list names tools.
  for (const key of ['allow', 'deny']) {
    const list = server.get(key)
    if (list?.kind === 'list')
      server.node.entries.set(key, { kind: 'map', line: list.line, entries: new Map([['tools', list]]) })
  }
  for (const key of server.get('tools')?.kind === 'list' ? [...allowKeys, 'tools'] : allowKeys) {
    const names = server.strings(key)
    // A client's empty list allows nothing, whereas an empty `allow.tools` allows everything.
    if (names?.length === 0) {
      server.warn(key, 'the list is empty, so all tools are hidden')
      deny(server, ['*'])
    } else if (names !== undefined) server.move(key, server.section('allow'), 'tools')
    server.remove(key)
  }
  for (const key of denyKeys) {
    deny(server, server.strings(key) ?? [])
    server.remove(key)
  }
  const tools = server.child('tools')
  for (const name of tools?.names() ?? []) {
    const tool = tools?.child(name)
    const enabled = tool?.value('enabled')
    if (enabled === false) deny(server, [name])
    if (typeof enabled === 'boolean') tool?.remove('enabled')
    tool?.ignore(['approval_mode'], 'not used by Quorate')
  }
}

/** Restrictions elsewhere in the client's settings. They refer to the server by its original `name`. */
export function translateClientRestrictions(root: MapEditor, name: string, server: MapEditor): void {
  const mcp = root.child('mcp')
  const allowed = [mcp?.strings('allowed'), root.strings('allowMCPServers')]
  const excluded = [mcp?.strings('excluded'), root.strings('excludeMCPServers'), root.strings('disabledMcpjsonServers')]
  if (allowed.some((list) => list?.includes(name) === false) || excluded.some((list) => list?.includes(name)))
    server.set('disabled', true)

  // Gemini CLI: bare or qualified tool names.
  const tools = [...(root.strings('excludeTools') ?? []), ...(root.child('tools')?.strings('exclude') ?? [])]
  deny(server, [...tools, ...withoutPrefix(tools, `${name}__`), ...withoutPrefix(tools, `mcp_${name}_`)])

  // Claude Code: mcp__SERVER or mcp__SERVER__TOOL.
  const safeName = name.replaceAll(/[^\w-]/g, '_')
  const rules = root.child('permissions')?.strings('deny') ?? []
  deny(server, rules.includes(`mcp__${safeName}`) ? ['*'] : withoutPrefix(rules, `mcp__${safeName}__`))

  // opencode: patterns over SERVER_TOOL. Widening "?" to "*" errs towards hiding.
  const patterns = [
    ...switchedOff(root.child('tools')),
    ...switchedOff(root.child('permission')),
    ...deniedActions(root),
  ].map((pattern) => pattern.replaceAll('?', '*'))
  deny(server, root.value('permission') === 'deny' ? ['*'] : withoutPrefix(patterns, `${safeName}_`))

  // Zed: switches in the default agent profile.
  const agent = root.child('agent')
  const profileName = agent?.value('default_profile')
  const profile = agent?.child('profiles')?.child(typeof profileName === 'string' ? profileName : 'write')
  const switches = profile?.child('context_servers')?.child(name)?.child('tools')
  deny(server, switchedOff(switches))
  if (profile?.value('enable_all_context_servers') === false) {
    const listed = switches?.names() ?? []
    if (listed.length === 0) deny(server, ['*'])
    else server.section('allow')?.setDefault('tools', listed)
  }
}

function deniedActions(root: MapEditor): string[] {
  return [root.value('permissions')]
    .flat()
    .filter(isObject)
    .flatMap(({ action, effect }) => (effect === 'deny' && typeof action === 'string' ? [action] : []))
}

function switchedOff(switches: MapEditor | undefined): string[] {
  return (
    switches
      ?.names()
      .filter(
        (name) =>
          switches.value(name) === false || (switches.child(name)?.value('*') ?? switches.value(name)) === 'deny',
      ) ?? []
  )
}

/** Turns patterns over prefixed tool names into patterns over one server's own tool names. */
function withoutPrefix(patterns: readonly string[], prefix: string): string[] {
  let remainders = [...patterns]
  for (const character of prefix) {
    const next = remainders.flatMap((pattern) => {
      // A leading wildcard either absorbs the character or matches nothing.
      const literal = pattern.replace(/^\*+/, '')
      return [
        ...(literal === pattern ? [] : [pattern]),
        ...(literal.startsWith(character) ? [literal.slice(character.length)] : []),
      ]
    })
    remainders = [...new Set(next)]
  }
  return remainders.filter((pattern) => pattern !== '')
}

function deny(server: MapEditor, tools: readonly string[]): void {
  if (tools.length > 0) server.section('deny')?.append('tools', tools)
}
