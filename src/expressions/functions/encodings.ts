/** JSON and base64. */
import { measureJson, stringifyJson, valuesPerExactNumber } from '../../std/json-budget.ts'
import { costPerCharacter, ValueError, type CostBudget } from '../budget.ts'
import { checkLength, toJson, withinBudget } from '../value.ts'
import { parseExact } from '../../std/exact-json.ts'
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
  return Buffer.from(text, 'base64')
}

const reading = (data: string | Uint8Array): number => 4 + 2 * data.length * costPerCharacter

export const encodingFunctions = [
  define(2, 'fromJson(string): dyn', reading, fromJson),
  define(2, 'bytes.json(): map', reading, (budget, data: Uint8Array) => fromJson(budget, Buffer.from(data).toString())),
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
].flat()
