import type { HealthCheckPolicy } from '../../../model/server/configured-server.ts'
import type { Clock } from '../../../std/clock.ts'
import { within } from '../../../std/within.ts'
import { rpcCodes } from '../../protocol/json-rpc.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import type { LinkSource } from '../connection/link.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'
import type { ConnectionOutcome } from '../connection/pending-request.ts'
import { repeatWaitMaxMs } from '../connection/repeat-delays.ts'
import { errorStatusIn } from '../connection/unanswered.ts'

/**
 * Performs the health checks of one connection. A server that does not support `ping` is asked for its tools instead.
 */
export class HealthProbe {
  readonly #options: ProbeOptions
  readonly #unanswered = new Set<Promise<ConnectionOutcome>>()

  constructor(options: ProbeOptions) {
    this.#options = options
  }

  /** Resolves with null if the check passed. */
  async check(): Promise<ProbeFailure | null> {
    const { policy, links, ping, stopped, connection, clock } = this.#options
    if (policy.method === 'http' && links.check !== undefined) {
      const reason = await links.check(policy.path ?? '/health', policy.timeoutMs, stopped)
      return reason === null ? null : { reason, isSilent: false }
    }
    const wait = connection.requestedWait
    // A server that limits its rate has just shown that it answers.
    if (wait?.status === 429 && clock.monotonic() < wait.at + Math.min(wait.ms, repeatWaitMaxMs)) return null
    if (policy.method === 'resources') return this.#evaluate('resources/list', await this.#send('resources/list'))
    if (policy.method === 'list' || ping.isSupported === false)
      return this.#evaluate('tools/list', await this.#send('tools/list'))
    const answer = await this.#send('ping')
    if (answer !== 'late' && errorStatusIn(answer)?.status === 429) return null
    if (ping.isSupported === true) return this.#evaluate('ping', answer)
    // Servers refuse an unknown method, ignore it, or exit. None of that says whether they are healthy.
    ping.isSupported = false
    return this.check()
  }

  /** A late request stays open: a busy server will answer it, and some servers mishandle cancellations. */
  async #send(method: string): Promise<ConnectionOutcome | 'late'> {
    const { connection, clock, policy, stopped } = this.#options
    let [request] = this.#unanswered
    if (request === undefined || this.#unanswered.size < unansweredMax) {
      const sent = connection.probe(method, Math.max(policy.timeoutMs, unansweredMs), stopped)
      this.#unanswered.add(sent)
      void sent.then(({ kind }) => {
        this.#unanswered.delete(sent)
        if (method === 'ping' && kind === 'result') this.#options.ping.isSupported = true
      })
      request = sent
    }
    return within(request, { clock, ms: policy.timeoutMs, cancelled: stopped })
  }

  #evaluate(method: string, answer: ConnectionOutcome | 'late'): ProbeFailure | null {
    if (answer === 'late')
      return { reason: `no response to ${method} within ${this.#options.policy.timeoutMs} ms`, isSilent: true }
    if (answer.kind === 'unknown' || answer.kind === 'not-sent') return { reason: answer.error.message, isSilent: true }
    // The queue for a server's stdin fills only if the server does not read.
    if (answer.kind === 'rejected' && answer.error.code === 'overloaded')
      return { reason: answer.error.message, isSilent: true }
    if (answer.kind === 'error' && errorCodeOf(answer.error) === rpcCodes.internalError)
      return { reason: `${method} returned an internal error`, isSilent: false }
    // The method may be the default for all servers, and one without resources has shown that it answers.
    if (method === 'resources/list' && answer.kind === 'error' && errorCodeOf(answer.error) !== rpcCodes.methodNotFound)
      return { reason: `${method} returned an error`, isSilent: false }
    return null
  }
}

/** `isSilent`: the server gave no MCP response, so a restart may help. */
export type ProbeFailure = { readonly reason: string; readonly isSilent: boolean }

export type ProbeOptions = {
  readonly connection: Pick<McpConnection, 'probe' | 'requestedWait'>
  readonly links: Pick<LinkSource, 'check'>
  readonly policy: HealthCheckPolicy
  /** Shared by all connections to a server, so that it outlives restarts. Null: not tried yet. */
  readonly ping: { isSupported: boolean | null }
  readonly clock: Clock
  readonly stopped: AbortSignal
}

const unansweredMax = 16
const unansweredMs = 600_000
