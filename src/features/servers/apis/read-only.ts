/** Marks the GET tools of an API as read-only for routing, so that their calls may be repeated. */
import type { ToolPolicy } from '../../../model/server/configured-server.ts'
import type { PolicyLookup, ServerPolicy } from '../../../model/server/server-policy.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import { blobKeyOf, digestOf, type apisState } from './state.ts'
import { hasDocument } from '../../../model/server/http-api.ts'

const unset: ToolPolicy = { requires: [], resources: {}, timeoutMs: null, readOnly: false, idempotent: false }

export function policiesWithReads(registry: Registry, state: ModuleHandle<typeof apisState>): PolicyLookup {
  let marked = new WeakMap<RegistryEntry, ServerPolicy>()
  state.watch(() => {
    marked = new WeakMap()
  })
  const readsOf = (policy: ServerPolicy): Set<string> => {
    const { api } = policy
    if (!api) return new Set()
    const record = state.tables.blobs.get(blobKeyOf(digestOf(policy, state.tables.sources) ?? ''))
    const reads = hasDocument(api) ? (record?.reads ?? []) : ['get']
    return new Set(reads.filter((name) => !api.writingTools.includes(name)))
  }
  const mark = ({ policy, update }: RegistryEntry): ServerPolicy => {
    // During an update, either version may get the call.
    const earlier = readsOf(update?.previous.policy ?? policy)
    const tools = new Map(Object.entries(policy.tools))
    for (const name of readsOf(update?.next.policy ?? policy))
      if (earlier.has(name)) tools.set(name, { ...(tools.get(name) ?? unset), readOnly: true })
    return { ...policy, tools: Object.fromEntries(tools) }
  }
  return (server) => {
    const entry = registry.entries.get(server)
    if (!entry?.policy.api) return entry?.policy
    if (!marked.has(entry)) marked.set(entry, mark(entry))
    return marked.get(entry)
  }
}
