/** Reads a literal as Python prints it, such as `[{'a': None}]`. Nothing is evaluated. */
import { ValueError, type CostBudget } from '../budget.ts'
import { withOperands } from '../met-values.ts'
import { checkDepth, exactNumber, newMap } from '../value.ts'
import { define } from './definition.ts'

const constants: Readonly<Record<string, boolean | null>> = { True: true, False: false, None: null }
const escapes: Readonly<Record<string, string>> = {
  n: '\n',
  r: '\r',
  t: '\t',
  a: '\u0007',
  b: '\b',
  f: '\f',
  v: '\v',
  '\n': '',
  '\\': '\\',
  "'": "'",
  '"': '"',
}

function unescaped(text: string): string {
  return text.replaceAll(/\\(x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}|[0-7]{1,3}|[^])/g, (whole, code: string) => {
    if (/^[0-7]/.test(code)) return String.fromCodePoint(Number.parseInt(code, 8))
    return code.length > 1 ? String.fromCodePoint(Number.parseInt(code.slice(1), 16)) : (escapes[code] ?? whole)
  })
}

class LiteralReader {
  readonly #text: string
  readonly #budget: CostBudget
  #position = 0

  constructor(text: string, budget: CostBudget) {
    this.#text = text
    this.#budget = budget
  }

  read(): unknown {
    const value = this.#value(0)
    this.#expect(/$/y, 'the end of the text')
    return value
  }

  #value(depth: number): unknown {
    checkDepth(depth)
    this.#budget.charge(4)
    const quote = this.#take(/[bu]?['"]/y)
    if (quote !== null) return this.#string(quote)
    const bracket = this.#take(/[[({]|set\((?=\))/y)
    if (bracket !== null) return this.#collection(bracket, depth)
    const constant = this.#take(/(?:True|False|None)\b/y)
    if (constant !== null) return constants[constant]
    const digits = this.#expect(/[+-]?(?:\d{1,400}(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?/iy, 'a literal')
    return /[.e]/i.test(digits) ? Number(digits) : exactNumber(BigInt(digits))
  }

  #string(opening: string): string | Uint8Array {
    const start = this.#position
    let end = start
    for (; this.#text[end] !== opening.at(-1); end += this.#text[end] === '\\' ? 2 : 1)
      if (end >= this.#text.length) throw this.#unexpected('a closing quote')
    this.#position = end + 1
    const text = unescaped(this.#text.slice(start, end))
    return opening.startsWith('b') ? Buffer.from(text, 'latin1') : text
  }

  /** A tuple and a set become lists. */
  #collection(opening: string, depth: number): unknown {
    const closing = opening === '[' ? /\]/y : opening === '{' ? /\}/y : /\)/y
    const elements: unknown[] = []
    const entries: [unknown, unknown][] = []
    let hasComma = true
    while (this.#take(closing) === null) {
      if (!hasComma) throw this.#unexpected('a comma or a closing bracket')
      const value = this.#value(depth + 1)
      const isKey = opening === '{' && elements.length === 0 && this.#take(/:/y) !== null
      if (isKey) entries.push([value, this.#value(depth + 1)])
      else if (entries.length > 0) throw this.#unexpected('a colon')
      else elements.push(value)
      hasComma = this.#take(/,/y) !== null
    }
    if (opening === '{' && elements.length === 0) return newMap(entries, this.#budget)
    const isParenthesized = opening === '(' && elements.length === 1 && !hasComma
    return isParenthesized ? elements[0] : elements
  }

  /** Skips white space, and then the token if it is next. The pattern must be sticky. */
  #take(token: RegExp): string | null {
    while (/\s/.test(this.#text.charAt(this.#position))) this.#position += 1
    token.lastIndex = this.#position
    const found = token.exec(this.#text)?.[0] ?? null
    this.#position += found?.length ?? 0
    return found
  }

  #expect(token: RegExp, what: string): string {
    const found = this.#take(token)
    if (found === null) throw this.#unexpected(what)
    return found
  }

  #unexpected(what: string): unknown {
    const line = this.#text.slice(0, this.#position).split('\n').length
    const error = new ValueError(`fromPython() expected ${what} at character ${this.#position + 1}, in line ${line}`)
    return withOperands(error, [this.#text.slice(this.#position)])
  }
}

export const pythonFunctions = define(
  7,
  'fromPython(string): dyn',
  (text: string) => 4 + text.length / 4,
  (budget, text: string) => new LiteralReader(text, budget).read(),
)
