/**
 * Copies any value to plain JSON that is safe to log. Values of secret keys are redacted at any depth, as are
 * credentials inside strings. Errors become their chain of messages, and depth and size are bounded. It never throws,
 * mutates its input or calls the input's methods.
 */
import { describeError } from '../../model/operating-error.ts'
import { isSecretName, redacted, redactText } from '../../model/secrets.ts'

/** Deeper values are replaced by a placeholder. */
const depthMax = 8
/** Per object or array. */
const entriesMax = 100
/** Per log line. */
const valuesMax = 2000
/** Characters per string. */
const textMax = 4096
/** Length of a cause chain, as in describeError. */
const causesMax = 8

export function redact(value: unknown): unknown {
  return new Redactor().copy(value, 0)
}

/** Copies one value, tracking its total size and any circular references. */
class Redactor {
  readonly #ancestors = new Set<object>()
  #values = 0

  copy(value: unknown, depth: number): unknown {
    this.#values += 1
    if (this.#values > valuesMax) return '[too large]'
    switch (typeof value) {
      case 'string':
        return this.#text(value, depth)
      case 'number':
        return Number.isFinite(value) ? value : String(value)
      case 'bigint':
        return String(value)
      case 'symbol':
      case 'function':
        return `[${typeof value}]`
      case 'object':
        return value === null ? null : this.#object(value, depth)
      case 'boolean':
      case 'undefined':
        return value
      default:
        return value
    }
  }

  #object(value: object, depth: number): unknown {
    if (this.#ancestors.has(value)) return '[circular]'
    if (depth >= depthMax) return '[too deep]'
    this.#ancestors.add(value)
    try {
      if (value instanceof Error) return this.#error(value, depth)
      if (value instanceof Date) return Number.isNaN(value.getTime()) ? '[invalid date]' : value.toISOString()
      if (value instanceof URL) return this.#text(value.href, depth)
      if (ArrayBuffer.isView(value)) return `[${value.byteLength} bytes]`
      if (value instanceof Map) return this.#entries([...value].slice(0, entriesMax + 1), value.size, depth)
      if (value instanceof Set) return this.#list([...value].slice(0, entriesMax + 1), value.size, depth)
      if (Array.isArray(value)) return this.#list(value.slice(0, entriesMax + 1), value.length, depth)
      const names = Object.keys(value)
      const shown = names.slice(0, entriesMax + 1).map((name) => [name, safeGet(value, name)] as const)
      return this.#entries(shown, names.length, depth)
    } catch {
      // A proxy can throw on any access, which must not make logging fail.
      return '[unreadable]'
    } finally {
      this.#ancestors.delete(value)
    }
  }

  #entries(entries: readonly (readonly [unknown, unknown])[], size: number, depth: number): Record<string, unknown> {
    const copy: [string, unknown][] = []
    for (const [key, value] of entries.slice(0, entriesMax)) {
      const name = typeof key === 'object' && key !== null ? '[object]' : String(key)
      copy.push([
        name.length > 256 ? `${redactText(name.slice(0, textMax)).slice(0, 256)}...` : redactText(name),
        isSecretName(name) && holdsText(value) ? redacted : this.copy(value, depth + 1),
      ])
    }
    if (size > entriesMax) copy.push(['...', `${size - entriesMax} more`])
    return Object.fromEntries(copy)
  }

  #list(items: readonly unknown[], size: number, depth: number): unknown[] {
    const copy = items.slice(0, entriesMax).map((item) => this.copy(item, depth + 1))
    return size > entriesMax ? [...copy, `${size - entriesMax} more`] : copy
  }

  /** A string that holds JSON is parsed and redacted. One that only resembles JSON is omitted. */
  #text(text: string, depth: number): string {
    if (/^\s*[[{]/.test(text) && /["']/.test(text)) {
      try {
        if (text.length <= textMax) return JSON.stringify(this.copy(JSON.parse(text), depth + 1))
      } catch {
        // Invalid or truncated JSON, in which secrets cannot be located.
      }
      return `[${text.length} characters of JSON]`
    }
    // A credential that is cut first would no longer be recognized.
    const shown = redactText(text.slice(0, 2 * textMax)).slice(0, textMax)
    return text.length > textMax ? `${shown}... (${text.length} characters)` : shown
  }

  /** Prints the chain of messages. A cause that is not an Error is redacted first. */
  #error(error: Error, depth: number): unknown {
    const message = this.#text(describeError(this.#bareError(error, depth, 0)), depth)
    const code = safeGet(error, 'code')
    return typeof code === 'string' ? { message, code: this.#text(code, depth) } : { message }
  }

  #bareError(error: Error, depth: number, causes: number): Error {
    const cause = safeGet(error, 'cause')
    const message = safeGet(error, 'message')
    const text = this.#text(typeof message === 'string' ? message : '', depth)
    if (cause === undefined || cause === null || causes >= causesMax) return new Error(text)
    const bare = cause instanceof Error ? this.#bareError(cause, depth, causes + 1) : this.copy(cause, depth + 1)
    return new Error(text, { cause: bare })
  }
}

/** Booleans and null need no redaction: `hasToken: true`, `password: null`. */
function holdsText(value: unknown): boolean {
  return value !== null && value !== undefined && typeof value !== 'boolean'
}

function safeGet(value: object, name: string): unknown {
  try {
    return (value as Record<string, unknown>)[name]
  } catch {
    return '[unreadable]'
  }
}
