/**
 * Parses a dotenv file. The `dotenv` package skips what it cannot read, so each statement is parsed alone and accounted
 * for.
 */
import { parse } from 'dotenv'

export type EnvFile = {
  readonly variables: Readonly<Record<string, string>>
  /** The first line that is neither an assignment, a comment nor blank. */
  readonly invalidLine: number | null
  /** Values that are probably not what their author meant. */
  readonly warnings: readonly { readonly line: number; readonly text: string }[]
}

/** A line, or an assignment whose quoted value spans lines. */
const statements =
  /^(?:[^=#\n]{1,1000}=[ \t]*(["'`])(?:(?!\1)[^]|(?<=\\)\1){0,100000}?\1[ \t]*(?:#[^\n]*)?$|[^\n]*)\n?/gm

const doubts = [
  [/^[^=]*=\s*(["'`])(?![^]*\1)/, 'the quote is not closed, so it is part of the value'],
  [/^[^=]*=\s*(?:[^"'`#\s][^#]*)?(?<!\s)#/, '"#" starts a comment; quote the value if it belongs to it'],
] as const

export function parseEnvFile(text: string): EnvFile {
  const entries: [string, string][] = []
  const warnings = []
  let line = 1
  for (const [whole] of text.replaceAll(/\r\n?/g, '\n').matchAll(statements)) {
    const statement = whole.trim()
    if (statement !== '' && !statement.startsWith('#')) {
      const parsed = Object.entries(parse(statement))
      if (parsed.length === 0) return { variables: {}, invalidLine: line, warnings }
      for (const [pattern, warning] of doubts) if (pattern.test(statement)) warnings.push({ line, text: warning })
      entries.push(...parsed)
    }
    line += whole.split('\n').length - 1
  }
  return { variables: Object.fromEntries(entries), invalidLine: null, warnings }
}
