import { isUtf8 } from 'node:buffer'
import type { IncomingMessage } from 'node:http'
import { isJson } from '../../std/json-syntax.ts'
import { asJsonText } from '../../std/json-text.ts'
import { Pieces } from '../../std/pieces.ts'
import type { JsonText } from '../../std/json-text.ts'
import { OperatingError } from '../../model/operating-error.ts'

/** Reads a body. An oversized one is refused as soon as its declared or received length exceeds the limit. */
export async function readTextBody(incoming: IncomingMessage, bytesMax: number): Promise<string> {
  const bytes = await readBytes(incoming, bytesMax)
  if (isUtf8(bytes)) return bytes.toString()
  throw new OperatingError('bad-request', 'the request body is not valid UTF-8')
}

export function checkedJson(text: string): JsonText {
  if (isJson(text)) return asJsonText(text)
  throw new OperatingError('bad-request', `the request body is ${text === '' ? 'empty; expected' : 'not valid'} JSON`)
}

function readBytes(incoming: IncomingMessage, bytesMax: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const pieces = new Pieces()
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
      else if (!isSettled) pieces.add(chunk)
    })
    incoming.on('end', () => {
      isSettled = true
      resolve(pieces.take())
    })
    incoming.on('close', () => fail('cancelled'))
    if (incoming.destroyed) fail('cancelled')
    else if (Number(incoming.headers['content-length'] ?? 0) > bytesMax) fail('too-large')
  })
}
