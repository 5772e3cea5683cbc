/** Handles the operations on groups. */
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { definedGroupsMax } from '../../../model/server/group.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { pageOf } from '../../../operations/paging.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { groupApply, groupDelete, groupList, groupShow } from './operations.ts'
import type { GroupStore } from './store.ts'
import { groupSummary, groupView } from './views.ts'

export function handleGroups(
  operations: OperationRegistry,
  store: GroupStore,
  catalog: (caller: RequestContext) => Catalog,
): void {
  const { state } = store
  const subject = (name: string, request: RequestContext): Parameters<typeof groupView>[0] => {
    const lists = catalog(request).groups.get(name)
    if (lists === undefined) throw new OperatingError('not-found', `group ${name} not found; see "quorate group list"`)
    return { name, lists, defined: store.current.get(name), catalog: catalog(request) }
  }
  const inFile = (name: string): OperatingError => {
    const defined = store.current.get(name)
    const file = defined?.source === 'file' ? `the configuration file of node ${defined.node}` : 'a configuration file'
    return new OperatingError('conflict', `group ${name} is defined in ${file}; change it there and reload`)
  }

  operations.register(groupApply, async ({ name, definition: text, ifRevision = null }, { request, timeoutMs }) => {
    const { parseGroup } = await import('./parse.ts')
    const { definition, warnings } = await parseGroup(name, text)
    await state.barrier(timeoutMs)
    if (store.current.get(name)?.source === 'file') throw inFile(name)
    const result = await state.propose('register', { name, definition, ifRevision }, { timeoutMs })
    if (result === 'in-file') throw inFile(name)
    if (result === 'changed')
      throw new OperatingError('revision-mismatch', `group ${name} is not at revision ${ifRevision}; read it again`)
    if (result === 'full')
      throw new OperatingError('conflict', `the cluster already has ${definedGroupsMax} registered groups; delete one`)
    const view = groupView(subject(name, request))
    return { ...view, warnings: [...warnings, ...view.warnings] }
  })
  operations.register(groupList, async (input, { request, timeoutMs }) => {
    if (input.consistency !== 'stale') await state.barrier(timeoutMs)
    const { items, next } = pageOf(catalog(request).groups.keys(), input, { key: (name) => name })
    return { groups: items.map((name) => groupSummary(subject(name, request))), next }
  })
  operations.register(groupShow, async ({ name, consistency }, { request, timeoutMs }) => {
    if (consistency !== 'stale') await state.barrier(timeoutMs)
    return groupView(subject(name, request))
  })
  operations.register(groupDelete, async ({ name }, { request, timeoutMs }) => {
    await state.barrier(timeoutMs)
    const { defined, lists } = subject(name, request)
    if (defined === undefined) {
      const servers = [...lists.servers].join(', ')
      throw new OperatingError('conflict', `group ${name} has no definition; remove it from the groups of ${servers}`)
    }
    if (defined.source === 'file') throw inFile(name)
    await state.propose('unregister', name, { timeoutMs })
    return { name }
  })
}
