/** Reads a large body into the bytes of a result, which the main thread then passes on without decoding them. */
import { jsonLine } from '../../../std/json/json-text.ts'
import { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { Masking } from './masked-values.ts'
import { readBody, type BodyFacts, type BodyProblem, type ReadBody } from './response-body.ts'

/** It can be sent to another thread. */
export type BodyJob = BodyFacts & {
  readonly bytes: Uint8Array
  readonly secrets: readonly string[]
  readonly guesses: readonly string[]
  readonly settings: Masking['settings']
}

/** `line` is the JSON without line breaks. `quoted` is its text as a JSON string. */
export type LargeBody = Omit<ReadBody, 'json'> & Readonly<Record<'line' | 'quoted', Uint8Array<ArrayBuffer>>>

export function readLargeBody(job: BodyJob): LargeBody | BodyProblem {
  const { secrets, guesses, settings } = job
  const masking = { secrets: new KnownSecrets(secrets), guesses: new KnownSecrets(guesses), settings }
  const read = readBody(asBuffer(job.bytes), job, masking)
  if ('problem' in read) return read
  const { json, ...notes } = read
  const encoder = new TextEncoder()
  return { ...notes, line: encoder.encode(jsonLine(json)), quoted: encoder.encode(JSON.stringify(json)) }
}

/** Does not copy. */
export const asBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
