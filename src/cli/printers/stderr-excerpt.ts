/** Shows the end of a failed server's stderr. */
import { stripVTControlCharacters } from 'node:util'
import { oneLine, say, type Terminal } from './terminal.ts'

/** Enough to include the message above a Node.js stack trace. */
const linesMax = 20
const lineLengthMax = 300

/** Drops repeated lines, because a server that keeps restarting prints the same error each time. */
export function stderrExcerpt(lines: readonly string[]): string[] {
  const cleaned = lines
    .map((line) => oneLine(stripVTControlCharacters(line)).slice(0, lineLengthMax))
    .filter((line) => line !== '')
  return [...new Set(cleaned)].slice(-linesMax)
}

export function sayStderr(terminal: Terminal, server: string, excerpt: readonly string[]): void {
  for (const line of excerpt) say(terminal, `  ${server} | ${line}`)
}
