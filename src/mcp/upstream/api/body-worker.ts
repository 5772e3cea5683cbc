/** The thread that reads large responses. */
import { parentPort } from 'node:worker_threads'
import { readLargeBody, type BodyJob } from './large-body.ts'

parentPort?.on('message', (job: BodyJob) => {
  const read = readLargeBody(job)
  parentPort?.postMessage(read, 'problem' in read ? [] : [read.line.buffer, read.quoted.buffer])
})
