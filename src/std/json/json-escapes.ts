/** The characters that an escape such as `\n` stands for. */
export const controls: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', f: '\f' }

/** Undoes the escapes of JSON and of string literals, also nested ones. The cost does not depend on their number. */
export function withoutJsonEscapes(text: string): string {
  const units = new Uint16Array(text.length)
  let length = 0
  for (let at = 0; at < text.length;) {
    let code = text.charCodeAt(at++)
    if (code === backslash) {
      while (text.charCodeAt(at) === backslash) at++
      const kind = text.charAt(at)
      const digits = kind === 'u' ? 4 : kind === 'x' ? 2 : kind === 'U' ? 8 : 0
      code = digits === 0 ? (controlCodes[text.charCodeAt(at)] ?? -1) : hexAt(text, at + 1, digits)
      if (code < 0) continue
      at += 1 + digits
      if (code > 0xff_ff) {
        const pair = String.fromCodePoint(Math.min(code, 0x10_ff_ff))
        units[length++] = pair.charCodeAt(0)
        code = pair.charCodeAt(1)
      }
    }
    units[length++] = code
  }
  return Buffer.from(units.buffer, 0, 2 * length).toString('utf16le')
}

const backslash = 0x5c
const controlCodes = Int8Array.from(
  { length: 128 },
  (_, code) => controls[String.fromCharCode(code)]?.charCodeAt(0) ?? -1,
)
const hexDigits = Int8Array.from({ length: 128 }, (_, code) =>
  '0123456789abcdef'.indexOf(String.fromCharCode(code).toLowerCase()),
)

/** Negative unless all the digits are hexadecimal. */
function hexAt(text: string, start: number, digits: number): number {
  let value = 0
  for (let at = start; at < start + digits; at++) {
    const digit = hexDigits[text.charCodeAt(at)] ?? -1
    if (digit < 0) return -1
    value = value * 16 + digit
  }
  return value
}
