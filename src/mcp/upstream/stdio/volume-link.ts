/** Runs each process of a stdio server between the attachment and the detachment of its volume. */
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { ServerName } from '../../../model/ids.ts'
import { describeError } from '../../../model/operating-error.ts'
import { volumeReference, volumeVariable, type VolumeSettings } from '../../../model/volume.ts'
import type { Link, LinkEvents, LinkSource } from '../connection/link.ts'
import { notSent } from '../connection/unanswered.ts'

export type VolumeProvider = {
  directoryOf(server: ServerName): string
  /** Resolves once the previous process has detached, and the directory holds the newest checkpoint. */
  attach(server: ServerName, settings: VolumeSettings): Promise<AttachedVolume>
}

export type AttachedVolume = {
  /** Called before the calls in flight learn that the process is ending. `wasStopped` is false after a crash. */
  processEnded(wasStopped: boolean): void
  /** Called once the process is gone. Never rejects. */
  detach(): Promise<void>
}

type StdioDefinition = Extract<ConfiguredServer['link'], { kind: 'stdio' }>

/** The volume of one server. */
export type ServerVolume = { readonly directory: string; readonly attach: () => Promise<AttachedVolume> }

/** `linksOf` gets the definition with the volume's directory filled in. */
export function withVolume(
  name: ServerName,
  link: StdioDefinition,
  volume: ServerVolume | undefined,
  linksOf: (link: StdioDefinition) => LinkSource,
): LinkSource {
  if (volume === undefined) return linksOf(link)
  const { directory, attach } = volume
  const fill = (text: string): string => text.replaceAll(volumeReference, () => directory)
  const env = Object.fromEntries(Object.entries(link.env).map(([variable, value]) => [variable, fill(value)]))
  const links = linksOf({
    ...link,
    args: link.args.map(fill),
    env: { ...env, [volumeVariable]: directory },
    cwd: link.cwd && fill(link.cwd),
  })
  return {
    open: (events) => new VolumeLink(name, attach(), links, events),
    close: () => links.close(),
  }
}

class VolumeLink implements Link {
  readonly hasSession = false
  readonly hasStreams = false
  readonly #server: ServerName
  readonly #events: LinkEvents
  readonly #attaching: Promise<void>
  /** The requests of the handshake, until the process starts. */
  readonly #waiting = new Map<number, string>()
  #volume: AttachedVolume | null = null
  #process: Link | null = null
  #hasEnded = false

  constructor(server: ServerName, attaching: Promise<AttachedVolume>, links: LinkSource, events: LinkEvents) {
    this.#server = server
    this.#events = events
    this.#attaching = attaching.then(
      (volume) => this.#start(volume, links),
      (error: unknown) => this.#endUnstarted(`cannot get its volume: ${describeError(error)}`),
    )
  }

  request(id: number, text: string): void {
    if (this.#process !== null) this.#process.request(id, text)
    else if (this.#hasEnded) this.#events.failed(id, notSent(this.#server, 'stopped before the call was sent'))
    else this.#waiting.set(id, text)
  }

  notify(text: string): Promise<void> {
    return this.#process?.notify(text) ?? Promise.resolve()
  }

  answer(text: string): void {
    this.#process?.answer(text)
  }

  abandon(id: number, cancelText: string): 'withdrawn' | 'sent' {
    this.#waiting.delete(id)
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

  lastWords(): string {
    return this.#process?.lastWords?.() ?? ''
  }

  async close(): Promise<void> {
    this.#volume?.processEnded(true)
    if (this.#process === null) this.#endUnstarted('was stopped')
    else await this.#process.close()
    await this.#attaching
    await this.#volume?.detach()
  }

  #start(volume: AttachedVolume, links: LinkSource): void {
    this.#volume = volume
    if (this.#hasEnded) return
    const events = this.#events
    this.#process = links.open({
      message: (text, requestId) => events.message(text, requestId),
      failed: (requestId, failure) => events.failed(requestId, failure),
      missed: () => events.missed(),
      ended(end) {
        volume.processEnded(false)
        events.ended(end)
      },
    })
    for (const [id, text] of this.#waiting) this.#process.request(id, text)
    this.#waiting.clear()
  }

  #endUnstarted(reason: string): void {
    if (this.#hasEnded) return
    this.#hasEnded = true
    this.#events.ended({ kind: 'dead', reason })
    for (const id of this.#waiting.keys()) this.#events.failed(id, notSent(this.#server, reason))
    this.#waiting.clear()
  }
}
