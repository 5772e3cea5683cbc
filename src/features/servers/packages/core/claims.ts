/**
 * Decides how long a node waits before it claims a job, which is one install of a package. Every node that could run
 * the server applies these rules. If several claim the same job, the order of the log decides. A job is taken
 * over only if none of the nodes that work on it responds, because each further attempt makes a busy cluster busier.
 */
import { openClaimsOf, type Claim, type Job } from '../../registry/state/packages.ts'
import { doubledDelay } from '../../../../std/backoff.ts'

export type Candidate = {
  readonly node: string
  /** It runs the server, so its kind of machine is needed first. */
  readonly isHost: boolean
  readonly hasInstaller: boolean
  /** False for the search for a newer package, whose failure is final. */
  readonly retries: boolean
  readonly timeoutMs: number
  /** Whether the process that has claimed the job is still there. */
  readonly isAlive: (claim: Claim) => boolean
}

/** The node claims the job once it has seen `situation` for `afterMs`. */
export type InstallTurn = { readonly situation: string; readonly afterMs: number }

/** For a job that this node is not working on. Null: it leaves the job alone. */
export function claimOf(job: Job | undefined, candidate: Candidate): InstallTurn | null {
  const { node, isHost, hasInstaller, retries, timeoutMs, isAlive } = candidate
  // A node without npm or uv tries last, so that a cluster without any still reports an error.
  const turnMs = !hasInstaller ? withoutInstallerMs : isHost ? 0 : standbyMs
  if (job === undefined) return { situation: 'open', afterMs: turnMs }
  const { attempt, isRunning, failures } = job
  if (openClaimsOf(job).some((claim) => claim.node !== node && isAlive(claim)))
    return { situation: `${attempt} running`, afterMs: timeoutMs + overdueMs + turnMs }
  if (isRunning && job.node === node) return { situation: `${attempt} lost`, afterMs: 0 }
  if (isRunning) return { situation: `${attempt} gone`, afterMs: goneMs + turnMs }
  if (!retries) return null
  // The cause may lie in the node that has failed, so the others go first.
  const lastMs = job.node === node ? 2 * standbyMs : 0
  return { situation: `${attempt} failed`, afterMs: doubledDelay(retryMs, failures, retryMaxMs) + turnMs + lastMs }
}

const standbyMs = 750
const withoutInstallerMs = 8000
/** A link that only reconnects must not cause a second install. */
const goneMs = 3000
const overdueMs = 60_000
const retryMs = 5000
const retryMaxMs = 600_000
