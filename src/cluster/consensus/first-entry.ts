import { decodeConfiguration } from '../raft/configuration.ts'
import type { Configuration } from '../raft/configuration.ts'
import type { Entry } from '../raft/entry.ts'
import type { StoredNode } from '../storage/log-store.ts'
import { OperatingError } from '../../model/operating-error.ts'

/**
 * Determines the log's cluster from its snapshot or first entry. Throws `storage-failed` if neither names one, or if
 * the data directory is bound to another cluster.
 */

/** Null while there is no log. */
export function initialConfiguration(
  stored: Pick<StoredNode, 'entries' | 'snapshot' | 'promise' | 'joined'>,
): Configuration | null {
  const { entries, snapshot, promise, joined } = stored
  const [first] = entries
  const configuration = snapshot?.configuration ?? (first === undefined ? null : configurationOfEntry(first))
  const bound = promise?.clusterId ?? joined
  if (configuration !== null && bound !== null && bound !== configuration.clusterId) {
    throw new OperatingError(
      'storage-failed',
      `cannot start: the log belongs to cluster ${configuration.clusterId}, but the data directory is bound to ${bound}: restore the data directory`,
    )
  }
  return configuration
}

export function configurationOfEntry(first: Entry): Configuration {
  const configuration = first.kind === 'configuration' ? decodeConfiguration(first.data) : undefined
  if (configuration !== undefined) return configuration
  throw new OperatingError(
    'storage-failed',
    `cannot start: entry 1 must be the cluster's configuration, but the log begins with another entry at index ${first.index}: restore the data directory`,
  )
}
