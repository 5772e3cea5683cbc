import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import type { Invocation, Invoke } from '../../../operations/registry.ts'
import { ByteStream, EventStream } from '../../../operations/streams.ts'
import type { Authorizer } from './authorizer.ts'
import { denial } from './enforcement.ts'
import type { Stage } from '../../../std/stage.ts'

/**
 * Holds requests after a start, because authentication may have been turned on or a key revoked while this node was
 * away. A node that finds no leader falls back on its stored rules, like any partitioned node. If authentication is off
 * in those rules, the node first asks the peers that it can reach, and keeps refusing if one of them has it on.
 * Requests also wait for the node's first peer links, without which they would be routed wrongly.
 */
export class StartGate {
  readonly #options: StartGateOptions
  readonly #startedAt: number
  #waiting: Promise<void> | null = null
  #isOnElsewhere = false

  constructor(options: StartGateOptions) {
    this.#options = options
    this.#startedAt = options.clock.monotonic()
    options.rpc.handle(readSetting, () => (options.isEnabled() ? 'on' : options.isCaughtUp() ? 'off' : 'unknown'))
  }

  /** Null if a request can be authenticated right away. */
  wait(): Promise<void> | null {
    if (this.#options.isCaughtUp() && !this.#options.awaitsLinks()) return null
    return (this.#waiting ??= this.#poll().finally(() => (this.#waiting = null)))
  }

  async #poll(): Promise<void> {
    const { clock, isCaughtUp, awaitsLinks, isStopped } = this.#options
    const deadline = clock.monotonic() + waitMs
    while ((!isCaughtUp() && !(await this.#mayUseStoredRules())) || awaitsLinks()) {
      if (isStopped() || clock.monotonic() >= deadline)
        throw new OperatingError('no-leader', 'this node has not caught up with the cluster yet', {
          retry: 'elsewhere',
        })
      await pause(pollMs, { clock })
    }
  }

  async #mayUseStoredRules(): Promise<boolean> {
    const { clock, start, isEnabled, isDialing, peers } = this.#options
    // Read first: a dial that succeeds meanwhile adds a peer that was not asked.
    const wasDialing = isDialing()
    const answers = new Map(await Promise.all(peers().map(async (peer) => [peer, await this.#ask(peer)] as const)))
    const settings = [...answers.values()]
    this.#isOnElsewhere ||= settings.includes('on')
    if (this.#isOnElsewhere && !isEnabled()) return false
    const leader = this.#options.leader()
    // Catching up can take long, and an open cluster need not wait for it.
    if (leader !== null) return answers.get(leader) === 'off'
    if (start === 'bootstrap') return true
    const isSearchOver = clock.monotonic() - this.#startedAt >= leaderSearchMs
    if (isEnabled()) return isSearchOver
    if (settings.includes(null)) return isSearchOver && start === 'restart'
    return isSearchOver || !wasDialing
  }

  /** Null if the peer does not answer. */
  #ask(node: NodeId): Promise<Setting | null> {
    return this.#options.rpc.request(node, readSetting, null, { timeoutMs: 500 }).catch(() => null)
  }
}

/**
 * An operation that was admitted without a leader may wait for one. It must not then succeed under the outdated rules.
 */
export function recheckAfterCatchUp(access: Authorizer, isCaughtUp: () => boolean): Stage<Invoke> {
  const recheck = async (invocation: Invocation, next: Invoke): Promise<unknown> => {
    const { operation, input, context, precheck } = invocation
    if (operation.mutates) {
      if (operation.worksWithoutLeader) return next(invocation)
      // The barrier must fail before the request's deadline does, which would report an unknown outcome.
      await access.policies.state.barrier(Math.ceil(context.timeoutMs * 0.8)).catch((error: unknown) => {
        // A refusal changes nothing, so the stored rules are enough, as for a read.
        if (access.mayInvoke(context.request, operation, input)) precheck?.(input)
        throw error
      })
      return next(invocation)
    }
    const output = await next(invocation)
    if (access.mayInvoke(context.request, operation, input)) return output
    if (output instanceof EventStream) output.feed.close()
    if (output instanceof ByteStream) output.source.close()
    throw denial(context.request, `invoke ${operation.name}`)
  }
  return (next) => (invocation) =>
    isCaughtUp() || invocation.input === null ? next(invocation) : recheck(invocation, next)
}

export type StartGateOptions = {
  readonly start: 'bootstrap' | 'join' | 'restart'
  readonly isCaughtUp: () => boolean
  readonly isStopped: () => boolean
  readonly isEnabled: () => boolean
  /** Whether the node is still making its first attempt to reach some peer. */
  readonly isDialing: () => boolean
  readonly awaitsLinks: () => boolean
  readonly peers: () => readonly NodeId[]
  readonly leader: () => NodeId | null
  readonly rpc: Rpc
  readonly clock: Clock
}

type Setting = 'on' | 'off' | 'unknown'

const readSetting: RpcMethod<null, Setting> = { name: 'access.setting' }
const leaderSearchMs = 3000
const waitMs = 4000
const pollMs = 25
