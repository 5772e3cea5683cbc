/**
 * File names are bytes. A name that is valid UTF-8 is held as its text. In any other name, each byte above 127 is held
 * as a lone surrogate from U+DC80 to U+DCFF, which no valid name can produce.
 */
const escapedByte = /([\uDC80-\uDCFF])/u
const escapeBase = 0xdc00

export const hasRawBytes = (name: string): boolean => escapedByte.test(name)

export function nameOf(bytes: Buffer): string {
  const text = bytes.toString()
  if (Buffer.from(text).equals(bytes)) return text
  return String.fromCharCode(...Array.from(bytes, (byte) => (byte < 0x80 ? byte : escapeBase + byte)))
}

/** The name as the file system functions take it. */
export function systemName(name: string): string | Buffer {
  if (!hasRawBytes(name)) return name
  const parts = name.split(escapedByte)
  return Buffer.concat(
    parts.map((part, at) => (at % 2 ? Buffer.of(part.charCodeAt(0) - escapeBase) : Buffer.from(part))),
  )
}

export const byteLengthOf = (name: string): number => Buffer.byteLength(systemName(name))
