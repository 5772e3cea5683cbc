import { memberIdsOf } from '../../cluster/raft/quorum.ts'
import type { NodeId } from '../../model/ids.ts'
import type { FileSection } from '../../state/file-section.ts'
import { ReconcileLoop } from '../../state/reconcile-loop.ts'
import type { NodeBase, Parts } from '../parts.ts'

/**
 * Gives a section every reload of its key, and keeps it replicated. Returns a function that asks for another attempt.
 */
export function wireFileSection<Key extends 'auth' | 'groups' | 'policies'>(
  parts: Parts<'catchUp' | 'consensus' | 'reloader'>,
  key: Key,
  section: FileSection<unknown> & { reload(section: NodeBase['config'][Key]): void },
): () => void {
  const { catchUp, consensus, reloader, stops } = parts
  let hasReplicated = false
  const loop = new ReconcileLoop(async () => {
    // Against an old state, an unchanged file could pass for the latest change.
    if (!catchUp.isDone) return loop.trigger(recheckMs)
    await section.replicate(configuredMembers(parts))
    hasReplicated = true
  }, parts)
  stops.add(`${key}-section`, () => loop.stop())
  section.onChanged(() => loop.trigger())
  consensus.onNews(() => loop.trigger(hasReplicated ? recheckMs : 0))
  consensus.levels.onRaised(() => {
    section.levelRaised()
    loop.trigger()
  })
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
