/**
 * Three sections of a node's file are replicated to the other nodes: `auth`, `groups` and `policies`. This file passes
 * each reload to such a section, and replicates it again whenever it or the cluster has changed.
 */
import { memberIdsOf } from '../../cluster/raft/quorum.ts'
import type { NodeId } from '../../model/ids.ts'
import type { FileSection } from '../../state/file-section.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { NodeBase, Parts } from '../parts.ts'

/** Returns a function that asks for another attempt to replicate the section. */
export function wireFileSection<Key extends 'auth' | 'groups' | 'policies'>(
  parts: Parts<'catchUp' | 'consensus' | 'reloader'>,
  key: Key,
  section: FileSection<unknown> & { reload(section: NodeBase['config'][Key]): void },
): () => void {
  const { catchUp, consensus, reloader, stops } = parts
  let hasReplicated = false
  const loop = new ReconcileLoop(async () => {
    // Wait until the state is current. Compared with an old state, an unchanged file could look like a new change.
    if (!catchUp.isDone) return loop.trigger(recheckMs)
    await section.replicate(configuredMembers(parts))
    hasReplicated = true
  }, parts)
  stops.add(`${key}-section`, () => loop.stop())
  section.onChanged(() => loop.trigger())
  consensus.onNews(() => loop.trigger(hasReplicated ? recheckMs : 0))
  reloader.handle([key], (config) => () => {
    section.reload(config[key])
    loop.runNow()
  })
  loop.trigger()
  return () => loop.trigger()
}

export function configuredMembers({ consensus }: Parts<'consensus'>): NodeId[] {
  return memberIdsOf(consensus.status().raft?.configuration)
}

const recheckMs = 500
