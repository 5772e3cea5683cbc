/**
 * What the cluster remembers about copies of data directories: each member's latest start, by which an old copy is
 * recognized (cluster/consensus/start-check.ts), and the nodes that have stopped because they have another history
 * (cluster/consensus/history-check.ts). Both tables have at most one record for each node id.
 */
import type { OtherHistory } from '../../../../cluster/consensus/history-check.ts'
import type { Start } from '../../../../cluster/consensus/start-check.ts'
import { mayBe, type Configuration } from '../../../../cluster/raft/configuration.ts'
import { isMember } from '../../../../cluster/raft/quorum.ts'
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import type { DirectoryId, NodeId } from '../../../../model/ids.ts'
import { defineModule, table } from '../../../../state/machine/module.ts'

/** A node has committed the entries from `firstIndex` to `lastIndex`, and they are not in this cluster's history. */
export type LostEntries = Pick<OtherHistory, 'directory' | 'firstIndex' | 'lastIndex'>

/** `since` and `recordedAt` are the log time and the index of the entry that has recorded it. */
export type Divergence = LostEntries & { readonly since: number; readonly recordedAt: number }

export const historiesState = defineModule({
  name: 'histories',
  level: levelOf.histories,
  tables: { starts: table<Start>(), diverged: table<Divergence>() },
  commands: {
    /** A later generation of the same directory stays. */
    started({ tables: { starts } }, { node, ...start }: Start & { readonly node: string }) {
      const known = starts.get(node)
      if (known?.directory !== start.directory || known.generation < start.generation) starts.set(node, start)
      return null
    },
    diverged({ tables: { diverged }, time, index }, { node, ...lost }: LostEntries & { readonly node: string }) {
      if (diverged.get(node)?.directory !== lost.directory)
        diverged.set(node, { ...lost, since: time, recordedAt: index })
      return null
    },
    /** The member follows this history again, or was replaced. */
    resolved({ tables: { diverged } }, node: string) {
      diverged.delete(node)
      return null
    },
    removed({ tables: { starts, diverged } }, node: string) {
      starts.delete(node)
      diverged.delete(node)
      return null
    },
  },
  // A restored cluster has other directories.
  onRestore({ tables }) {
    tables.starts.clear()
    tables.diverged.clear()
  },
})

/** A report of lost entries ends when an operator removes or replaces that member, or gives a member its unused id. */
export function isUnresolved(configuration: Configuration, node: NodeId, { directory }: LostEntries): boolean {
  return directory === null ? !isMember(configuration, node) : isMemberDirectory(configuration, node, directory)
}

/** False once the member has been removed or replaced. */
export function isMemberDirectory(
  configuration: Configuration,
  node: NodeId,
  directory: DirectoryId | undefined,
): boolean {
  return isMember(configuration, node) && mayBe(configuration, node, directory)
}
