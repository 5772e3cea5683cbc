/** A group can be defined through the API, and in the file of any node. This file picks the definition that applies. */
import type { GroupDefinition } from '../../../model/server/group.ts'
import { FileSection } from '../../../state/file-section.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { groupsState } from './state.ts'

/** The definition that is in force for a group, and where it comes from. */
export type DefinedGroup = { readonly definition: GroupDefinition } & (
  | { readonly source: 'api'; readonly revision: number }
  /** `dissenters` are the nodes whose files have another definition. */
  | { readonly source: 'file'; readonly node: string; readonly dissenters: readonly string[] }
)

type FileGroups = Readonly<Record<string, GroupDefinition>>

/**
 * Decides which definition of each group is in force, and replicates those of this node's file. A file wins over the
 * API, and among files the last change wins. This node's own change applies here even before it is replicated.
 */
export class GroupStore extends FileSection<ReadonlyMap<string, DefinedGroup>> {
  readonly state: ModuleHandle<typeof groupsState>
  readonly #node: string
  #own: FileGroups

  constructor(state: GroupStore['state'], { node, groups }: { node: string; groups: FileGroups }) {
    super()
    this.state = state
    this.#node = node
    this.#own = groups
    state.watch(() => this.changed())
  }

  reload(groups: FileGroups): void {
    this.#own = groups
    this.changed()
  }

  /** Also withdraws the declarations of nodes that are no longer members. */
  async replicate(members: readonly string[]): Promise<void> {
    const state = this.state
    const self = this.#node
    if (!members.includes(self)) return
    for (const [name, definition] of this.#unpublished())
      await state.propose('declare', { name, node: self, definition })
    for (const { name, node } of state.tables.declared.values())
      if (this.#isWithdrawn({ name, node }) || !members.includes(node))
        await state.propose('declare', { name, node, definition: null })
  }

  #unpublished(): [string, GroupDefinition][] {
    const { declared } = this.state.tables
    return Object.entries(this.#own).filter(
      ([name, definition]) => !sameValue(declared.get(`${name}/${this.#node}`)?.definition, definition),
    )
  }

  #isWithdrawn({ name, node }: { readonly name: string; readonly node: string }): boolean {
    return node === this.#node && !Object.hasOwn(this.#own, name)
  }

  protected merge(): Map<string, DefinedGroup> {
    const { registered, declared } = this.state.tables
    const groups = new Map<string, DefinedGroup>()
    for (const name of registered.keys()) {
      const stored = registered.get(name)
      if (stored !== undefined) groups.set(name, { source: 'api', ...stored })
    }
    const declarations = [
      ...declared
        .values()
        .filter((each) => !this.#isWithdrawn(each))
        .toSorted((a, b) => a.revision - b.revision),
      ...this.#unpublished().map(([name, definition]) => ({ name, node: this.#node, definition })),
    ]
    for (const { name, node, definition } of new Map(declarations.map((each) => [each.name, each])).values()) {
      const dissenters = declarations
        .filter((other) => other.name === name && other.node !== node && !sameValue(other.definition, definition))
        .map((other) => other.node)
      groups.set(name, { source: 'file', node, definition, dissenters })
    }
    return groups
  }
}
