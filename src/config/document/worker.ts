/** The thread that parses one large document. */
import { parentPort, workerData } from 'node:worker_threads'
import { parseDocument } from './parse.ts'

// oxlint-disable-next-line unicorn/require-post-message-target-origin
parentPort?.postMessage(parseDocument(workerData as string))
