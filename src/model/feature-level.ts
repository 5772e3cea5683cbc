import { OperatingError } from './operating-error.ts'

/** The highest feature level that this build supports. A level is frozen once a release has it. */
export const supportedFeatureLevel = 5

/** The level that each behaviour needs. Code that checks the cluster's level names a row of this table, never a number. */
export const levelOf = {
  /** `lostState`, `placement.users`, and what nodes tell each other about users' processes. */
  userProcesses: 5,
} as const

/** What a node announces in its handshake. The first release sends neither field. */
export type LevelSupport = {
  /** The highest level that the node supports. Absent: 1. */
  readonly featureLevel?: number | undefined
  /** Its `cluster.featureLevelMax`, if set. */
  readonly featureLevelMax?: number | undefined
}

/** The refusal for a node that is too old for the cluster, or null. The code is one that every release knows. */
export function refuseOutdated(
  { node, featureLevel = 1 }: LevelSupport & { readonly node: string },
  clusterLevel: number,
): OperatingError | null {
  if (featureLevel >= clusterLevel) return null
  return new OperatingError(
    'incompatible-version',
    `node ${node} supports feature level ${featureLevel}, but the cluster is at level ${clusterLevel}; upgrade Quorate on ${node} and start it again`,
  )
}
