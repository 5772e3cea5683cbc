/** `enforceCapabilities`: a server offers only the kinds, and the names, that its `capabilities` declare. */
import type { OfferedNames } from '../../model/server/configured-server.ts'
import { isObject } from '../../std/is-object.ts'
import type { ServerConfig } from '../server-schema.ts'
import type { Source } from '../source.ts'

const kinds = ['tools', 'resources', 'prompts'] as const

/** True for everything of the kind. Null if the declaration is not understood. */
function declared({ capabilities }: ServerConfig, kind: keyof OfferedNames): boolean | string[] | null {
  if (Array.isArray(capabilities)) return listed(capabilities, kind)
  const value = capabilities[kind] ?? false
  if (!Array.isArray(value)) return typeof value === 'boolean' ? value : isObject(value) ? true : null
  const names = value.filter((name) => typeof name === 'string')
  return names.length < value.length ? null : names.length > 0 && names
}

/** A list that names no kind names tools, or the ways to read resources. */
function listed(names: readonly string[], kind: keyof OfferedNames): boolean | string[] {
  if (kinds.some((each) => names.includes(each))) return names.includes(kind)
  const tools = names.filter((name) => name !== 'list_resources' && name !== 'read_resource')
  if (kind === 'tools') return tools.length > 0 && tools
  return kind === 'resources' && tools.length < names.length
}

export function checkCapabilities(path: readonly string[], server: ServerConfig, source: Source): void {
  if (server.enforceCapabilities !== true) return
  if (kinds.every((kind) => declared(server, kind) === false))
    source.reject(
      [...path, 'enforceCapabilities'],
      'would hide everything; declare tools, resources or prompts in capabilities, for example capabilities: [tools]',
    )
  for (const kind of kinds) {
    const names = declared(server, kind)
    if (names === null) source.reject([...path, 'capabilities', kind], 'expected true, false or a list of names')
    else if (Array.isArray(names) && server.allow[kind].length > 0)
      source.reject([...path, 'allow', kind], `conflicts with the names in capabilities.${kind}; keep one`)
  }
}

/** The server's filters with the declaration added. They hide entries from lists, and refuse calls that name them. */
export function enforcedFilters(server: ServerConfig): Record<'allow' | 'deny', OfferedNames> {
  const allow = { ...server.allow }
  const deny = { ...server.deny }
  for (const kind of kinds) {
    const names = declared(server, kind)
    if (Array.isArray(names)) allow[kind] = names
    else if (names !== true) deny[kind] = ['*']
  }
  return { allow, deny }
}
