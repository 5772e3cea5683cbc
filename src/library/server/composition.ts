import { publicName } from '../../mcp/routing/public-name.ts'
import { isServerName, type ServerName } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Definition, Entries, Entry, Kind, Watcher } from './definition.ts'

/** The servers that are mounted in another one, without a node. Tools and prompts get the same names as on a node. */
export class Composition {
  readonly #parent: Definition
  readonly #mounted = new Map<ServerName, { readonly child: Definition; readonly watcher: Watcher }>()
  #merged: Partial<Entries> = {}

  constructor(parent: Definition) {
    this.#parent = parent
  }

  /** Every server that is mounted here, directly or not. */
  get descendants(): Definition[] {
    return [...this.#mounted.values()].flatMap(({ child }) => [child, ...child.composition.descendants])
  }

  mount(name: string, child: Definition): void {
    const parent = this.#parent
    const refuse = (reason: string): Error => new OperatingError('bad-request', `cannot mount "${name}": ${reason}`)
    if (typeof name !== 'string' || !isServerName(name))
      throw refuse('a name has letters, digits, hyphens and single underscores')
    if (this.#mounted.has(name))
      throw new OperatingError('conflict', `server "${name}" already exists; unmount it or choose another name`)
    if (child === parent || child.composition.descendants.includes(parent)) throw refuse('it contains this server')
    const { authenticate = parent.options.authenticate } = child.options
    if (authenticate !== parent.options.authenticate)
      throw refuse(`it has an authenticate function, which would not run; give "${parent.options.name}" the same one`)
    child.warnOfRoutes(name)
    const watcher: Watcher = {
      listChanged: (list) => parent.changed(list),
      resourceUpdated: (uri) => parent.resourceUpdated(uri),
    }
    child.watchers.add(watcher)
    this.#mounted.set(name, { child, watcher })
    this.#allChanged()
  }

  unmount(name: string): void {
    const mounted = this.#mounted.get(name as ServerName)
    if (mounted === undefined) throw new OperatingError('not-found', `nothing is mounted as "${name}" in this server`)
    mounted.child.watchers.delete(mounted.watcher)
    this.#mounted.delete(name as ServerName)
    this.#allChanged()
  }

  /** The parent's own entries, followed by those of each mount. Of two entries with one key, the first is served. */
  merge<K extends Kind>(kind: K, own: Entries[K]): Entries[K] {
    if (this.#mounted.size === 0) return own
    return (this.#merged[kind] ??= this.#merge(kind, own) as Entries[K])
  }

  invalidate(): void {
    this.#merged = {}
  }

  #merge(kind: Kind, own: ReadonlyMap<string, Entry<unknown>>): Map<string, Entry<unknown>> {
    const merged = new Map(own)
    const isNamed = kind === 'tools' || kind === 'prompts'
    for (const [server, { child }] of this.#mounted)
      for (const [ownKey, entry] of child[kind]) {
        const key = isNamed ? publicName(server, ownKey) : ownKey
        const first = merged.get(key)
        if (first === undefined) merged.set(key, isNamed ? { ...entry, listed: { ...entry.listed, name: key } } : entry)
        else if (first.item !== entry.item)
          this.#parent.log.warn('entry-hidden', { warning: `"${key}" of "${server}" is hidden by an earlier entry` })
      }
    return merged
  }

  #allChanged(): void {
    for (const list of ['tools', 'resources', 'prompts'] as const) this.#parent.changed(list)
  }
}
