/**
 * Reads large responses on a thread of their own, because decoding, checking and masking take about a second for 10 MB.
 * The thread takes one body at a time, and ends when it is idle. A waiting body stays charged to its caller's transit.
 */
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { Worker } from 'node:worker_threads'
import { describeError } from '../../../model/operating-error.ts'
import { readLargeBody, type BodyJob, type LargeBody } from './large-body.ts'
import type { BodyProblem } from './response-body.ts'

type Read = LargeBody | BodyProblem

const file = new URL('../documents/api-body.js', import.meta.url)
const idleMs = 10_000
const resourceLimits = { maxOldGenerationSizeMb: 1024 }

let queue: Promise<unknown> = Promise.resolve()
let idle: { readonly worker: Worker; readonly timer: NodeJS.Timeout } | undefined

/** `takeJob` is called when the thread is free, and gives up its bytes. Never rejects. */
export function readOffThread(takeJob: () => BodyJob): Promise<Read> {
  // The file exists only in the build, because a worker cannot load TypeScript.
  const read = queue
    .then(() => (existsSync(file) ? readInWorker(takeJob()) : readLargeBody(takeJob())))
    .catch((error: unknown): Read => ({ problem: 'unusable', clause: `could not be read (${describeError(error)})` }))
  queue = read.then(() => undefined)
  return read
}

async function readInWorker(job: BodyJob): Promise<Read> {
  const worker = idle?.worker ?? new Worker(file, { name: 'api-bodies', resourceLimits, execArgv: [] })
  clearTimeout(idle?.timer)
  idle = undefined
  const { buffer, length } = job.bytes
  worker.ref()
  worker.postMessage(job, length > 0 && length === buffer.byteLength ? [buffer as ArrayBuffer] : [])
  // A worker that fails has ended, and the next body gets a new one.
  const [read] = (await once(worker, 'message')) as [Read]
  worker.unref()
  idle = { worker, timer: setTimeout(endIdleWorker, idleMs).unref() }
  return read
}

function endIdleWorker(): void {
  void idle?.worker.terminate()
  idle = undefined
}
