import type { ChildProcess } from 'node:child_process'
import type { Readable } from 'node:stream'
import type { Clock, Timer } from '../../std/clock.ts'
import type { Log } from '../../std/log/log.ts'
import type { ChildRecords } from './child-records.ts'
import type { ChildLimits } from './limits.ts'
import type { Mask } from './mask.ts'
import { RecentLines, lastWordsOf } from './last-words.ts'
import { LineSplitter } from './line-splitter.ts'
import { LogBudget } from './log-budget.ts'
import { MaskedLines } from './masked-lines.ts'
import { readPaced } from './paced-reader.ts'
import { endGroup, signalGroup, takeAtOnce, type StepTaker } from './process-group.ts'
import { TurnBudget } from '../../std/turn-budget.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import type { RefusalSource } from '../../model/server/refusal.ts'
import { volumeVariable } from '../../model/server/volume.ts'
import type { ResourceWatch } from '../resources/watch.ts'
import type { TreeSubject, WatchedTree } from '../resources/watched-tree.ts'
import type { SiteSettings } from '../site/settings.ts'
import { noexecBehind } from '../machine-check.ts'
import { childEnvironment } from './environment.ts'
import { describeSpawnFailure } from './spawn-failure.ts'
import { spawnIsolated, type Standing } from './spawn-isolated.ts'

/**
 * A child process in its own process group, with a minimal environment. No shell interprets its command. Its record
 * exists until the whole group has exited. Its stderr is logged within limits. The owner interprets its stdout.
 */
export type ChildOptions = {
  readonly server: ConfiguredServer
  readonly link: Extract<ConfiguredServer['link'], { kind: 'stdio' }>
  /** The node's settings of npm or uv, for a launcher in a sandbox. */
  readonly site?: SiteSettings | undefined
  readonly records: ChildRecords
  readonly resources: ResourceWatch
  /** Set if the process installs the server's package: the directory in which it does so. */
  readonly installsIn?: string
  readonly mask: Mask
  /** Receives each stderr line, with known secrets masked and without the log's rate limit. */
  readonly onStderr?: (text: string, isPrivate?: boolean) => void
  readonly log: Log
  readonly clock: Clock
  readonly limits: ChildLimits
}

export type ChildEvents = {
  output(chunk: Buffer): void
  /** Stdin accepts writes again. */
  drained(): void
  /** Called once, after the last output. `reason` is one clause. */
  ended(reason: string): void
}

/** Starts the process in place of a plain spawn, and owns what confines it. */
export type Confinement = RefusalSource & {
  spawn(standing: Standing): ChildProcess
  readonly memoryMax: number | null
  /** The process's own directories in the data directory. Known after `spawn`. */
  readonly directories: readonly string[]
  /** Asks the server to end, in place of SIGTERM to its group. */
  terminate(): number | undefined
  /** Why the confinement ended the process, if it did. */
  readonly stopReason: string | null
  /** What the confinement denied the process, as one clause, if these stderr lines show that it mattered. */
  denialIn(lines: readonly string[]): string | null
  close(): void
}

export class Child {
  /** Set if the spawn failed after the constructor had returned. */
  spawnError: Error | null = null
  readonly #confinement: Confinement | undefined
  readonly #options: ChildOptions
  readonly #events: ChildEvents
  /** Its streams are null when the spawn itself failed. */
  readonly #process: ChildProcess
  readonly #tree: WatchedTree
  /** Set if it was ended for its use of a resource. */
  #stopReason: string | null = null
  readonly #isClosed = Promise.withResolvers<void>()
  readonly #recent = new RecentLines()
  /** Set at the exit, if the confinement may have caused it. */
  #denial: string | null = null
  #drainTimer: Timer | null = null
  #hasEnded = false
  /** How many signals its stop has needed. The second is SIGKILL. */
  #signals = 0
  #flushStderr: (() => void) | undefined

  constructor(options: ChildOptions, events: ChildEvents, confinement?: Confinement) {
    this.#confinement = confinement
    this.#options = options
    this.#events = events
    const { command, args, env, cwd } = options.link
    this.#tree = options.resources.prepare(this.#subject())
    const { standing } = this.#tree.control
    try {
      this.#process =
        confinement?.spawn(standing) ??
        spawnIsolated(command, args, {
          cwd: cwd ?? undefined,
          env: childEnvironment(process.env, env),
          stdio: ['pipe', 'pipe', 'pipe'],
          standing,
        })
    } catch (error) {
      options.resources.remove(this.#tree)
      throw error
    }
    if (this.pid !== undefined) options.resources.spawned(this.#tree, this.pid, this.#directories())
    this.#record()
    this.#watch()
    const { notice, warnings = [] } = options.link.package ?? {}
    for (const text of notice ? [notice, ...warnings] : warnings) options.onStderr?.(`quorate: ${text}`)
  }

  /** Undefined if the spawn failed. */
  get pid(): number | undefined {
    return this.#process.pid
  }

  /** Returns false if the caller must wait for `drained` before writing again. */
  write(text: string | Buffer): boolean {
    return this.#process.stdin?.write(text) ?? true
  }

  /** The owner reports each request and answer, so that the resource watch can tell a quiet server from a busy one. */
  asked(): void {
    this.#options.resources.asked(this.#tree)
  }

  answered(): void {
    this.#options.resources.answered(this.#tree)
  }

  /** For a program that takes no input. */
  closeInput(): void {
    this.#process.stdin?.end()
  }

  /**
   * Terminates the whole group: closes stdin, waits `graceMs`, then sends SIGTERM and SIGKILL. Pass 0 for a child that
   * no longer responds. Must be called only once. `takeStep` gets the steps that reach a process which still runs.
   */
  async end(graceMs: number, takeStep = takeAtOnce, termGraceMs = this.#options.limits.termGraceMs): Promise<void> {
    const { clock, log, records } = this.#options
    const limits = { ...this.#options.limits, termGraceMs }
    const step: StepTaker = (next) => {
      const hasExited = this.#process.exitCode !== null || this.#process.signalCode !== null
      // A process that it has left behind may be the server, whose launcher the first signal has ended.
      if (next.isSignal && (!hasExited || this.#signals > 0)) this.#signals += 1
      return hasExited ? takeAtOnce(next) : takeStep(next)
    }
    await step({ isSignal: false, take: () => void this.#process.stdin?.end() })
    const group = this.#process.pid
    if (group !== undefined) {
      const terminate = this.#confinement?.terminate.bind(this.#confinement)
      if (await endGroup({ group, clock, limits, graceMs, terminate, takeStep: step })) records.remove(group)
      else log.error('upstream-process-stays', { group })
    }
    this.#release('was stopped')
    await this.#closed()
    this.#options.resources.remove(this.#tree)
    this.#confinement?.close()
  }

  /** After `end`: whether the process has ended with an error, or by a signal other than the SIGTERM of its stop. */
  get hasCrashed(): boolean {
    const { exitCode, signalCode } = this.#process
    // Launchers and bubblewrap report a child's SIGTERM as code 143.
    const isTerminated = this.#signals === 1 && (signalCode === 'SIGTERM' || exitCode === 143)
    return exitCode !== 0 && !isTerminated
  }

  /** The masked line of stderr that best explains why the process ended (last-words.ts). */
  lastWords(): string {
    const { mask, link } = this.#options
    const words = lastWordsOf(this.#recentLines.map(mask))
    const advice = link.package?.missingModuleAdvice
    if (advice && /No module named|Cannot find (?:module|package) '[^./]/.test(words)) return `${words} (${advice})`
    return this.#denial === null ? words : `${words} (${mask(this.#denial)})`
  }

  get #recentLines(): string[] {
    return this.#recent.at(this.#options.clock.monotonic())
  }

  #subject(): TreeSubject {
    const { server, installsIn, log, onStderr } = this.#options
    return {
      server: server.name,
      account: server.account,
      isInstall: installsIn !== undefined,
      isSandboxed: this.#confinement !== undefined,
      memoryMax: this.#confinement?.memoryMax ?? null,
      log,
      onStopped: (reason) => {
        this.#stopReason = reason
        onStderr?.(`quorate: the server ${reason}`)
      },
    }
  }

  #directories(): string[] {
    const { server, link, installsIn } = this.#options
    if (installsIn !== undefined) return [installsIn]
    const volume = server.volume ? link.env[volumeVariable] : undefined
    const code = link.package?.layer ?? link.package?.directory
    return [...(this.#confinement?.directories ?? []), volume, code].filter((each) => each !== undefined)
  }

  #record(): void {
    const { records, server, link, installsIn, log } = this.#options
    const group = this.#process.pid
    if (group === undefined) return
    try {
      // Under the server's own name, an install would be killed with a replica, and count as one of its processes.
      const name = installsIn === undefined ? server.name : `${server.name}.install`
      records.add({ group, server: name, command: link.command })
      log.info('upstream-process-started', { group })
    } catch (error) {
      // Without a record, the child could outlive this node unnoticed.
      log.error('upstream-record-failed', { group, error })
      signalGroup(group, 'SIGKILL')
    }
  }

  #watch(): void {
    const { log } = this.#options
    const child = this.#process
    child.on('error', (error: NodeJS.ErrnoException) => {
      this.spawnError = error
      this.#isClosed.resolve()
      this.#release(this.#options.mask(describeSpawnFailure(error, this.#options.link)))
    })
    child.on('exit', (code, signal) => {
      log.info('upstream-process-exited', { group: child.pid, code, signal })
      const exit = signal === null ? `exited with code ${code}` : `was killed by ${signal}`
      // Launchers and bubblewrap report a child's SIGKILL as code 137.
      this.#options.resources.exited(this.#tree, signal === 'SIGKILL' || code === 137)
      const reason = this.#confinement?.stopReason ?? exit
      // The last output may still be in the pipe, or a grandchild may hold the pipe open.
      this.#releaseSoon(reason)
      child.on('close', () => {
        this.#release(reason)
        this.#isClosed.resolve()
      })
    })
    this.#watchStreams(child)
  }

  #watchStreams({ stdin, stdout, stderr }: ChildProcess): void {
    // A broken pipe usually precedes an exit, which gives a better reason. Wait briefly for it.
    stdin?.on('error', () => this.#releaseSoon('closed its stdin'))
    stdin?.on('drain', () => this.#events.drained())
    stdout?.on('error', () => undefined)
    if (stdout !== null)
      readInTurns(stdout, (chunk) => {
        if (!this.#hasEnded) this.#events.output(chunk)
      })
    if (stderr !== null) this.#readStderr(stderr)
  }

  #readStderr(stderr: Readable): void {
    const { server, clock, limits, log, mask, onStderr } = this.#options
    const budget = new LogBudget(clock, limits.logLinesPerSecond)
    const write = (text: string, isCut: boolean): void => {
      onStderr?.(text)
      this.#recent.add(text, clock.monotonic())
      const suppressed = budget.take()
      if (suppressed === null) return
      log.info('upstream-stderr', {
        text: mask(text),
        ...(isCut ? { isCut } : {}),
        ...(suppressed > 0 ? { suppressed } : {}),
      })
    }
    const masked = new MaskedLines({ secrets: mask.inLogs, clock, line: write })
    const lines = new LineSplitter(limits.stderrLineBytesMax, {
      line: (text) => masked.add(text, false),
      tooLong: (beginning) => masked.add(beginning, true),
    })
    this.#flushStderr = () => masked.flush()
    stderr.on('error', () => undefined)
    const endPacing = readPaced(stderr, server.name, clock, (chunk) => {
      lines.push(chunk)
      masked.release()
    })
    this.#process.on('exit', endPacing)
    stderr.on('end', () => {
      lines.finish()
      masked.flush()
    })
  }

  #releaseSoon(reason: string): void {
    if (this.#hasEnded) return
    this.#drainTimer?.cancel()
    this.#drainTimer = this.#options.clock.after(this.#options.limits.drainMs, () => this.#release(reason))
  }

  #release(reason: string): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#drainTimer?.cancel()
    this.#process.stdin?.destroy()
    this.#process.stdout?.destroy()
    this.#process.stderr?.destroy()
    this.#flushStderr?.()
    if (this.#stopReason !== null) return this.#events.ended(this.#stopReason)
    const noexec = this.#process.exitCode ? noexecBehind(this.#recentLines, this.#programFolder) : null
    if (noexec !== null) return this.#events.ended(`${reason}; ${noexec}`)
    if (this.#process.exitCode !== null) this.#denial = this.#confinement?.denialIn(this.#recentLines) ?? null
    this.#events.ended(this.#denial === null ? reason : `${reason} in its sandbox`)
  }

  /** Where the node keeps programs of this process. A launcher in a sandbox installs into a home in the data directory. */
  get #programFolder(): string | null {
    const { installsIn, link, server, records } = this.#options
    return installsIn ?? link.package?.directory ?? (server.sandbox ? records.dataDir : null)
  }

  /** Waits briefly for the `close` event of a process that has already exited. */
  async #closed(): Promise<void> {
    const { clock, limits } = this.#options
    const timer = clock.after(limits.drainMs, () => this.#isClosed.resolve())
    await this.#isClosed.promise
    timer.cancel()
  }
}

function readInTurns(stream: Readable, take: (chunk: Buffer) => void): void {
  const budget = new TurnBudget()
  stream.on('data', (chunk: Buffer) => {
    take(chunk)
    if (!budget.take(chunk)) return
    stream.pause()
    setImmediate(() => stream.resume())
  })
}
