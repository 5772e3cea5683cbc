/**
 * The database as the server sees it: requests run one after the other in a child process, each within a time limit
 * and until its signal aborts. A statement that does not end is stopped with its process; the next request finds a new
 * one with the last committed content. No change that was answered is lost by that, and none that was not answered
 * stays.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { rename, writeFile } from 'node:fs/promises'
import type { Rows, SqlParams, SqlReply, SqlRequest } from './sql-worker.ts'

/** The client can put it right: bad SQL, too slow, too much. */
export class SqlError extends Error {}

export type SqlLimits = { signal: AbortSignal; timeMs: number }

const waitingMax = 64
const startMs = 60_000

export class SqlDatabase {
  readonly #file: string | null
  #worker: Promise<ChildProcess> | null = null
  /** What a new process starts from; null is the example. */
  #image: Uint8Array | null
  /** Settles when the last of the queue is done; never rejects. */
  #tail: Promise<unknown> = Promise.resolve()
  #waiting = 0

  constructor(file: string | null) {
    this.#file = file
    this.#image = file !== null && existsSync(file) ? readFileSync(file) : null
  }

  async query(
    request: { sql: string; params: SqlParams; rowsMax: number; bytesMax: number },
    limits: SqlLimits,
  ): Promise<Rows> {
    const reply = await this.#inTurn({ kind: 'query', ...request }, limits)
    if (reply.kind !== 'rows') throw new Error(`a query was answered with ${reply.kind}`)
    return reply.result
  }

  /** Runs one changing statement in a transaction; answers how many rows changed. */
  async execute(request: { sql: string; params: SqlParams }, limits: SqlLimits): Promise<number> {
    const reply = await this.#inTurn({ kind: 'execute', ...request }, limits)
    if (reply.kind !== 'executed') throw new Error(`an execute was answered with ${reply.kind}`)
    return reply.changes
  }

  async #inTurn(request: SqlRequest, limits: SqlLimits): Promise<SqlReply> {
    if (this.#waiting >= waitingMax) throw new SqlError(`${waitingMax} statements are waiting already; try again later`)
    this.#waiting += 1
    const turn = this.#tail.then(() => this.#run(request, limits))
    this.#tail = turn.then(
      () => undefined,
      () => undefined,
    )
    try {
      return await turn
    } finally {
      this.#waiting -= 1
    }
  }

  async #run(request: SqlRequest, limits: SqlLimits): Promise<SqlReply> {
    limits.signal.throwIfAborted()
    this.#worker ??= startWorker(this.#image)
    const worker = await this.#worker.catch((cause: unknown) => {
      this.#worker = null
      throw cause
    })
    const timeout = AbortSignal.timeout(limits.timeMs)
    try {
      const reply = await ask(worker, request, AbortSignal.any([limits.signal, timeout]))
      if (reply.kind === 'executed') await this.#save(reply.image)
      if (reply.kind === 'refused') throw new SqlError(reply.reason)
      return reply
    } catch (cause) {
      if (cause instanceof SqlError) throw cause
      this.#worker = null
      worker.kill('SIGKILL')
      if (timeout.aborted) throw new SqlError(`the statement was stopped after ${limits.timeMs} ms`, { cause })
      throw cause
    }
  }

  /** The rename replaces the file in one step, so a crash never leaves half a database. */
  async #save(image: Uint8Array): Promise<void> {
    if (this.#file !== null) {
      await writeFile(`${this.#file}.new`, image)
      await rename(`${this.#file}.new`, this.#file)
    }
    this.#image = image
  }
}

async function startWorker(image: Uint8Array | null): Promise<ChildProcess> {
  const worker = fork(new URL('../demo/sql-worker.js', import.meta.url), {
    serialization: 'advanced',
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  })
  const kill = (): void => void worker.kill('SIGKILL')
  process.on('exit', kill)
  worker.once('close', () => process.off('exit', kill))
  try {
    const reply = await ask(worker, { kind: 'open', image }, AbortSignal.timeout(startMs))
    if (reply.kind === 'refused') throw new Error(`cannot open the database: ${reply.reason}`)
    return worker
  } catch (cause) {
    kill()
    throw cause
  }
}

/** Rejects if the process ends, fails, or the signal aborts first. */
function ask(worker: ChildProcess, request: SqlRequest, signal: AbortSignal): Promise<SqlReply> {
  return new Promise((resolve, reject) => {
    const settle = (act: () => void): void => {
      worker.off('message', onMessage)
      worker.off('error', onError)
      worker.off('exit', onExit)
      signal.removeEventListener('abort', onAbort)
      act()
    }
    const onMessage = (reply: SqlReply): void => settle(() => resolve(reply))
    const onError = (error: unknown): void => settle(() => reject(error))
    const onExit = (): void => settle(() => reject(new Error('the database process ended')))
    const onAbort = (): void => settle(() => reject(signal.reason))
    worker.on('message', onMessage)
    worker.on('error', onError)
    worker.on('exit', onExit)
    signal.addEventListener('abort', onAbort)
    if (signal.aborted) onAbort()
    else worker.send(request)
  })
}
