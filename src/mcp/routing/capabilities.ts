import { isObject } from '../../std/is-object.ts'

/**
 * The capabilities in a scope's `initialize` result. A single server's are passed through. For several servers, they
 * are the union of those that Quorate can route. `listChanged` is always set, because the catalog announces list
 * changes.
 */
export type Capabilities = Readonly<Record<string, unknown>>

const changingLists = ['tools', 'resources', 'prompts'] as const

/** `own` is null if nothing is known about the server yet. It may then turn out to have any list. */
export function serverCapabilities(own: Capabilities | null): Capabilities {
  if (own === null) return sharedCapabilities([])
  const changing = changingLists.flatMap((list) => {
    const declared = own[list]
    return isObject(declared) ? [[list, { ...declared, listChanged: true }] as const] : []
  })
  return { ...own, ...Object.fromEntries(changing) }
}

/** Declares every list from the start, because servers can be added during a session. */
export function sharedCapabilities(servers: readonly Capabilities[]): Capabilities {
  const subscribes = servers.some(({ resources }) => isObject(resources) && resources['subscribe'] === true)
  const tasks = servers.map((declared) => declared['tasks']).filter(isObject)
  return {
    tools: { listChanged: true },
    resources: { ...(subscribes ? { subscribe: true } : {}), listChanged: true },
    prompts: { listChanged: true },
    ...(servers.some(({ logging }) => isObject(logging)) ? { logging: {} } : {}),
    ...(servers.some(({ completions }) => isObject(completions)) ? { completions: {} } : {}),
    ...(tasks.length === 0 ? {} : { tasks: tasks.reduce((all, own) => union(all, own, 0), {}) }),
  }
}

/** Capabilities are nested objects whose presence is what counts. Merging stops at this depth. */
const depthMax = 4

function union(a: Capabilities, b: Capabilities, depth: number): Record<string, unknown> {
  const all: Record<string, unknown> = { ...a }
  for (const [name, declared] of Object.entries(b)) {
    // Clients reject the whole initialize result over a value such as `"list": true`.
    if (name === '__proto__' || !isObject(declared)) continue
    const known = Object.hasOwn(all, name) ? all[name] : undefined
    all[name] = depth < depthMax ? union(isObject(known) ? known : {}, declared, depth + 1) : (known ?? declared)
  }
  return all
}
