/** The definitions of groups: those registered through the API, and those in each node's configuration file. */
import { definedGroupsMax, type GroupDefinition } from '../../../model/server/group.ts'
import { defineModule, table, type ApplyContext } from '../../../state/machine/module.ts'

/** `revision` is the log index of the last change. */
type Stored = { readonly revision: number; readonly definition: GroupDefinition }

type Registration = { readonly name: string; readonly definition: GroupDefinition; readonly ifRevision: number | null }
type Declaration = { readonly name: string; readonly node: string; readonly definition: GroupDefinition | null }

const tableSpecs = {
  /** By name. */
  registered: table<Stored>(),
  /** By `name/node`. */
  declared: table<Stored & { readonly name: string; readonly node: string }>(),
}

type Context = ApplyContext<typeof tableSpecs>

export const groupsState = defineModule({
  name: 'groups',
  level: 3,
  tables: tableSpecs,
  commands: {
    register,
    unregister: ({ tables }, name: string): boolean => tables.registered.delete(name),
    declare,
    // These two names are only in the logs that earlier releases wrote.
    registerWithDefaults: register,
    declareWithDefaults: declare,
  },
  commandLevels: { registerWithDefaults: 4, declareWithDefaults: 4 },
})

function register(
  { tables, index }: Context,
  { name, definition, ifRevision }: Registration,
): 'done' | 'in-file' | 'changed' | 'full' {
  if (tables.declared.keys({ prefix: `${name}/` }).length > 0) return 'in-file'
  const revision = tables.registered.get(name)?.revision ?? 0
  if (ifRevision !== null && ifRevision !== revision) return 'changed'
  if (revision === 0 && tables.registered.size >= definedGroupsMax) return 'full'
  tables.registered.set(name, { revision: index, definition })
  return 'done'
}

/** Records a group of a node's file, and deletes a registered group of that name. Null withdraws the declaration. */
function declare({ tables, index }: Context, { name, node, definition }: Declaration): null {
  if (definition === null) tables.declared.delete(`${name}/${node}`)
  else {
    tables.declared.set(`${name}/${node}`, { name, node, revision: index, definition })
    tables.registered.delete(name)
  }
  return null
}
