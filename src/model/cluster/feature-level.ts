/**
 * During a rolling upgrade, old and new nodes share one log. So anything that an old node would misunderstand waits for
 * a feature level, which the cluster raises once all members support it. This file lists what each level allows.
 */
import { OperatingError } from '../operating-error.ts'

/** The highest feature level that this build supports. A level is frozen once a release has it. */
export const supportedFeatureLevel = 14

/**
 * The level of the previous release. No node that supports less may connect, and no command is proposed below it
 * (state/level-gate.ts). So features never check for this level or a lower one.
 */
export const lowestFeatureLevel = 13

/** The steps by which a cluster below `lowestFeatureLevel` gets to this release. */
export const stopAllSteps = 'save a backup, stop all nodes, install the new release on each, and start them'

/**
 * The level that each behaviour needs. Rows up to `lowestFeatureLevel` serve the replay of old logs. Code that checks
 * the cluster's level names a row of this table, never a number.
 */
export const levelOf = {
  /** A node halts on a command that it does not know, instead of skipping it. */
  haltOnUnknownCommand: 2,

  /** Invitations, rotated and fresh keys, and a revocation that the log refuses for the last admin. */
  people: 5,
  /** `clientDocuments` and `refreshGraceMs` of the authorization server. */
  refreshGrace: 5,
  /** An upload records who sent it. */
  uploaders: 5,
  /** A snapshot holds the equal listings of a server's replicas once. */
  sharedListings: 5,
  /** Idempotency keys and sessions record whom they are charged to. */
  holders: 5,

  /** The cluster records which names a protected server has served, and which servers an operator has disabled. */
  protectedNames: 6,
  /** The cluster records which secrets of a key have leaked, and the authors of groups, workflows and join tokens. */
  holdings: 6,
  /** Roles, the issuer, the sign-in client, policies, alerts and the model can be stored in the cluster. */
  storedSettings: 6,
  /** Time in which the cluster could not listen does not count towards a session's idle timeout. */
  sessionsOutlastOutages: 6,
  /** The cluster records which set of files manages an object. */
  managedObjects: 6,
  /** `auth.jwt.roleMap` and `nameClaim`. */
  roleMap: 6,
  /** The list of people, their removal, and a change of a key's roles. */
  directory: 6,
  /** The cluster records which disks hold usage. */
  usage: 6,
  /** The cluster closes the audit checkpoints of a node that it removes. */
  closedAuditChains: 6,
  /** The authorization server accepts identity assertions. */
  assertions: 6,
  /** `volume.per`, and the volumes of users. */
  userVolumes: 6,
  /**
   * A client that was served by a replaced process stays marked, even if another node writes its record at that time.
   */
  lastingMarks: 6,
  /** Removed servers and the data of expired keys are kept. Nodes list, move and delete users' files for each other. */
  keptFiles: 7,

  /** `auth.jwt.subjectClaim`. */
  subjectClaim: 7,
  /** Assertions have an issuer, a subject claim and scopes of their own, and their clients need no secret. */
  assertionOptions: 7,

  /** A claim of `apply` records where its files come from. */
  claimSources: 7,
  /** `schedule.paused` in a workflow's file. */
  declaredPause: 7,

  /** The secrets of webhooks, and what nodes tell each other of deliveries. */
  webhooks: 7,
  /** The tasks within other tasks, and the sessions of single runs. */
  nestedWorkflows: 7,

  /** The deduplication keys of `once`, and the values of `remember`. */
  workflowMemory: 8,
  /** Each workflow has a record that outlives its runs, and alert rules that read it. */
  workflowRecords: 8,
  /** The history of a server records which tools came and went, and nodes tell who has used given tools. */
  toolHistory: 8,
  /** Nodes report that a version has run, and a failed update returns to the last one that has. */
  provenVersions: 8,
  /** The cluster records which servers a node was running when it went down. */
  absences: 8,
  /** A user's volume records how its server finds it. */
  volumeAccess: 8,
  /** Servers with `api`, and their compiled OpenAPI documents. */
  httpApis: 8,
  /** Nodes relay pushed events, and the cluster records who owns a subscription at an HTTP server. */
  events: 8,

  /** Attempts and tasks record what their calls have done, and a termination frees the keys without a write. */
  recordedEffects: 9,

  /** Autopilot makes a dead voter a learner. The cluster records since when a member is down, and why one was removed. */
  demotion: 10,
  /** The cluster has a CA of its own, and gives a joining machine its id, certificate and settings. */
  enrolment: 10,
  /** Autopilot moves a far leader. The cluster records when it last did, and which leader an operator has chosen. */
  leaderMoves: 10,

  /** The Raft configuration records each member's data directory, and a join token records the machines that used it. */
  directoryIds: 11,
  /** The package below an upload's `node_modules` that holds the command's script lives in the server's volume. */
  storedModules: 11,
  /** The cluster records the fingerprints of its earlier secrets. */
  usedSecrets: 11,

  /** Snapshots list their terms. The cluster records each member's latest start, and those with another history. */
  histories: 12,
  /** `questions` in a server's entry, and the record of the shared servers that have asked one. */
  questions: 12,
  /** A schedule or webhook records that a restore has paused it. */
  restorePauses: 12,

  /** A volume's record has the path at which a sandbox shows it, and `/tmp` is a folder of a home. */
  volumePaths: 14,
  /** An install goes on when another node takes its job over, and the first one to succeed counts. */
  parallelInstalls: 14,
  /** `audit.arguments` can be stored in the cluster. */
  storedAuditArguments: 14,
  /** A version of a workflow records that a null in a text is an error. */
  nullInText: 14,
  /** A result with a team's secret is blocked, unless `publicValues` names that. */
  blockedSecrets: 14,
  /** With authentication, a command in a node's file serves only admins until its entry is complete. */
  completeEntries: 14,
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
  if (featureLevel >= Math.max(clusterLevel, lowestFeatureLevel)) return null
  if (clusterLevel < lowestFeatureLevel)
    return new OperatingError(
      'incompatible-version',
      `node ${node} supports feature level ${featureLevel}, but the newer release runs only beside level ${lowestFeatureLevel} or above; ${stopAllSteps}`,
    )
  return new OperatingError(
    'incompatible-version',
    `node ${node} supports feature level ${featureLevel}, but the cluster is at level ${clusterLevel}; upgrade Quorate on ${node} and start it again`,
  )
}
