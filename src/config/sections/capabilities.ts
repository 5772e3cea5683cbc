/** `enforceCapabilities`: a server offers only the kinds, and the names, that its `capabilities` declare. */
import type { OfferedNames } from '../../model/server/configured-server.ts'
import { isObject } from '../../std/is-object.ts'
import type { ServerConfig } from '../server-schema.ts'
import type { Source } from '../source.ts'

const kinds = ['tools', 'resources', 'prompts'] as const

type Kind = (typeof kinds)[number]

/** What a server declares of one kind. A list has at least one name. */
type Declared = 'all' | 'none' | 'invalid' | string[]

/** In a list of capabilities, these names declare resources. */
const resourceOperations = new Set(['list_resources', 'read_resource'])

function declared({ capabilities }: ServerConfig, kind: Kind): Declared {
  return Array.isArray(capabilities) ? declaredInList(capabilities, kind) : declaredInMap(capabilities[kind])
}

/** Reads one value of a map such as `{ tools: [search], resources: true, prompts: {} }`. */
function declaredInMap(value: unknown): Declared {
  if (value === undefined || value === null || value === false) return 'none'
  if (!Array.isArray(value)) return value === true || isObject(value) ? 'all' : 'invalid'
  if (!value.every((name) => typeof name === 'string')) return 'invalid'
  return value.length > 0 ? [...value] : 'none'
}

/** Reads a list of kinds such as `[tools, prompts]`, or of operations such as `[search, read_resource]`. */
function declaredInList(names: readonly string[], kind: Kind): Declared {
  const listsKinds = kinds.some((each) => names.includes(each))
  if (listsKinds) return names.includes(kind) ? 'all' : 'none'

  switch (kind) {
    case 'tools': {
      const tools = names.filter((name) => !resourceOperations.has(name))
      return tools.length > 0 ? tools : 'none'
    }
    case 'resources':
      return names.some((name) => resourceOperations.has(name)) ? 'all' : 'none'
    case 'prompts':
      return 'none'
  }
}

export function checkCapabilities(path: readonly string[], server: ServerConfig, source: Source): void {
  if (server.enforceCapabilities !== true) return
  const declaresNothing = kinds.every((kind) => declared(server, kind) === 'none')
  if (declaresNothing)
    source.reject(
      [...path, 'enforceCapabilities'],
      'would hide everything; declare tools, resources or prompts in capabilities, for example capabilities: [tools]',
    )
  for (const kind of kinds) {
    const declaration = declared(server, kind)
    if (declaration === 'invalid')
      source.reject([...path, 'capabilities', kind], 'expected true, false or a list of names')
    const hasTwoLists = Array.isArray(declaration) && server.allow[kind].length > 0
    if (hasTwoLists)
      source.reject([...path, 'allow', kind], `conflicts with the names in capabilities.${kind}; keep one`)
  }
}

/** The server's filters with the declaration added. They hide entries from lists, and refuse calls that name them. */
export function enforcedFilters(server: ServerConfig): Record<'allow' | 'deny', OfferedNames> {
  const allow = { ...server.allow }
  const deny = { ...server.deny }
  for (const kind of kinds) {
    const declaration = declared(server, kind)
    if (Array.isArray(declaration)) allow[kind] = declaration
    else if (declaration !== 'all') deny[kind] = ['*']
  }
  return { allow, deny }
}
