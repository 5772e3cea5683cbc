/**
 * Forms the cluster of `quorate create`, once. It runs the first node for a moment with a secret and `bootstrapExpect`.
 * The node's configuration file has neither, so it can never form a second cluster, even on an empty disk.
 */
import type { Config } from '../config/schema.ts'
import type { AuthorityNames } from '../features/cluster/enrolment/cluster-authority.ts'
import type { PemPair } from '../features/security/tls/authority.ts'
import type { ClusterId } from '../model/ids.ts'
import { assert } from '../std/assert.ts'
import { startNode } from './node.ts'
import type { NodeParts } from './parts.ts'

export type Founding = {
  readonly version: string
  readonly authority: PemPair
  readonly names: AuthorityNames
  readonly signal: AbortSignal
}

/** Calls `use` while the node serves, and stops it. */
export async function foundCluster<Result>(
  config: Config,
  { version, authority, names, signal }: Founding,
  use: (clusterId: ClusterId) => Promise<Result>,
): Promise<Result> {
  const [attached, caughtUp] = [Promise.withResolvers<NodeParts>(), Promise.withResolvers<void>()]
  const node = await startNode(config, {
    version,
    isNameGiven: true,
    stopAsked: signal,
    attach: (parts) => {
      attached.resolve(parts)
      return undefined
    },
    onCaughtUp: () => caughtUp.resolve(),
    onFatal: (error) => caughtUp.reject(error),
    onLeft: () => undefined,
  })
  try {
    await caughtUp.promise
    const parts = await attached.promise
    await parts.authority.store(authority, names)
    const { clusterId } = parts.consensus.status()
    assert(clusterId !== null, 'a node that has caught up belongs to a cluster')
    return await use(clusterId)
  } finally {
    await node.stop()
  }
}
