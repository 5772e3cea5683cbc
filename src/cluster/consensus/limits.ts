/**
 * Limits of the consensus loop. An append request that exceeds one is treated as lost, and a proposal is refused. Input
 * between two event loop ticks is bounded by the socket buffers and the thread port's limits.
 */
import { windowPartBytes } from '../../net/flow/delay-window.ts'

const MiB = 1024 * 1024

/** Per append request. A larger entry is sent alone. */
export const appendBytesMax = 1 * MiB
export const proposalBytesMax = 2 * MiB
/** Maximum uncommitted bytes on the leader. */
export const uncommittedBytesMax = 32 * MiB
/** Append requests in flight per member. The bytes fit in the lane's send buffer. */
export const inflightMax = 256
export const inflightBytesMax = 4 * MiB
/**
 * Append requests in flight to a member that answers within a tick. The limit is low so that further entries wait and
 * form a batch, which the member has when its disk finishes the previous one. It does not apply to a distant member,
 * where that wait would cost a write most of a second round trip.
 */
export const inflightNewMax = 4
/** How long a leader holds proposals for its next round (round-pacer.ts). It holds at most `appendBytesMax`. */
export const roundHoldMs = 10
/** With this many uncommitted entries, a leader is under load and paces its rounds. */
export const largeRoundEntries = 8
/** Bytes of commands per frame of forwarded proposals. Any one of them keeps the others in the leader's memory. */
export const proposalFrameBytesMax = 64 * 1024
/** Maximum entries delivered to the state machine but not yet applied. At the limit, a leader refuses proposals. */
export const unappliedEntriesMax = 65_536
/** Maximum pending proposals and reads of this node. */
export const pendingProposalsMax = 4096
export const pendingReadsMax = 4096
/**
 * Entries kept in the log after a snapshot, for slightly lagging members: half of `snapshotEntries`, up to this limit.
 */
export const trailingEntriesMax = 5000

/** Snapshot transfers: the chunk size, and the rate limit across all peers. */
export const snapshotChunkBytes = windowPartBytes
export const snapshotBytesPerSecond = 64 * MiB
/** In election timeouts: when to repeat an unanswered offer, and when a stalled transfer fails. */
export const snapshotOfferTimeouts = 2
export const snapshotFailTimeouts = 10

/** Maximum peers dialed. */
export const learnedPeersMax = 256

/** Status intervals: the minimum between changes, the interval while the log advances, and the idle refresh. */
export const statusIntervalMs = 50
export const statusProgressMs = 250
export const statusRefreshMs = 1000

/** Sync durations retained, and their window, which matches the lifetime of a gossiped report. */
export const syncTimesMax = 1024
export const syncWindowMs = 5000

/** Free space is measured at this interval, and also after a quarter of the reserve has been written. */
export const freeSpaceIntervalMs = 1000
/** A full disk accepts entries again once free space exceeds the reserve by this fraction. */
export const freeSpaceSlack = 0.25
/**
 * Fractions of the reserve: what a full follower may still use to commit in-flight entries, and what must stay free.
 */
export const spareShare = 0.25
export const untouchedShare = 0.5

/** Duration of one scrub round over the log and snapshot: 1% per minute. */
export const scrubRoundMs = 100 * 60_000
/** The minimum delay between scrub slices, and the delay when writes are waiting. */
export const scrubDelayMs = 1000
/** The delay between slices in the first round, whose size is not yet known. */
export const scrubFirstDelayMs = 10_000
/** Maximum rewrites of the same entries before a clean round. The corrupt copy may take a while to disappear. */
export const repairsMax = 10
/** Maximum entries per repair write. */
export const repairEntriesMax = 256

/** Ticks per Raft heartbeat. */
export const heartbeatTicks = 2
/** Ticks between resends of bootstrap messages. */
export const bootstrapResendTicks = 10

/** Maximum proposals posted to the consensus thread that have not reached the loop. */
export const portProposalsMax = 8192
export const portBytesMax = 64 * MiB
/** The main thread reports its applied index after this many entries or ms. */
export const appliedLagMax = 1024
export const appliedLagMs = 100
/** The thread acknowledges proposals along with committed entries, or separately after this many proposals or bytes. */
export const takenProposalsMax = 1024
export const takenBytesMax = 4 * MiB
/** How long a leader waits for an append to carry a new commit index before it sends the index alone. */
export const commitAnnounceMs = 5
/** Committed entries that this node did not propose are posted at most once in this time, or at this count. */
export const committedHoldMs = 10
export const heldEntriesMax = 1024
/** Maximum unanswered read requests to the thread. */
export const portReadsMax = 8192
/** A stopping leader waits for its successor for this fraction of the election timeout, up to the maximum. */
export const successorWaitShare = 0.5
export const successorWaitMsMax = 2000
/** The thread is terminated if it has not exited by then. */
export const stopDeadlineMs = 5000

/** In election timeouts: how long a node that has diverged goes on saying so, and how long a dispute lasts at least. */
export const historyGraceTimeouts = 3
/** A dispute about the history ends if its other side is not seen for this long. A refused node dials every 3 s. */
export const historyDisputeMs = 10_000
