/** Decodes the text of a form. No byte is replaced in silence, and no charset is guessed. */
import { isUtf8 } from 'node:buffer'
import { ValueError } from '../../../expressions/budget.ts'

/** The value of a field that cannot be decoded is a ValueError, for the expression that reads it. */
export type Fields = [name: string, value: unknown][]

/** Text is still bytes. Any other name or value stays as it is. A part of a multipart form may have its own charset. */
type RawFields = readonly (readonly [name: Buffer | string, value: unknown, charset?: string | undefined])[]

/** Throws ValueError if there are too many. */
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

export const charsetIn = (contentType: string): string | undefined => /charset="?([\w:.-]+)/i.exec(contentType)?.[1]

export function decodedFields(contentType: string, fields: RawFields): Fields {
  const field = (wanted: string): string | undefined =>
    fields.find(([name]) => String(name) === wanted)?.[1]?.toString()
  const fitsUtf8 = fields.every(
    ([name, value, charset]) => charset !== undefined || (mayBeUtf8(name) && mayBeUtf8(value)),
  )
  // PayPal names it in `charset`, which other senders may use for data.
  const label = charsetIn(contentType) ?? field('_charset_') ?? (fitsUtf8 ? undefined : field('charset'))
  const ofForm = encodingFor(label, fitsUtf8)
  const decode = textDecoder()
  return fields.map(([name, value, charset], index) => {
    // Text in UTF-16 is often valid UTF-8, but with NUL bytes.
    const isPlainUtf8 = Buffer.isBuffer(value) && charset !== undefined && isUtf8(value) && !value.includes(0)
    const encoding = charset === undefined ? ofForm : encodingFor(charset, isPlainUtf8)
    try {
      return [String(decode(name, encoding)), decode(value, encoding)]
    } catch {
      const problem = encoding === null ? 'has an unknown charset' : `is not valid ${encoding.toUpperCase()}`
      const advice = 'name its charset in Content-Type, or in a field _charset_'
      return [String(name), new ValueError(`field ${index + 1} of the form ${problem}; ${advice}`)]
    }
  })
}

const mayBeUtf8 = (part: unknown): boolean => !Buffer.isBuffer(part) || isUtf8(part)

/** Null if the label is unknown. Only text that is valid UTF-8 can then be read. */
function encodingFor(label: string | undefined, fitsUtf8: boolean): string | null {
  try {
    const { encoding } = new TextDecoder(label)
    // Java's clients label UTF-8 as Latin-1, and real Latin-1 is hardly ever valid UTF-8. No form is in UTF-16.
    return fitsUtf8 && /^(?:windows-1252|utf-16)/.test(encoding) ? 'utf-8' : encoding
  } catch {
    return null
  }
}

/** Returns a function that decodes bytes, and throws if they are invalid. */
function textDecoder(): (part: unknown, encoding: string | null) => unknown {
  const decoders = new Map<string | null, InstanceType<typeof TextDecoder>>()
  return (part, encoding) => {
    if (!Buffer.isBuffer(part)) return part
    const options = { fatal: true, ignoreBOM: encoding?.startsWith('utf-16') !== true }
    return decoders.getOrInsertComputed(encoding, () => new TextDecoder(encoding ?? 'utf-8', options)).decode(part)
  }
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
