/** Checkpoints of each node's audit log, so that whoever controls one disk cannot rewrite or truncate it unnoticed. */
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { defineModule, table } from '../../../state/machine/module.ts'
import type { Link } from './core/chain.ts'

/** Records up to `start` have been rotated out. */
export type Chain = { readonly start: Link; readonly checkpoints: readonly Link[] }
type ClosedChain = Chain & { readonly node: string; readonly closedAt: number }

const checkpointsMax = 64
const closedKeptMs = 400 * 86_400_000

export const lastSeqOf = ({ start, checkpoints }: Chain): number => (checkpoints.at(-1) ?? start).seq

export const auditState = defineModule({
  name: 'audit',
  level: 2,
  tables: {
    /** By node. */
    chains: table<Chain>(),
    /** The chains of nodes that were removed, by `NODE/INDEX`. */
    closed: table<ClosedChain>({ expiresAt: ({ closedAt }) => closedAt + closedKeptMs }),
  },
  commandLevels: { close: levelOf.closedAuditChains, reopen: levelOf.closedAuditChains },
  commands: {
    checkpoint({ tables }, { node, start, head }: { node: string; start: Link; head: Link }) {
      const chain = tables.chains.get(node) ?? { start, checkpoints: [] }
      const checkpoints = chain.checkpoints.filter(({ seq }) => seq > start.seq)
      if (head.seq > (checkpoints.at(-1)?.seq ?? 0)) checkpoints.push(head)
      tables.chains.set(node, {
        start: start.seq > chain.start.seq ? start : chain.start,
        checkpoints: thinned(checkpoints),
      })
      return null
    },
    /**
     * `hash` is that of the last checkpoint, so that a late proposal cannot close the chain of the node's next disk.
     */
    close({ tables, index, time }, { node, hash }: { node: string; hash: string | null }) {
      const chain = tables.chains.get(node)
      if (chain === undefined || (chain.checkpoints.at(-1)?.hash ?? null) !== hash) return null
      tables.closed.set(`${node}/${index}`, { ...chain, node, closedAt: time })
      tables.chains.delete(node)
      return null
    },
    /** The node has returned with its log. */
    reopen({ tables }, key: string) {
      const closed = tables.closed.get(key)
      if (closed === undefined) return null
      const { node, start, checkpoints } = closed
      const later = tables.chains.get(node)?.checkpoints.filter(({ seq }) => seq > lastSeqOf(closed)) ?? []
      const laterStart = tables.chains.get(node)?.start ?? start
      const newest = laterStart.seq > start.seq ? laterStart : start
      const kept = [...checkpoints, ...later].filter(({ seq }) => seq > newest.seq)
      tables.chains.set(node, { start: newest, checkpoints: kept.slice(-checkpointsMax) })
      tables.closed.delete(key)
      return null
    },
  },
  // A backup does not contain the logs.
  onRestore: ({ tables }) => tables.chains.clear(),
})

/** Drops the checkpoint whose neighbours are closest, which keeps the rest spread over the whole log. */
function thinned(checkpoints: readonly Link[]): readonly Link[] {
  if (checkpoints.length <= checkpointsMax) return checkpoints
  const spans = checkpoints.map(
    (_, at) => (checkpoints[at + 1]?.seq ?? Infinity) - (checkpoints[at - 1]?.seq ?? -Infinity),
  )
  return checkpoints.toSpliced(spans.indexOf(Math.min(...spans)), 1)
}
