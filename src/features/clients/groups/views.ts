/** How the API shows a group. */
import type { Catalog, CatalogScope } from '../../../mcp/routing/catalog.ts'
import { publicName } from '../../../mcp/routing/public-name.ts'
import { reservationWarnings } from '../../../mcp/routing/reserved-names.ts'
import type { GroupDefinition } from '../../../model/server/group.ts'
import type { View } from '../../../operations/operation.ts'
import { isObject } from '../../../std/is-object.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { groupList, groupShow } from './operations.ts'
import type { DefinedGroup } from './store.ts'
import { groupWarnings } from './warnings.ts'

type Subject = {
  readonly name: string
  readonly lists: CatalogScope
  readonly defined: DefinedGroup | undefined
  readonly catalog: Catalog
}

export function groupSummary({
  name,
  lists,
  defined,
  catalog,
}: Subject): View<typeof groupList.output>['groups'][number] {
  return {
    name,
    path: `/mcp/group/${name}`,
    source: defined?.source ?? 'servers',
    revision: defined?.source === 'api' ? defined.revision : null,
    discovery: defined?.definition.discovery ?? 'list',
    servers: [...lists.servers],
    toolCount: lists.tools.entries.length,
    warnings: [
      ...(defined === undefined ? [] : groupWarnings(defined, { catalog, lists })),
      ...reservationWarnings(catalog.reserved, { path: `/mcp/group/${name}`, scope: lists }),
    ],
  }
}

export function groupView(subject: Subject): View<typeof groupShow.output> {
  const tools = subject.lists.tools.entries.map(({ name, server, own, text, fixed = {}, defaults = {} }) => {
    const description = jsonScalarAt(text, 'description')
    return {
      name,
      tool: publicName(server, own),
      server,
      description: typeof description === 'string' ? description : null,
      fixed: Object.keys(fixed),
      defaults: Object.keys(defaults),
    }
  })
  const { defined } = subject
  const node = defined?.source === 'file' ? defined.node : undefined
  return { ...groupSummary(subject), node, definition: defined ? writtenGroup(defined.definition) : null, tools }
}

/** The definition as a person would write it. Applying it changes nothing. */
export function writtenGroup(definition: GroupDefinition): Record<string, unknown> {
  const tools = Object.entries(definition.tools).map(([name, tool]) => [name, withoutEmpty(tool)] as const)
  const discovery = definition.discovery === 'list' ? null : definition.discovery
  return withoutEmpty({ ...definition, tools: Object.fromEntries(tools), discovery })
}

function withoutEmpty(keys: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const isEmpty = (value: unknown): boolean =>
    value === null || ((isObject(value) || Array.isArray(value)) && Object.keys(value).length === 0)
  return Object.fromEntries(Object.entries(keys).filter(([, value]) => !isEmpty(value)))
}
