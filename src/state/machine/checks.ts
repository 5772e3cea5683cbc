import { isNodeId } from '../../model/ids.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Revision } from '../../model/cluster/revision.ts'
import { isText, isWhole } from './fields.ts'
import type { CommandResult } from './result.ts'

/**
 * The state digests that nodes reported at the latest check indexes, which let a node detect that it has diverged. The
 * reports are replicated state. StateChecks evaluates them, because that needs the set of voters.
 */
export class Checks {
  /** By index, ascending. */
  #byIndex: ReadonlyMap<Revision, ReadonlyMap<NodeId, string>> = new Map()

  /** A report for an index that is no longer retained returns `not-found`. */
  report(report: DigestReport): Exclude<CommandResult, { kind: 'done' }> | null {
    const { node, index, digest } = report
    const indexes = [...this.#byIndex.keys()]
    const [oldest] = indexes
    if (!isCheckIndex(index)) return { kind: 'refused', reason: `${index} is no index at which states are compared` }
    if (oldest !== undefined && index < oldest && indexes.length >= checksMax) return { kind: 'not-found' }
    const reports = new Map(this.#byIndex.get(index))
    reports.set(node, digest)
    const sorted = [...this.#byIndex].filter(([other]) => other !== index)
    sorted.push([index, reports])
    sorted.sort(([a], [b]) => a - b)
    this.#byIndex = new Map(sorted.slice(-checksMax))
    return null
  }

  /** Drops the reports of a removed member. */
  forget(node: NodeId): void {
    const kept = this.all().map(({ index, reports }) => ({
      index,
      reports: reports.filter((one) => one.node !== node),
    }))
    this.restore(kept.filter(({ reports }) => reports.length > 0))
  }

  at(index: Revision): ReadonlyMap<NodeId, string> {
    return this.#byIndex.get(index) ?? new Map()
  }

  get indexes(): readonly Revision[] {
    return [...this.#byIndex.keys()]
  }

  /** Oldest index first, each with its reports in arrival order. */
  all(): CheckRecord[] {
    return [...this.#byIndex].map(([index, reports]) => ({
      index,
      reports: [...reports].map(([node, digest]) => ({ node, digest })),
    }))
  }

  restore(records: readonly CheckRecord[]): void {
    this.#byIndex = new Map(
      records.map(({ index, reports }) => [index, new Map(reports.map(({ node, digest }) => [node, digest]))]),
    )
  }
}

export type CheckRecord = {
  readonly index: Revision
  readonly reports: readonly { readonly node: NodeId; readonly digest: string }[]
}

export type DigestReport = { readonly node: NodeId; readonly index: Revision; readonly digest: string }

/** Every node computes its state digest at each multiple of this index. */
export const checkInterval = 4096
/** Check indexes retained. More than one is needed because a report may queue behind other proposals. */
export const checksMax = 8

export function isCheckIndex(index: Revision): boolean {
  return index > 0 && index % checkInterval === 0
}

/** 16 hexadecimal digits. */
export function isDigest(value: unknown): value is string {
  return typeof value === 'string' && /^[0-9a-f]{16}$/.test(value)
}

export type DigestCommand = { readonly kind: 'state-digest' } & DigestReport

/** The digests of the nodes' states at one index. Equal digests mean equal states. */
export type StateCheck = {
  readonly index: Revision
  /** This node's digest, or null if this process has not computed one at the index. */
  readonly own: string | null
  readonly reports: ReadonlyMap<NodeId, string>
}

export function checkFields({ index, reports }: CheckRecord): unknown[] {
  return [index, ...reports.flatMap(({ node, digest }) => [node, digest])]
}

export function checkOf(fields: readonly unknown[]): CheckRecord | undefined {
  const [index, ...pairs] = fields
  if (!isWhole(index) || !isCheckIndex(index) || pairs.length % 2 !== 0) return undefined
  const reports: { node: NodeId; digest: string }[] = []
  for (let at = 0; at < pairs.length; at += 2) {
    const node = pairs[at]
    const digest = pairs[at + 1]
    if (!isText(node) || !isNodeId(node) || !isDigest(digest)) return undefined
    reports.push({ node, digest })
  }
  return { index, reports }
}

/** Indexes must ascend, and a node may appear only once per index. */
export function areChecks(checks: readonly CheckRecord[]): boolean {
  return (
    checks.length <= checksMax &&
    checks.every(({ index, reports }, position) => {
      const nodes = new Set(reports.map(({ node }) => node))
      return nodes.size === reports.length && index > (checks[position - 1]?.index ?? 0)
    })
  )
}
