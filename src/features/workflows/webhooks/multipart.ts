/** Reads a `multipart/form-data` body. */
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setImmediate as afterIo } from 'node:timers/promises'
import { Busboy } from '@fastify/busboy'
import { ValueError } from '../../../expressions/budget.ts'
import { decodedFields, type Fields } from './form-text.ts'

type Part = {
  readonly name: string
  readonly filename: string | undefined
  readonly contentType: string
  readonly chunks: Buffer[]
}

const sliceBytes = 64 * 1024

/** The fields in their order. Throws ValueError. */
export async function multipartFields(type: string, body: Buffer, fieldsMax: number): Promise<Fields> {
  const parts: Part[] = []
  try {
    // As files, the parts stay bytes. The parser would replace invalid text in silence.
    const parser = new Busboy({ headers: { 'content-type': type }, isPartAFile: () => true })
    parser.on('file', (name, content, filename, _encoding, contentType) => {
      const chunks: Buffer[] = []
      content.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', (error: Error) => parser.destroy(error))
      if (parts.push({ name, filename, contentType, chunks }) > fieldsMax)
        parser.destroy(new ValueError(`the form exceeds the limit of ${fieldsMax} fields`))
    })
    await pipeline(Readable.from(slicesOf(body)), parser)
  } catch (error) {
    if (error instanceof ValueError) throw error
    throw new ValueError('it is not a complete multipart form with the boundary of its Content-Type')
  }
  const fields = parts.map(({ name, filename, contentType, chunks }) => {
    const bytes = Buffer.concat(chunks)
    return [name, filename === undefined ? bytes : { filename, contentType, base64: bytes.toString('base64') }] as const
  })
  return decodedFields(type, fields)
}

/** Other requests are served between the slices. */
async function* slicesOf(body: Buffer): AsyncGenerator<Buffer> {
  for (let at = 0; at < body.length; at += sliceBytes) {
    if (at > 0) await afterIo()
    yield body.subarray(at, at + sliceBytes)
  }
}
