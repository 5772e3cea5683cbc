/** Policies can be stored in the cluster, and declared in the file of any node. This file merges them into one list. */
import type { PolicyConfig } from '../../../config/sections/policies.ts'
import type { StoredSections } from '../../../config/stored-sections.ts'
import { belongsToCluster, nodeOfFile, withLostFiles } from '../../../model/cluster/settings.ts'
import { FileSection } from '../../../state/file-section.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { policiesState } from './state.ts'

/**
 * A policy in force, with the nodes whose files have its name. The last node's version applies. With none, it is
 * stored.
 */
export type DeclaredPolicy = PolicyConfig & { readonly nodes: readonly string[] }

/**
 * The policies in force on this node. Those of all nodes' files add up, and for one name the file that changed last
 * wins. Stored policies come first, and yield to a file with their name. This node's own file applies even before it is
 * replicated.
 */
export class DeclaredPolicies extends FileSection<readonly DeclaredPolicy[]> {
  readonly state: ModuleHandle<typeof policiesState>
  readonly #node: string
  readonly #stored: StoredSections | undefined
  #own: readonly PolicyConfig[] | null

  constructor(
    node: string,
    own: readonly PolicyConfig[] | null,
    state: ModuleHandle<typeof policiesState>,
    { stored, isHeld = false }: { readonly stored?: StoredSections; readonly isHeld?: boolean } = {},
  ) {
    super()
    this.#node = node
    this.#own = own
    this.#stored = stored
    this.isHeld = isHeld
    this.state = state
    state.watch(() => this.changed())
    stored?.onChanged(['policies'], () => this.changed())
  }

  /** What this node's file has. Null if it has no `policies` section. */
  get own(): readonly PolicyConfig[] | null {
    return this.#own
  }

  get isPublished(): boolean {
    const own = this.#own
    return own === null || sameValue(this.state.tables.declarations.get(this.#node)?.policies, own)
  }

  reload(policies: readonly PolicyConfig[] | null): void {
    this.#own = policies ?? []
    this.changed()
  }

  async replicate(members: readonly string[]): Promise<void> {
    const node = this.#node
    const policies = this.#own
    if (policies === null || this.isPublished || this.isHeld) return
    if (!members.includes(node)) return
    // Another node may keep a lost file meanwhile.
    const kept = withLostFiles(members, this.state.tables.declarations.keys())
    await this.state.propose('declare', { node, policies, members: kept })
  }

  warnings(members: readonly string[]): string[] {
    const { current, state } = this
    const stored = this.#stored?.get('policies') ?? []
    const warnings = current
      .filter(({ nodes }) => nodes.length > 0 && !nodes.some((file) => belongsToCluster(file, members)))
      .filter((policy) => !stored.some((each) => sameValue({ ...each, nodes: policy.nodes }, policy)))
      .map(
        ({ name, nodes }) =>
          `policy "${name}" comes from the former member ${nodes.at(-1)} and ends with the next change of a file's policies; to keep it, run "quorate config adopt --node ${nodeOfFile(nodes.at(-1) ?? '')}"`,
      )
    if (this.#own === null && !this.isHeld && state.tables.declarations.get(this.#node)?.policies.length)
      warnings.push(
        `this node has no policies section, but its earlier policies still apply; store them with "quorate config adopt --node ${this.#node}", or end them with "policies: []"`,
      )
    return warnings
  }

  protected merge(): DeclaredPolicy[] {
    const own = this.isPublished ? null : this.#own
    const files = this.state.tables.declarations
      .entries()
      .filter(([node]) => own === null || this.isHeld || node !== this.#node)
      .sort(([, a], [, b]) => a.index - b.index)
      .map(([node, { policies }]) => [node, policies] as const)
    if (own !== null) files.push([this.#node, own])
    const stored = this.#stored?.get('policies') ?? []
    const merged = new Map<string, DeclaredPolicy>(stored.map((policy) => [policy.name, { ...policy, nodes: [] }]))
    for (const [node, policies] of files)
      for (const policy of policies) {
        const nodes = [...new Set([...(merged.get(policy.name)?.nodes ?? []), node])]
        // The newest file also decides the order.
        merged.delete(policy.name)
        merged.set(policy.name, { ...policy, nodes })
      }
    return [...merged.values()]
  }
}
