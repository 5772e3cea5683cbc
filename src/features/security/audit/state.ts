/** Checkpoints of each node's audit log, so that whoever controls one disk cannot rewrite or truncate it unnoticed. */
import { defineModule, table } from '../../../state/machine/module.ts'
import type { Link } from './core/chain.ts'

const checkpointsMax = 64

export const auditState = defineModule({
  name: 'audit',
  level: 2,
  tables: {
    /** By node. Records up to `start` have been rotated out. */
    chains: table<{ readonly start: Link; readonly checkpoints: readonly Link[] }>(),
  },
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
