import { EventEmitter } from 'node:events'
import type { Definition } from '../server/definition.ts'
import type { Session } from '../session.ts'
import { FastMCPSession } from './session.ts'

/**
 * Turns a definition's events into those of fastmcp. There, `connect` comes after the client's roots, and only a later
 * change is a `rootsChanged` event.
 */
export class SessionEvents {
  /** The sessions between their `connect` and `disconnect` events. */
  readonly connected = new Set<FastMCPSession>()
  readonly #wrappers = new WeakMap<Session, FastMCPSession>()
  /** Ends the wait for a session's roots. */
  readonly #waiting = new WeakMap<Session, () => void>()
  readonly #definition: Definition
  readonly #server: EventEmitter

  constructor(definition: Definition, server: EventEmitter) {
    this.#definition = definition
    this.#server = this.#guarded(server)
    const events = definition.events.listenable
    events.on('connect', ({ session }) => this.#opened(session))
    events.on('rootsChanged', ({ session }) => {
      const wrapper = this.wrapperOf(session)
      const proceed = this.#waiting.get(session)
      if (proceed === undefined) this.#emit(wrapper, 'rootsChanged', { roots: wrapper.roots })
      else proceed()
    })
    events.on('disconnect', ({ session }) => {
      this.#waiting.get(session)?.()
      const wrapper = this.wrapperOf(session)
      if (this.connected.delete(wrapper)) this.#emit(server, 'disconnect', { session: wrapper })
    })
    events.on('error', ({ error, session }) => {
      if (session !== undefined) this.#waiting.get(session)?.()
      if (session !== undefined) this.#emit(this.wrapperOf(session), 'error', { error })
      this.#emit(server, 'error', { error })
    })
  }

  wrapperOf(session: Session): FastMCPSession {
    const wrapper = this.#wrappers.get(session) ?? this.#guarded(new FastMCPSession(session))
    this.#wrappers.set(session, wrapper)
    return wrapper
  }

  #opened(session: Session): void {
    const hasRoots = this.#definition.options.roots?.enabled !== false && 'roots' in session.clientCapabilities
    const timer = hasRoots ? setTimeout(() => proceed(), rootsWaitMs).unref() : undefined
    const proceed = (): void => {
      clearTimeout(timer)
      this.#waiting.delete(session)
      const wrapper = this.wrapperOf(session)
      this.connected.add(wrapper)
      this.#emit(wrapper, 'ready')
      this.#emit(this.#server, 'connect', { session: wrapper })
    }
    if (hasRoots) this.#waiting.set(session, proceed)
    else proceed()
  }

  /** Neither a failing listener nor an unheard `error` event may end the process. */
  #emit(emitter: EventEmitter, name: string, ...event: object[]): void {
    try {
      if (emitter.listenerCount(name) > 0) emitter.emit(name, ...event)
    } catch (error) {
      this.#definition.log.error('listener-failed', { error })
    }
  }

  #guarded<Emitter extends object>(emitter: Emitter): Emitter {
    const value = (error: unknown): void => this.#definition.log.error('listener-failed', { error })
    return Object.defineProperty(emitter, EventEmitter.captureRejectionSymbol, { value })
  }
}

/** A client that declares roots may never open the stream on which it is asked for them. */
const rootsWaitMs = 2000
