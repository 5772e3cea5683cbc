/**
 * The load during a scenario. Each node has clients that write, read, read stale and call for as long as it is a
 * member. Their requests and responses form the history that the checks examine. Speed is not measured.
 */
import { setMaxListeners } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { Random } from '../../src/std/random.ts'
import { Caller, Reader, StaleReader, Writer, type ClientParts } from './clients.ts'
import { countingTool } from './executions.ts'
import { Requests } from './requests.ts'
import type { CreateWorkload, History, NodeTarget, Operation, Workload, WorkloadOptions } from './types.ts'

/** How soon a new node gets its clients. */
const checkIntervalMs = 50
export const usualPaceMs = 40

export const createWorkload: CreateWorkload = (options) => new Load(options)

class Load implements Workload {
  readonly #options: WorkloadOptions
  readonly #requests = new Requests()
  readonly #random: Random
  readonly #seen = new Map<string, number>()
  readonly #history: Operation[] = []
  readonly #stop = new AbortController()
  #targets: () => readonly NodeTarget[] = () => []
  #running: Promise<void> = Promise.resolve()

  constructor(options: WorkloadOptions) {
    this.#options = options
    this.#random = new Random(options.seed)
    // Every client listens while it pauses.
    setMaxListeners(0, this.#stop.signal)
  }

  start(targets: () => readonly NodeTarget[]): void {
    this.#targets = targets
    this.#running = this.#run()
  }

  async stop(): Promise<History> {
    this.#stop.abort()
    await this.#running
    await this.#requests.close()
    return this.history()
  }

  history(): History {
    return this.#history.toSorted((a, b) => a.calledUs - b.calledUs)
  }

  /** Starts clients for each node that appears, one set at a time. */
  async #run(): Promise<void> {
    const busy = new Map<string, Promise<void>>()
    let started = 0
    while (!this.#stop.signal.aborted) {
      for (const { id } of this.#targets()) {
        if (busy.has(id)) continue
        started += 1
        const done = Promise.all(this.#clientsOf(id, started).map((client) => client.run()))
        busy.set(
          id,
          done.then(() => void busy.delete(id)),
        )
      }
      await sleep(checkIntervalMs, undefined, { signal: this.#stop.signal }).catch(() => undefined)
    }
    await Promise.all(busy.values())
  }

  /** `number` keeps client names, and so their values, distinct from those of the node's earlier clients. */
  #clientsOf(home: string, number: number): { run(): Promise<void> }[] {
    const { now, weaken, paceMs = usualPaceMs, tools = [countingTool, countingTool] } = this.#options
    const parts = (prefix: string, at: number): ClientParts => ({
      name: `${prefix}${number}${String.fromCodePoint(97 + at)}`,
      home,
      paceMs,
      random: new Random(this.#random.uint32()),
      requests: this.#requests,
      now,
      targets: this.#targets,
      weaken,
      note: (operation) => this.#history.push(operation),
      seen: this.#seen,
      stopped: this.#stop.signal,
    })
    return [
      ...[0, 1, 2].map((at) => new Writer(parts('w', at))),
      ...[0, 1].map((at) => new Reader(parts('r', at))),
      new StaleReader(parts('s', 0)),
      ...tools.map((tool, at) => new Caller(parts('c', at), tool)),
    ]
  }
}
