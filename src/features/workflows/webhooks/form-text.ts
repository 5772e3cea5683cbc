/** Decodes the text of a form. No byte is replaced in silence. All of it throws ValueError. */
import { isUtf8 } from 'node:buffer'
import { ValueError } from '../../../expressions/budget.ts'

export type Fields = [name: string, value: unknown][]

/** Text is still bytes. Any other name or value stays as it is. */
type RawFields = readonly (readonly [name: Buffer | string, value: unknown])[]

export function urlEncodedFields(contentType: string, body: Buffer, fieldsMax: number): Fields {
  const text = body.toString('latin1').replace(/^(?:\xEF\xBB\xBF)?\??/, '')
  const parts = text.split('&', fieldsMax + 1)
  if (parts.length > fieldsMax) throw new ValueError(`the form exceeds the limit of ${fieldsMax} fields`)
  const fields = parts
    .filter((part) => part !== '')
    .map((part) => {
      const end = part.includes('=') ? part.indexOf('=') : part.length
      return [unescaped(part.slice(0, end)), unescaped(part.slice(end + 1))] as const
    })
  return decodedFields(contentType, fields)
}

export function decodedFields(contentType: string, fields: RawFields): Fields {
  const decoder = decoderFor(contentType, fields)
  // Without `stream`, some versions of Node.js read windows-1252 as Latin-1.
  const decode = (part: unknown): unknown =>
    Buffer.isBuffer(part) ? decoder.decode(part, { stream: true }) + decoder.decode() : part
  return fields.map(([name, value], index) => {
    try {
      return [String(decode(name)), decode(value)]
    } catch {
      throw new ValueError(
        `field ${index + 1} of the form is not valid ${decoder.encoding.toUpperCase()}; name its charset in Content-Type, or in a field _charset_`,
      )
    }
  })
}

function decoderFor(contentType: string, fields: RawFields): InstanceType<typeof TextDecoder> {
  const options = { fatal: true, ignoreBOM: true }
  const field = (wanted: string): string | undefined =>
    fields.find(([name]) => String(name) === wanted)?.[1]?.toString()
  const fitsUtf8 = fields.flat().every((part) => !Buffer.isBuffer(part) || isUtf8(part))
  // PayPal names it in `charset`, which other senders may use for data.
  const label =
    /charset="?([\w:.-]+)/i.exec(contentType)?.[1] ?? field('_charset_') ?? (fitsUtf8 ? undefined : field('charset'))
  try {
    const named = new TextDecoder(label, options)
    // Java's clients label UTF-8 as Latin-1, and real Latin-1 is hardly ever valid UTF-8. No form is in UTF-16.
    if (!(fitsUtf8 && /^(?:windows-1252|utf-16)/.test(named.encoding))) return named
  } catch {
    if (!fitsUtf8) throw new ValueError('the form names an unknown charset; send it in UTF-8')
  }
  return new TextDecoder('utf-8', options)
}

const [plus, percent, space] = [0x2b, 0x25, 0x20]
const hexDigits = Array.from({ length: 256 }, (_, code) => Number.parseInt(String.fromCharCode(code), 16))

/** `text` has one character for each byte. A percent sign that starts no escape stands for itself. */
function unescaped(text: string): Buffer {
  const bytes = Buffer.alloc(text.length)
  const digitAt = (at: number): number => hexDigits[text.charCodeAt(at)] ?? NaN
  let length = 0
  for (let at = 0; at < text.length; length += 1) {
    const code = text.charCodeAt(at)
    const escaped = code === percent ? 16 * digitAt(at + 1) + digitAt(at + 2) : NaN
    const isEscape = !Number.isNaN(escaped)
    bytes[length] = isEscape ? escaped : code === plus ? space : code
    at += isEscape ? 3 : 1
  }
  return bytes.subarray(0, length)
}
