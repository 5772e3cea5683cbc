/**
 * A volume is a server's directory of files that the cluster stores. This link attaches it before each process of a
 * stdio server starts, detaches it afterwards, and tells it which writing calls are running.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { ServerName } from '../../../model/ids.ts'
import { describeError } from '../../../model/operating-error.ts'
import { isQuestion } from '../../../model/server/questions.ts'
import { volumeReference, volumeVariable } from '../../../model/server/volume.ts'
import type { StepTaker } from '../../../process/child/process-group.ts'
import { asJsonText, jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Call } from '../../calls/call.ts'
import { readServerMessages, type ServerMessage } from '../../protocol/server-messages.ts'
import type { Link, LinkEvents, LinkSource } from '../connection/link.ts'
import { notSent } from '../connection/unanswered.ts'
import type { Programs } from '../programs.ts'
import { outlineOf, type RawMessage } from '../../../std/json/large-json.ts'
import type { VolumeAccess, VolumeContent } from '../../../model/server/volume-access.ts'

type Request = [text: RawMessage, call?: Call]

export type VolumeProvider = {
  /**
   * `server` is the definition in force. With user volumes, a process without an `owner` gets a directory that is not
   * stored.
   */
  forProcess(server: ConfiguredServer, owner: string | undefined, access: VolumeAccess): ProcessVolume
  /** Changes the limit of the server's attached volumes. */
  resize(server: ServerName, bytesMax: number): void
}

/** The volume of one process. */
export type ProcessVolume = {
  readonly directory: string
  /** Resolves once the previous process has detached, and the directory holds the newest checkpoint. */
  readonly attach: (cancelled: AbortSignal) => Promise<AttachedVolume>
}

export type AttachedVolume = {
  /** Set only for a user's volume. */
  readonly content?: VolumeContent
  /** Where a sandbox shows the volume. Unset below feature level 14. */
  readonly path?: string | undefined
  processStarted(pid: number): void
  /** Nothing that a process writes is stored unless it gets this far. */
  processReady(): void
  /** Called before the process can see a call of the tool. Null if the tool is read-only. */
  callSent(tool: string): SentCall | null
  /**
   * A writing call waits for its user. Returns the function to call when that ends. The answer must then wait for the
   * promise, if there is one, because a checkpoint is being read.
   */
  questionAsked(): () => Promise<void> | null
  /** Called before the calls in flight learn that the process is ending. */
  processEnded(): void
  /** Takes each step of the process's stop, after `processEnded`. Never rejects. */
  readonly takeStep: StepTaker
  /** Called once the process is gone. Never rejects. */
  detach(hasCrashed?: boolean): Promise<void>
}

export type SentCall = {
  /** It is cancelled, and the process may still be working on it. `expired` is called if no answer is awaited any more. */
  abandoned(expired: () => void): void
  /** The process has answered it, or never received it. */
  answered(): void
}

type StdioDefinition = Extract<ConfiguredServer['link'], { kind: 'stdio' }>

/** `linksOf` gets the definition with the volume's directory filled in. */
export function withVolume(
  server: ConfiguredServer,
  link: StdioDefinition,
  volumeOf: (() => ProcessVolume) | undefined,
  linksOf: (link: StdioDefinition) => LinkSource,
  programs: Pick<Programs, 'launcherHome' | 'linkCache'>,
): LinkSource {
  const { name, sandbox, volume: settings } = server
  if (volumeOf === undefined) return linksOf(link)
  const open = (events: LinkEvents): Link => {
    const { directory, attach } = volumeOf()
    const fill = (text: string): string => text.replaceAll(volumeReference, () => directory)
    const env = Object.fromEntries(Object.entries(link.env).map(([variable, value]) => [variable, fill(value)]))
    // A sandbox has its own place for what launchers download.
    const home = settings?.home && { ...(!sandbox && programs.launcherHome()), HOME: directory }
    const filled = {
      ...link,
      args: link.args.map(fill),
      env: { ...home, ...env, [volumeVariable]: directory },
      cwd: link.cwd && fill(link.cwd),
    }
    const prepare = ({ path }: AttachedVolume): LinkSource => {
      if (home) programs.linkCache(server, directory)
      return linksOf({ ...filled, volumePath: path })
    }
    return new VolumeLink(name, { attach, prepare }, events)
  }
  return { open, close: () => Promise.resolve() }
}

/** `prepare` runs after `attach`, and returns what starts the process. */
type VolumeSteps = Pick<ProcessVolume, 'attach'> & { readonly prepare: (volume: AttachedVolume) => LinkSource }

class VolumeLink implements Link {
  readonly hasSession = false
  readonly hasStreams = false
  readonly #server: ServerName
  readonly #events: LinkEvents
  readonly #attaching: Promise<void>
  /** The requests of the handshake, until the process starts. */
  readonly #waiting = new Map<number, Request>()
  readonly #calls = new Map<number, SentCall>()
  /** The open questions that arrived during writing calls, by their ids. */
  readonly #questions = new Map<unknown, ReturnType<AttachedVolume['questionAsked']>>()
  #volume: AttachedVolume | null = null
  #process: Link | null = null
  /** Null while the process runs. One that ends by itself has crashed, unless its link reports a clean exit. */
  #hasCrashed: boolean | null = null
  readonly #ended = new AbortController()

  constructor(server: ServerName, { attach, prepare }: VolumeSteps, events: LinkEvents) {
    this.#server = server
    this.#events = events
    this.#attaching = attach(this.#ended.signal)
      .then((volume) => {
        this.#volume = volume
        return { volume, links: prepare(volume) }
      })
      .then(
        ({ volume, links }) => this.#start(volume, links),
        (error: unknown) => this.#endUnstarted(`cannot get its volume: ${describeError(error)}`),
      )
  }

  request(id: number, ...request: Request): void {
    if (this.#process !== null) this.#send(this.#process, id, request)
    else if (this.#ended.signal.aborted)
      this.#events.failed(id, notSent(this.#server, 'stopped before the call was sent'))
    else this.#waiting.set(id, request)
  }

  notify(text: string): Promise<void> {
    return this.#process?.notify(text) ?? Promise.resolve()
  }

  answer(text: string): void {
    const reading = this.#questions.size === 0 ? null : this.#endQuestion(jsonScalarAt(asJsonText(text), 'id'))
    if (reading === null) this.#process?.answer(text)
    else void reading.then(() => this.#process?.answer(text))
  }

  withdraw(id: number): boolean {
    if (this.#waiting.delete(id)) return true
    if (this.#process?.withdraw(id) !== true) return false
    this.#answered(id)
    return true
  }

  abandon(id: number, cancelText: string): 'withdrawn' | 'sent' {
    if (this.withdraw(id)) return 'withdrawn'
    this.#abandoned(id)
    return this.#process?.abandon(id, cancelText) ?? 'withdrawn'
  }

  setHeld(id: number, isHeld: boolean): void {
    this.#process?.setHeld(id, isHeld)
  }

  release(id: number): void {
    this.#process?.release(id)
  }

  negotiated(protocolVersion: string): void {
    this.#process?.negotiated(protocolVersion)
  }

  listen(): Promise<void> {
    return this.#process?.listen() ?? Promise.resolve()
  }

  ready(): void {
    this.#volume?.processReady()
  }

  get volumeContent(): VolumeContent | undefined {
    return this.#volume?.content
  }

  lastWords(): string {
    return this.#process?.lastWords?.() ?? ''
  }

  async close(): Promise<void> {
    this.#hasCrashed ??= false
    this.#volume?.processEnded()
    if (this.#process === null) this.#endUnstarted('was stopped')
    else await this.#process.close()
    this.#endQuestions()
    await this.#attaching
    await this.#volume?.detach(this.#hasCrashed)
  }

  #start(volume: AttachedVolume, links: LinkSource): void {
    if (this.#ended.signal.aborted) return
    const events = this.#events
    this.#process = links.open({
      message: (text, requestId) => {
        if (this.#calls.size > 0) for (const message of readServerMessages(text)) this.#observe(message, volume)
        events.message(text, requestId)
      },
      failed: (requestId, failure) => {
        if ('isBroken' in failure) this.#abandoned(requestId)
        else this.#answered(requestId)
        events.failed(requestId, failure)
      },
      spawned(pid) {
        volume.processStarted(pid)
        events.spawned?.(pid)
      },
      confined: (sandbox) => events.confined?.(sandbox),
      missed: () => events.missed(),
      takeStep: (step) => volume.takeStep(step),
      exited: (hasCrashed) => (this.#hasCrashed = hasCrashed),
      ended: (end) => {
        this.#hasCrashed ??= true
        volume.processEnded()
        events.ended(end)
      },
    })
    for (const [id, request] of this.#waiting) this.#send(this.#process, id, request)
    this.#waiting.clear()
  }

  #send(link: Link, id: number, request: Request): void {
    const [text] = request
    const isCall = jsonScalarAt(outlineOf(text), 'method') === 'tools/call'
    const call = isCall ? this.#volume?.callSent(String(jsonScalarAt(outlineOf(text), 'params', 'name') ?? '')) : null
    if (call) this.#calls.set(id, call)
    link.request(id, ...request)
  }

  #observe(message: ServerMessage, volume: AttachedVolume): void {
    if (message.kind === 'request') {
      const id = jsonScalarAt(message.text, 'id')
      if (isQuestion(message.method) && !this.#questions.has(id) && this.#questions.size < this.#calls.size)
        this.#questions.set(id, volume.questionAsked())
    } else if ('id' in message) this.#answered(message.id)
    else if (message.kind === 'notification' && message.method === 'notifications/cancelled')
      void this.#endQuestion(jsonScalarAt(message.text, 'params', 'requestId'))
  }

  #endQuestion(id: unknown): Promise<void> | null {
    const end = this.#questions.get(id)
    this.#questions.delete(id)
    return end?.() ?? null
  }

  #abandoned(id: number): void {
    this.#calls.get(id)?.abandoned(() => this.#calls.delete(id))
  }

  #answered(id: number): void {
    this.#calls.get(id)?.answered()
    this.#calls.delete(id)
    if (this.#calls.size === 0) this.#endQuestions()
  }

  #endQuestions(): void {
    for (const id of this.#questions.keys()) void this.#endQuestion(id)
  }

  #endUnstarted(reason: string): void {
    if (this.#ended.signal.aborted) return
    this.#ended.abort()
    this.#events.ended({ kind: 'dead', reason })
    for (const id of this.#waiting.keys()) this.#events.failed(id, notSent(this.#server, reason))
    this.#waiting.clear()
  }
}
