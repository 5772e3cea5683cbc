/**
 * Typed events. Unlike with `node:events`, neither a failing listener nor an unheard `error` event ends the process.
 */
export type Listenable<Events> = {
  /** Returns a function that removes the listener. */
  on<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => unknown): () => void
  once<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => unknown): () => void
  off<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => unknown): void
}

export class Emitter<Events> {
  readonly #listeners = new Map<keyof Events, Map<(event: never) => unknown, 'on' | 'once'>>()
  readonly #failed: (error: unknown) => void

  readonly listenable: Listenable<Events> = {
    on: (name, listener) => this.#add(name, listener, 'on'),
    once: (name, listener) => this.#add(name, listener, 'once'),
    off: (name, listener) => void this.#listeners.get(name)?.delete(listener),
  }

  constructor(listenerFailed: (error: unknown) => void) {
    this.#failed = listenerFailed
  }

  /** Resolves when all listeners have finished. Never rejects. */
  async emit<Name extends keyof Events>(name: Name, event: Events[Name]): Promise<void> {
    const listeners = this.#listeners.get(name)
    if (listeners === undefined) return
    const calls = [...listeners].map(async ([listener, mode]) => {
      if (mode === 'once') listeners.delete(listener)
      await listener(event as never)
    })
    await Promise.all(calls.map((call) => call.catch(this.#failed)))
  }

  #add(name: keyof Events, listener: (event: never) => unknown, mode: 'on' | 'once'): () => void {
    const listeners = this.#listeners.get(name) ?? new Map<typeof listener, typeof mode>()
    this.#listeners.set(name, listeners.set(listener, mode))
    return () => void listeners.delete(listener)
  }
}

export function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error('a value that is not an Error was thrown', { cause: thrown })
}
