/**
 * During a rolling upgrade, old and new nodes share one log. So anything that an old node would misunderstand waits for
 * a feature level, which the cluster raises once all members support it. This file lists what each level allows.
 */
import { OperatingError } from '../operating-error.ts'

/** The highest feature level that this build supports. A level is frozen once a release has it. */
export const supportedFeatureLevel = 13

/**
 * The level of the previous release. No node that supports less may connect, and no command is proposed below it
 * (state/level-gate.ts). So features never check for this level or a lower one.
 */
export const lowestFeatureLevel = 12

/** The steps by which a cluster below `lowestFeatureLevel` gets to this release. */
export const stopAllSteps = 'save a backup, stop all nodes, install the new release on each, and start them'

/**
 * The level that each behaviour needs. Code that checks the cluster's level names a row of this table, never a number.
 */
export const levelOf = {
  /** Links between nodes use TLS. */
  peerTls: 2,
  /** Nodes answer RPCs. */
  peerRpc: 2,
  /** Consensus links carry watermark frames. */
  watermarks: 2,
  /** Nodes can require credentials, and tell each other whether they do. */
  authentication: 2,
  /** A node halts on a command that it does not know, instead of skipping it. */
  haltOnUnknownCommand: 2,

  /** A leaving replica or a draining node serves its open sessions, and gets no new ones. */
  sessionDrain: 3,
  /** Canary processes, their diagnostics, and rollbacks. */
  rollouts: 3,
  /** Nodes declare their sandbox and all their guards. */
  sandbox: 3,
  /** Named and personal credentials. */
  storedCredentials: 3,
  /** The access policy holds the sealed sign-in settings. */
  dashboardLogin: 3,
  /** `auth.jwt.audienceClaim`. */
  audienceClaim: 3,
  /** Calls are held for approval. */
  approvals: 3,
  /** Large answers of calls with an idempotency key are stored as blobs. */
  answerBlobs: 3,
  /** Secret inputs of a run are sealed, and calls say whether they may contain one. */
  secretInputs: 3,
  /** A step calls a tool as an MCP task. */
  toolTasks: 3,
  /** A workflow is changed only if it has a given digest. */
  conditionalDefine: 3,
  /** The functions that the expressions of policies and groups may call. */
  ruleFunctions: 3,
  /** A retry names the steps that it repeats. */
  plannedRetry: 3,

  /** Held calls and stored answers belong to the caller instead of its name, and all answers are sealed. */
  callerIdentity: 4,
  /** Roles that are restricted to groups, `auth.jwt.claims` and the authorization server. */
  extendedAuth: 4,
  /** Policies read `principal.claims`. */
  claimsInPolicies: 4,
  /** The start of a run is held for approval. */
  heldRunStarts: 4,
  /** Nodes list tools for one caller. */
  ownToolLists: 4,
  /** A group has `defaults`. */
  groupDefaults: 4,
  /** A run of a definition that is not stored. */
  unstoredRuns: 4,
  /** Uploaded packages. */
  uploads: 4,
  /** Nodes declare what their sandbox cannot enforce. */
  sandboxLimitations: 4,
  /** A volume is handed over, and placement follows its claim. */
  volumeHandOver: 4,
  /** File names in a volume that are not UTF-8. Earlier releases would restore them as other bytes. */
  rawFileNames: 4,
  /** Nodes report the files that a server would lose in a move. */
  dataWarnings: 4,
  /** Nodes exchange blob inventories, announce voter changes and gossip the blobs that they lack. */
  blobInventory: 4,
  /** A drain keeps its timeout. */
  forcedDrain: 4,
  /** A draining node gossips that it closes, and why it cannot leave. */
  drainGossip: 4,
  /** A node gossips why its reload failed. */
  reloadGossip: 4,
  /** Nodes answer the RPCs that grow and shrink the cluster. */
  scaling: 4,
  /** Forwarded commands share a frame. */
  proposalFrames: 4,

  /** `lostState`, `placement.users`, and what nodes tell each other about users' processes. */
  userProcesses: 5,
  /** A node answers whether its published failure still stands. */
  failureChecks: 5,
  /** Consensus links carry readings of the system clock. */
  clockReadings: 5,
  /** Large frames of calls cross between nodes in parts. */
  callParts: 5,
  /** Invitations, rotated and fresh keys, and a revocation that the log refuses for the last admin. */
  people: 5,
  /** `clientDocuments` and `refreshGraceMs` of the authorization server. */
  refreshGrace: 5,
  /**
   * A context says that its run is one-off, or confined to a group. The start of a one-off run is held for approval.
   */
  runBounds: 5,
  /** An upload records who sent it. */
  uploaders: 5,
  /** The name of a protected server stays protected after an operator has removed it. */
  reservedNames: 5,
  /** A snapshot holds the equal listings of a server's replicas once. */
  sharedListings: 5,
  /** A task records that its server answered for one user. */
  privateTasks: 5,
  /** Nodes tell each other what their sandboxes have refused. */
  refusals: 5,
  /** Idempotency keys and sessions record whom they are charged to. */
  holders: 5,

  /**
   * Every node applies a change to running processes if they could not tell, and says whose processes another would
   * replace.
   */
  liveSettings: 6,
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
  /** A node asks for progress itself if the server's entry writes `timeoutMaxMs`. */
  ownProgress: 6,
  /** The cluster records which disks hold usage. */
  usage: 6,
  /** `${QUORATE_PACKAGE}` in a server's entry. */
  packageVariable: 6,
  /** The cluster closes the audit checkpoints of a node that it removes. */
  closedAuditChains: 6,
  /** The authorization server accepts identity assertions. */
  assertions: 6,
  /** `volume.per`, and the volumes of users. */
  userVolumes: 6,
  /** A node that is stopping keeps its users' calls until their next processes run. */
  handOverAtStop: 6,
  /** A node gossips that it is stopping, which tells its stop from a drain that has just begun or been cancelled. */
  announcedStops: 6,
  /** A drained node gossips which requests it has seen. */
  drainedAt: 6,
  /** A small blob is sent to the voters with the request to store it. */
  sentBlobs: 6,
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
  /** A node gossips that it cannot fetch an issuer's keys, or has ignored an assertion's scopes. */
  issuerGossip: 7,

  /** A claim of `apply` records where its files come from. */
  claimSources: 7,
  /** The cluster keeps the earlier versions of a workflow. */
  workflowHistory: 7,
  /** `schedule.paused` in a workflow's file. */
  declaredPause: 7,
  /** The list of people records which groups gave a user's roles. */
  roleGrounds: 7,
  /** Nodes tell each other of the alert `disk_slow`. */
  slowDiskAlert: 7,
  /** A node tries a new version of a personal server with the users of other nodes. */
  trialUsers: 7,
  /** Nodes tell each other their servers' use of CPU, memory and disk. */
  serverLoad: 7,

  /** The secrets of webhooks, and what nodes tell each other of deliveries. */
  webhooks: 7,
  /** A run records that it was cancelled together with its tool call. */
  cancelledCalls: 7,
  /** The tasks within other tasks, and the sessions of single runs. */
  nestedWorkflows: 7,

  /** A retry continues kept steps inside a repeated block, and replaces a changed compensation. */
  exactRetries: 8,
  /** A task records that a cancellation interrupted its call. */
  interruptedTasks: 8,
  /** The history of a workflow records whether each version declared `schedule.paused`. */
  pausedVersions: 8,
  /** Attempts and tasks record a server's refusal, and the wait that it asks for. */
  serverWaits: 8,
  /** A node tells a run's owner how many attempts of paced items it wants. */
  itemQueues: 8,
  /** The deduplication keys of `once`, and the values of `remember`. */
  workflowMemory: 8,
  /** A call says that it was authorized by a file that is not replicated yet. */
  localRules: 8,
  /** Each workflow has a record that outlives its runs, and alert rules that read it. */
  workflowRecords: 8,
  /** Nodes search their stored calls for each other, and name the clients. */
  storedCalls: 8,
  /** The history of a server records which tools came and went, and nodes tell who has used given tools. */
  toolHistory: 8,
  /** The owner of a run records when the run has ended. */
  runEndTimes: 8,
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

  /** Tasks, child runs and the memory record that a value was masked that may be no secret. */
  maskedSettings: 9,
  /** Attempts and tasks record what their calls have done, and a termination frees the keys without a write. */
  recordedEffects: 9,
  /** A definition prolongs the stored deduplication keys of `once`. */
  prolongedKeys: 9,
  /** A run records that an approver has rejected its child. */
  rejectedChildren: 9,
  /** A delivery that was lost under `webhook.key` is also known by its request. */
  lossAliases: 9,
  /** Members relay links for each other, and gossip their broken ones. The alert `link_down`. */
  linkRelays: 9,
  /** Nodes gossip which HTTP APIs are down. */
  apiOutages: 9,
  /** A step gives its files to an HTTP API, without `step.dir` or `step.url`. */
  streamedFiles: 9,
  /** Nodes tell each other why the attempts of their calls went where they did. */
  routeReasons: 9,

  /** Autopilot makes a dead voter a learner. The cluster records since when a member is down, and why one was removed. */
  demotion: 10,
  /** A session records the distances of the node that opened it. */
  sessionDistances: 10,
  /** A node asks another to start a server first, because a call waits for it. */
  awaitedStarts: 10,
  /** A node keeps the chunks of a snapshot that arrive before it has requested them. */
  snapshotWindows: 10,
  /** A node answers whether its file has changed a server's entry since the last reload. */
  changedEntries: 10,
  /** A stored OAuth login records the granted scope, and that the server refuses its tokens. */
  loginFindings: 10,
  /** Tasks and the record of a workflow name the settings whose values were masked in a result. */
  maskedResults: 10,
  /** An attempt reports the wait that an HTTP API has named in an error. */
  errorWaits: 10,
  /** A new version of a workflow keeps a scheduled time that is due, if its schedule has the same times. */
  dueFirings: 10,
  /** The cluster has a CA of its own, and gives a joining machine its id, certificate and settings. */
  enrolment: 10,
  /** A list of sessions asks the other nodes for the time of each session's last request. */
  lastRequests: 10,
  /** Nodes tell each other of the alert `backup_failed`, and stored settings may name it. */
  backupAlert: 10,
  /** A relay asks a target that has dialled it to open the second half of a tunnel too. */
  relayCallbacks: 10,
  /** Autopilot moves a far leader. The cluster records when it last did, and which leader an operator has chosen. */
  leaderMoves: 10,

  /** The Raft configuration records each member's data directory, and a join token records the machines that used it. */
  directoryIds: 11,
  /** Tasks record a write of `[redacted]`, and a run warns of a masked credential only after such a write. */
  placeholderWrites: 11,
  /** The package below an upload's `node_modules` that holds the command's script lives in the server's volume. */
  storedModules: 11,
  /** Every member gossips its failed checks of itself, such as a full disk. */
  selfChecks: 11,
  /** The cluster records the fingerprints of its earlier secrets. */
  usedSecrets: 11,

  /** Snapshots list their terms. The cluster records each member's latest start, and those with another history. */
  histories: 12,
  /** A node gossips that it has had all blobs since its start. It does so at any level of the cluster. */
  confirmedBlobs: 12,
  /** `questions` in a server's entry, and the record of the shared servers that have asked one. */
  questions: 12,
  /** Nodes gossip that a server's calls all fail, and stored settings may name the alert `server_calls_failing`. */
  failingCalls: 12,
  /** The cluster installs the dependencies of an upload. */
  uploadInstalls: 12,
  /** A schedule or webhook records that a restore has paused it. */
  restorePauses: 12,

  /** Under `isolation: auto`, the callers without a process of their session get one for each credential. */
  separateUsers: 13,
  /** A checkpoint holds placeholders for a package's files, so the size of code no longer keeps it out of a volume. */
  codeOutsideCheckpoints: 13,
  /** Without authentication, the one user gets a user's volume. */
  anonymousVolumes: 13,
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
