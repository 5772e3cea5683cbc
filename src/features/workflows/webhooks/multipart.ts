/** Reads a `multipart/form-data` body. */
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setImmediate as afterIo } from 'node:timers/promises'
import { Busboy, type BusboyInstance, type Dicer } from '@fastify/busboy'
import { ValueError } from '../../../expressions/budget.ts'
import { charsetIn, decodedFields, type Fields } from './form-text.ts'

type Part = {
  readonly name: string
  readonly filename: string | undefined
  readonly contentType: string
  readonly charset: string | undefined
  readonly chunks: Buffer[]
}

const sliceBytes = 64 * 1024

/** The fields in their order. Throws ValueError. */
export async function multipartFields(type: string, body: Buffer, fieldsMax: number): Promise<Fields> {
  const parts: Part[] = []
  try {
    // As files, the parts stay bytes. The parser would replace invalid text in silence.
    const parser = new Busboy({ headers: { 'content-type': type }, isPartAFile: () => true })
    let charset: string | undefined
    beforeEachPart(parser, (partType) => (charset = charsetIn(partType)))
    parser.on('file', (name, content, filename, _encoding, contentType) => {
      const chunks: Buffer[] = []
      content.on('data', (chunk: Buffer) => chunks.push(chunk)).on('error', (error: Error) => parser.destroy(error))
      if (parts.push({ name, filename, contentType, charset, chunks }) > fieldsMax)
        parser.destroy(new ValueError(`the form exceeds the limit of ${fieldsMax} fields`))
    })
    await pipeline(Readable.from(slicesOf(body)), parser)
  } catch (error) {
    if (error instanceof ValueError) throw error
    throw new ValueError('it is not a complete multipart form with the boundary of its Content-Type')
  }
  const fields = parts.map(({ name, filename, contentType, charset, chunks }) => {
    const bytes = Buffer.concat(chunks)
    if (filename === undefined) return [name, bytes, charset] as const
    return [name, { filename, contentType, base64: bytes.toString('base64') }] as const
  })
  return decodedFields(type, fields)
}

/** The event `file` has the content type without its parameters. Only the parser within has the whole header. */
function beforeEachPart(parser: BusboyInstance, listener: (contentType: string) => void): void {
  // oxlint-disable-next-line no-underscore-dangle
  const { parser: inner } = (parser as unknown as { _parser: { parser: Dicer } })._parser
  inner.prependListener('part', (part: Readable) =>
    part.on('header', (header: Record<string, string[] | undefined>) => listener(header['content-type']?.[0] ?? '')),
  )
}

/** Other requests are served between the slices. */
async function* slicesOf(body: Buffer): AsyncGenerator<Buffer> {
  for (let at = 0; at < body.length; at += sliceBytes) {
    if (at > 0) await afterIo()
    yield body.subarray(at, at + sliceBytes)
  }
}
