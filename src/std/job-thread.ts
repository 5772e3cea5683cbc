/** A worker thread for work that would block the event loop. It takes one job at a time, and ends when it is idle. */
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { Worker } from 'node:worker_threads'

export type JobThreadOptions<Job, Result> = {
  readonly name: string
  /** A bundled script that answers each message with one message. */
  readonly file: URL
  readonly heapMbMax: number
  /** Does a job on the main thread. The script exists only in the build, because a worker cannot load TypeScript. */
  readonly withoutThread: (job: Job) => Result
  /** The buffers that move to the thread without a copy. */
  readonly transferOf?: (job: Job) => ArrayBuffer[]
}

const idleMs = 10_000

export class JobThread<Job, Result> {
  readonly #options: JobThreadOptions<Job, Result>
  #queue: Promise<unknown> = Promise.resolve()
  #idle: { readonly worker: Worker; readonly timer: NodeJS.Timeout } | undefined

  constructor(options: JobThreadOptions<Job, Result>) {
    this.#options = options
  }

  /** `takeJob` is called when the thread is free. Rejects if it throws, or if the thread fails. */
  run(takeJob: () => Job): Promise<Result> {
    const { file, withoutThread } = this.#options
    const result = this.#queue.then(() => (existsSync(file) ? this.#runInWorker(takeJob()) : withoutThread(takeJob())))
    this.#queue = result.then(ignore, ignore)
    return result
  }

  async #runInWorker(job: Job): Promise<Result> {
    const { name, file, heapMbMax, transferOf } = this.#options
    const resourceLimits = { maxOldGenerationSizeMb: heapMbMax }
    const worker = this.#idle?.worker ?? new Worker(file, { name, resourceLimits, execArgv: [] })
    clearTimeout(this.#idle?.timer)
    this.#idle = undefined
    worker.ref()
    try {
      worker.postMessage(job, transferOf?.(job))
      const [result] = (await once(worker, 'message')) as [Result]
      worker.unref()
      this.#idle = { worker, timer: setTimeout(() => this.#endIdleWorker(), idleMs).unref() }
      return result
    } catch (error) {
      // The next job gets a new worker.
      void worker.terminate()
      throw error
    }
  }

  #endIdleWorker(): void {
    void this.#idle?.worker.terminate()
    this.#idle = undefined
  }
}

const ignore = (): void => undefined
