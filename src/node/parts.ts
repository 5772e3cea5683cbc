import type { Backups } from './cluster/backup.ts'
import type { BlobParts } from './cluster/blobs.ts'
import type { FetchJson } from '../features/security/access/issuer-metadata.ts'
import type { PeopleDirectory } from '../features/security/people/directory.ts'
import type { Revocations } from '../model/identity/caller.ts'
import type { Clock } from '../std/clock.ts'
import type { Random } from '../std/random.ts'
import type { NodeId } from '../model/ids.ts'
import type { OperatingError } from '../model/operating-error.ts'
import type { Metrics } from '../std/metrics.ts'
import type { OperationRegistry } from '../operations/registry.ts'
import type { Dispatch } from '../mcp/calls/dispatch.ts'
import type { Model } from '../features/clients/query/model.ts'
import type { Config } from '../config/schema.ts'
import type { makeGateway } from '../mcp/gateway/gateway.ts'
import type { Log } from '../std/log/log.ts'
import type { ClusterAuthority } from '../features/cluster/enrolment/cluster-authority.ts'
import type { LeaderMover } from '../features/cluster/leadership/leader-mover.ts'
import type { AutopilotDriver } from '../features/cluster/membership/autopilot/autopilot.ts'
import type { ProcessUsage } from '../features/observability/history/process-usage.ts'
import type { Recorder } from '../features/observability/history/recorder.ts'
import type { CatchUp } from '../state/catch-up.ts'
import type { ClientSessions } from '../features/clients/sessions/client-sessions.ts'
import type { ClusterEvents } from '../features/observability/events/cluster-events.ts'
import type { Directory } from '../features/cluster/membership/directory/directory.ts'
import type { Draining } from '../features/cluster/drain/draining.ts'
import type { DrainRequests } from '../features/cluster/drain/requests.ts'
import type { DrainingMembers } from '../features/cluster/drain/draining-members.ts'
import type { NamingDifferences } from '../features/cluster/node-reports/naming-differences.ts'
import type { NodeCommands } from '../features/cluster/membership/changes/node-commands.ts'
import type { Publisher } from '../features/servers/registry/publisher.ts'
import type { SelfReport } from '../features/cluster/node-reports/self-report.ts'
import type { CertificateWatcher } from '../features/security/tls/certificate-watcher.ts'
import type { SelfChecks } from '../features/observability/status/self-checks.ts'
import type { Scaling } from '../features/cluster/scaling/scaling.ts'
import type { Reloader } from '../features/cluster/reload/reloader.ts'
import type { Policies } from './security/policies.ts'
import type { TrustChecks } from './security/trust.ts'
import type { Settings } from './cluster/settings.ts'
import type { NewDisk } from '../features/settings/new-disk.ts'
import type { StoredSettings } from '../features/settings/stored-settings.ts'
import type { Stops } from './shutdown.ts'
import type { ToolCalls } from '../features/clients/tools/tool-calls.ts'
import type { ActiveWork } from '../features/cluster/drain/traffic.ts'
import type { ConsensusHandle } from './cluster/consensus.ts'
import type { PeerNetwork } from './cluster/peer-network.ts'
import type { LocalServers } from '../features/servers/local-servers.ts'
import type { Cluster } from '../features/cluster-state/cluster.ts'
import type { CatalogSource } from '../features/servers/registry/catalog-source.ts'
import type { CallId } from '../model/ids.ts'
import type { Authorizer } from '../features/security/access/authorizer.ts'
import type { ListingLoader } from '../features/security/credentials/personal/listing-loader.ts'
import type { StoredCredentials } from './security/stored-credentials.ts'
import type { SessionSettings } from '../features/clients/sessions/session-settings.ts'
import type { Programs } from '../mcp/upstream/programs.ts'
import type { Tracer } from '../features/observability/tracing/tracer.ts'
import type { WaitingCalls } from '../mcp/calls/waiting-calls.ts'
import type { Load } from '../std/os/load.ts'
import type { Disk } from './disk.ts'
import type { Transit } from '../net/flow/transit.ts'
import type { StoredLimits } from '../model/cluster/stored-limits.ts'
import type { LoadShedder } from '../api/http/load-shedder.ts'
import type { Inventory } from '../features/servers/user-file-inventory/inventory.ts'
import type { ConsequenceWarnings } from './cluster/consequences.ts'
import type { DataOwners } from '../features/user-data-retention/data-owners.ts'
import type { OwnListings } from '../features/clients/listings/own-listings.ts'

/** The parts of a node, by the stage of its start at which they exist. These exist once consensus has started. */
export type NodeBase = {
  readonly config: Config
  readonly version: string
  readonly node: NodeId
  readonly generation: number
  readonly startedAt: number
  readonly clock: Clock
  readonly random: Random
  readonly load: Load
  readonly disk: Disk
  readonly log: Log
  readonly programs: Programs
  readonly fetchJson: FetchJson
  readonly stops: Stops
  readonly failed: (error: OperatingError) => void
  readonly consensus: ConsensusHandle
  readonly cluster: Cluster
  readonly catalog: CatalogSource
  readonly isLeader: () => boolean
  readonly sessions: ClientSessions
  readonly nextCallId: () => CallId
  readonly waiting: WaitingCalls
  readonly traffic: ActiveWork
  readonly shedder: LoadShedder
  readonly transit: Transit
  readonly drainingMembers: DrainingMembers
  readonly catchUp: CatchUp
  readonly reloader: Reloader
  readonly events: ClusterEvents
  readonly metrics: Metrics
  readonly tracer: Tracer
  readonly operations: OperationRegistry
  readonly access: Authorizer
  readonly people: PeopleDirectory
  readonly dataOwners: DataOwners
  readonly revocations: Revocations
  readonly storedCredentials: StoredCredentials
  readonly authority: ClusterAuthority
  readonly storedSettings: StoredSettings
  readonly newDisk: NewDisk
}

/** The parts that exist once the peer listener is open. */
export type NodeNetwork = NodeBase & {
  readonly draining: Draining
  readonly servers: LocalServers
  readonly peers: PeerNetwork
  readonly selfChecks: SelfChecks
  /** Null without TLS. */
  readonly certificates: CertificateWatcher | null
  readonly storedLimits: StoredLimits
} & BlobParts

export type MembershipParts = {
  readonly selfReport: SelfReport
  readonly namings: NamingDifferences
  readonly directory: Directory
  readonly publisher: Publisher
  readonly autopilot: AutopilotDriver
  readonly leaderMover: LeaderMover
  readonly nodeCommands: NodeCommands
  readonly drains: DrainRequests
}

/** Everything that a feature can be wired to. */
export type NodeParts = NodeNetwork &
  MembershipParts & {
    readonly backups: Backups
    readonly calls: Dispatch
    readonly toolCalls: ToolCalls
    readonly listingLoader: ListingLoader
    readonly ownListings: OwnListings
    readonly policies: Policies
    readonly fileInventory: Inventory
    readonly consequences: ConsequenceWarnings
    readonly trust: TrustChecks
    readonly settings: Settings
    readonly history: { readonly recorder: Recorder; readonly processes: ProcessUsage }
    readonly model: Model | undefined
    /** Null unless the node is a pod of `cluster.statefulSet`. */
    readonly scaling: Scaling | null
    readonly sessionSettings: SessionSettings
    readonly gateway: ReturnType<typeof makeGateway>
  }

/** What a wiring function takes: the parts that it names, and the node's identity, configuration and ports. */
export type Parts<Names extends keyof NodeParts> = Pick<NodeParts, Ambient | Names>

type Ambient = 'node' | 'generation' | 'version' | 'config' | 'clock' | 'random' | 'load' | 'disk' | 'log' | 'stops'
