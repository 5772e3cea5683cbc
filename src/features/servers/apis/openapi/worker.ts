/** The thread that compiles one OpenAPI document. */
import { parentPort, workerData } from 'node:worker_threads'
import { compileDocument } from './compile.ts'

// oxlint-disable-next-line unicorn/require-post-message-target-origin
parentPort?.postMessage(compileDocument(workerData as Uint8Array))
