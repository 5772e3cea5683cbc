/** JSON, base64 and charsets. */
import { isUtf8 } from 'node:buffer'
import { TextDecoder } from 'node:util'
import { measureJson, stringifyJson, valuesPerExactNumber } from '../../std/json/json-budget.ts'
import { costPerCharacter, ValueError, type CostBudget } from '../budget.ts'
import { checkLength, toJson, withinBudget } from '../value.ts'
import { parseExact } from '../../std/json/exact-json.ts'
import { define } from './definition.ts'

function fromJson(budget: CostBudget, text: string): unknown {
  budget.charge(1.25 * withinBudget(() => measureJson(text)))
  return parseExact(text, () => budget.charge(2 * valuesPerExactNumber))
}

function encode(_: CostBudget, data: string | Uint8Array): string {
  checkLength((Buffer.byteLength(data) * 4) / 3)
  return Buffer.from(data).toString('base64')
}

/** Accepts both alphabets, line breaks and missing padding. Buffer.from alone would skip any other character. */
function decode(_: CostBudget, text: string): Uint8Array {
  const padding = text.indexOf('=')
  if (/[^\w+/=\r\n-]/.test(text) || (padding !== -1 && !/^==?\r?\n?$/.test(text.slice(padding))))
    throw new ValueError('base64.decode(): the text is not base64')
  if (text.replaceAll(/[=\r\n]+/g, '').length % 4 === 1)
    throw new ValueError('base64.decode(): the text is not base64, or its end is cut off')
  return Buffer.from(text, 'base64')
}

function utf8Text(_: CostBudget, data: Uint8Array): string {
  if (isUtf8(data)) return Buffer.from(data).toString()
  throw new ValueError('the bytes are not UTF-8; name their charset, as in decodeText(bytes, "windows-1252")')
}

const byteOrderMarks = { 'utf-8': [0xef, 0xbb, 0xbf], 'utf-16le': [0xff, 0xfe], 'utf-16be': [0xfe, 0xff] }

function decoderFor(charset: string): TextDecoder {
  try {
    return new TextDecoder(charset, { fatal: true })
  } catch {
    throw new ValueError('unknown charset; use a label such as "utf-8", "windows-1252" or "utf-16le"')
  }
}

function decodeText(_: CostBudget, data: Uint8Array, charset: string): string {
  const decoder = decoderFor(charset)
  for (const [marked, mark] of Object.entries(byteOrderMarks))
    if (marked !== decoder.encoding && mark.every((byte, index) => data[index] === byte))
      throw new ValueError(`the bytes start with the byte order mark of ${marked}; name that charset`)
  try {
    return decoder.decode(data)
  } catch {
    throw new ValueError(`the bytes are not valid ${decoder.encoding}; name the charset that they were written in`)
  }
}

const reading = (data: string | Uint8Array): number => 4 + 2 * data.length * costPerCharacter

export const encodingFunctions = [
  define(2, 'fromJson(string): dyn', reading, fromJson),
  define(2, 'bytes.json(): map', reading, (budget, data: Uint8Array) => fromJson(budget, utf8Text(budget, data))),
  define(2, 'toJson(dyn): string', 8, (budget, value: unknown) => {
    const before = budget.spent
    const json = toJson(value, budget)
    // Checking and measuring walk the value twice more, and printing is slow for numbers.
    const walk = budget.spent - before
    budget.charge(2 * walk)
    const text = withinBudget(() => stringifyJson(json))
    budget.charge(typeof json === 'string' ? 0 : Math.min(text.length / 16, 2 * walk))
    return text
  }),
  define(3, ['base64.encode(bytes): string', 'base64.encode(string): string'], reading, encode),
  define(3, 'base64.decode(string): bytes', reading, decode),
  define(2, ['string(bytes): string', 'bytes.string(): string'], reading, utf8Text),
  define(
    8,
    'decodeText(bytes, string): string',
    (data: Uint8Array, charset: string) => 25 + (data.length + charset.length) / 16,
    decodeText,
  ),
].flat()
