import { isUtf8 } from 'node:buffer'
import type { IncomingMessage } from 'node:http'
import { refusingOverBudget } from '../../model/over-budget.ts'
import { parseJson } from '../../std/json/json-budget.ts'
import { isJson } from '../../std/json/json-syntax.ts'
import { asJsonText } from '../../std/json/json-text.ts'
import { ChunkBuffer } from '../../std/chunk-buffer.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { markUpload } from './client-errors.ts'
import { smallBodyBytes, type BodyAllowance } from './large-bodies.ts'
import type { RawRequest } from '../../operations/raw-request.ts'

/** Reads a body. An oversized one is refused as soon as its declared or received length exceeds the limit. */
export async function readTextBody(
  incoming: IncomingMessage,
  bytesMax: number,
  allowance?: BodyAllowance,
): Promise<string> {
  const bytes = await readBytes(incoming, bytesMax, allowance)
  if (bytes.length > smallBodyBytes) await allowance?.turn()
  if (isUtf8(bytes)) return bytes.toString()
  throw new OperatingError('bad-request', 'the request body is not valid UTF-8')
}

export async function readRawRequest(
  incoming: IncomingMessage,
  bytesMax: number,
  allowance: BodyAllowance,
): Promise<RawRequest> {
  const address = incoming.socket.remoteAddress ?? ''
  const headers = Object.fromEntries(Object.entries(incoming.headers).map(([name, value]) => [name, String(value)]))
  const query = /\?(.*)/.exec(incoming.url ?? '')?.[1] ?? ''
  return { body: await readBytes(incoming, bytesMax, allowance), headers, query, address }
}

/** It counts the values before it checks the syntax, because counting stops at the limit. */
export function parseBody(text: string): unknown {
  try {
    return refusingOverBudget('the request body', () => parseJson(text))
  } catch (error) {
    throw error instanceof SyntaxError ? notJson(text) : error
  }
}

/** Leaves the connection open when the reader stops early, so that the client receives the reason. */
export async function* streamBody(incoming: IncomingMessage): AsyncGenerator<Uint8Array> {
  markUpload(incoming)
  try {
    yield* incoming.iterator({ destroyOnReturn: false })
  } catch (cause) {
    throw new OperatingError('cancelled', 'the request body was cut off: the client disconnected', { cause })
  } finally {
    incoming.resume()
  }
}

export function checkedJson(text: string): JsonText {
  if (isJson(text)) return asJsonText(text)
  throw notJson(text)
}

function notJson(text: string): OperatingError {
  return new OperatingError('bad-request', `the request body is ${text === '' ? 'empty; expected' : 'not valid'} JSON`)
}

function readBytes(incoming: IncomingMessage, bytesMax: number, allowance: BodyAllowance | undefined): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const buffer = new ChunkBuffer()
    let length = 0
    let isSettled = false
    const fail = (code: 'too-large' | 'cancelled'): void => {
      if (isSettled) return
      isSettled = true
      const reason = code === 'too-large' ? `is larger than ${bytesMax} bytes` : 'was cut off: the client disconnected'
      reject(new OperatingError(code, `the request body ${reason}`))
    }
    incoming.on('data', (chunk: Buffer) => {
      length += chunk.length
      if (length > bytesMax) fail('too-large')
      if (isSettled) return
      try {
        allowance?.take(chunk.length)
        buffer.add(chunk)
      } catch (error) {
        isSettled = true
        buffer.clear()
        reject(error)
      }
    })
    incoming.on('end', () => {
      isSettled = true
      resolve(buffer.take())
    })
    incoming.on('close', () => fail('cancelled'))
    if (incoming.destroyed) fail('cancelled')
    else if (Number(incoming.headers['content-length'] ?? 0) > bytesMax) fail('too-large')
  })
}
