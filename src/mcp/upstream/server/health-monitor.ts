import type { ConfiguredServer, HealthCheckPolicy } from '../../../model/server/configured-server.ts'
import type { Reading } from '../../../process/resources/machine.ts'
import type { Timer } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Programs } from '../programs.ts'
import { HealthProbe, type ProbeFailure, type ProbeOptions } from './health-probe.ts'
import type { McpConnection } from '../connection/mcp-connection.ts'

/**
 * Checks one connection periodically and closes it if its server is frozen. A frozen server looks like one that is
 * blocked by a long call. Both are reported as unhealthy, but the connection closes only once the calls that were in
 * flight at that moment have ended.
 *
 * On a busy machine, a process may be silent only because it gets too little CPU. It is then given as much CPU time as
 * it would have had with a whole core, before the connection closes.
 */
export class HealthMonitor {
  readonly #options: MonitorOptions
  #policy: HealthCheckPolicy
  #probe: HealthProbe
  #stopped = new AbortController()
  /** Null while a check runs. */
  #timer: Timer | null = null
  #failures = 0
  /** The connection's response count at the end of the previous check. */
  #responses = 0
  /**
   * The calls in flight when the server stopped responding. Later calls would let traffic keep a frozen server alive.
   */
  #blockingCalls: readonly PendingCall[] | null = null
  #silence: Silence | null = null
  /** Why the server is unhealthy; empty while it is healthy. */
  #reason = ''

  constructor(options: MonitorOptions) {
    this.#options = options
    this.#policy = options.latest().healthCheck
    this.#probe = this.#start(this.#policy.intervalMs)
  }

  /** Checks immediately instead of at the next interval. Called when a call got no response. */
  suspect(): void {
    if (this.#timer === null || this.#failures > 0) return
    this.#timer.cancel()
    this.#schedule(0)
  }

  /**
   * Starts over if the policy has changed. An unhealthy server is checked at once, since the old policy may have been
   * at fault.
   */
  reconfigure(): void {
    const policy = this.#options.latest().healthCheck
    if (this.#stopped.signal.aborted || sameValue(policy, this.#policy)) return
    this.stop()
    this.#policy = policy
    this.#stopped = new AbortController()
    this.#failures = 0
    this.#blockingCalls = null
    this.#silence = null
    this.#probe = this.#start(this.#reason === '' ? policy.intervalMs : 0)
    if (!policy.enabled) this.#report('')
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#stopped.abort()
  }

  #start(delayMs: number): HealthProbe {
    if (this.#policy.enabled && this.#options.server.link.kind !== 'in-process') this.#schedule(delayMs)
    return new HealthProbe({ ...this.#options, policy: this.#policy, stopped: this.#stopped.signal })
  }

  #schedule(ms: number): void {
    if (!this.#stopped.signal.aborted) this.#timer = this.#options.clock.after(ms, () => void this.#check())
  }

  async #check(): Promise<void> {
    const { connection, clock, log } = this.#options
    const { intervalMs, logLevel } = this.#policy
    const stopped = this.#stopped
    this.#timer = null
    const startedAt = clock.monotonic()
    if (this.#failures === 0) this.#responses = connection.responses
    let failure = await this.#probe.check()
    if (stopped.signal.aborted) return
    // A server that works through a backlog answers the check late, but it answers something.
    if (failure?.isSilent === true && connection.responses !== this.#responses) failure = null
    this.#responses = connection.responses
    const durationMs = Math.round(clock.monotonic() - startedAt)
    log[logLevel]('health-check', { passed: failure === null, reason: failure?.reason, durationMs })
    this.#record(failure)
    this.#schedule(Math.max(0, intervalMs - durationMs))
  }

  #record(failure: ProbeFailure | null): void {
    const { connection, otherCalls } = this.#options
    this.#failures = failure === null ? 0 : this.#failures + 1
    if (failure?.isSilent !== true) this.#blockingCalls = null
    this.#silence = failure?.isSilent === true ? (this.#silence ?? this.#beginSilence()) : null
    if (failure === null) return this.#report('')
    if (this.#failures < this.#policy.failureThreshold) return
    this.#report(`health check failed: ${failure.reason}`)
    if (!failure.isSilent) return
    // Closing takes one more failed check, which also gives the cluster time to learn that the replica is unhealthy.
    if (this.#blockingCalls === null) this.#blockingCalls = [...connection.callsInFlight(), ...(otherCalls ?? [])]
    else if (this.#blockingCalls.every(({ isOver }) => isOver) && !this.#isOwedCpu())
      void connection.close('stopped responding to health checks')
  }

  #measure(): Reading | undefined {
    const { connection, programs } = this.#options
    return connection.pid === null ? undefined : programs.resources.measure(connection.pid)?.reading
  }

  #beginSilence(): Silence {
    return { since: this.#options.clock.monotonic(), cpuMs: this.#measure()?.cpuMs ?? 0 }
  }

  #isOwedCpu(): boolean {
    const silence = this.#silence
    const reading = this.#measure()
    if (silence === null || reading === undefined) return false
    // One check may find a working process in a short wait.
    const isWorking = reading.runnable > 0 || silence.wasRunnable === true
    silence.wasRunnable = reading.runnable > 0
    if (!isWorking) return false
    const silentMs = this.#options.clock.monotonic() - silence.since
    const usedMs = reading.cpuMs - silence.cpuMs
    const isStarved = usedMs < silentMs * starvedCores
    silence.owedCpuMs ??= isStarved ? silentMs + this.#policy.timeoutMs : 0
    return usedMs < silence.owedCpuMs && silentMs < starvedMsMax
  }

  #report(reason: string): void {
    if ((reason === '') === (this.#reason === '')) return
    const { log, changed } = this.#options
    this.#reason = reason
    if (reason === '') log.info('upstream-healthy', {})
    else log.warn('upstream-unhealthy', { reason })
    changed?.(reason)
  }
}

/**
 * Begins with the first check that gets no response. `owedCpuMs` is fixed when the connection would otherwise close.
 */
type Silence = { readonly since: number; readonly cpuMs: number; owedCpuMs?: number; wasRunnable?: boolean }

const starvedCores = 0.8
const starvedMsMax = 1_800_000

export type PendingCall = { readonly isOver: boolean }

export type MonitorOptions = Pick<ProbeOptions, 'links' | 'ping' | 'clock'> & {
  readonly server: Pick<ConfiguredServer, 'link'>
  readonly latest: () => Pick<ConfiguredServer, 'healthCheck'>
  readonly connection: Pick<McpConnection, 'probe' | 'responses' | 'requestedWait' | 'callsInFlight' | 'close' | 'pid'>
  readonly programs: Pick<Programs, 'resources'>
  /** Calls that reach the same process over other connections. */
  readonly otherCalls?: ReadonlySet<PendingCall>
  readonly changed?: (reason: string) => void
  readonly log: Log
}
