/** Prints rows: a table on a terminal, tab-separated lines in a pipe, or JSON on request. */
import { escapeControls } from '../../std/text/escape-controls.ts'
import { stringifyExact } from '../../std/json/exact-json.ts'
import { tableText } from './table.ts'
import { oneLine, painterFor, writeStyled, type Terminal } from './terminal.ts'

export type Column<Row> = {
  readonly title: string
  readonly text: (row: Row) => string
  /** The maximum width on a terminal, in characters. Piped output is never truncated. */
  readonly max?: number
}

export function printJson(terminal: Terminal, value: unknown): void {
  printJsonText(terminal, stringifyExact(value ?? null, terminal.stdout.isTTY === true ? 2 : undefined))
}

/** JSON allows raw C1 control characters, which terminals obey, also behind a pipe. Escaping them keeps the value. */
export function printJsonText({ stdout }: Terminal, json: string): void {
  stdout.write(`${json.replaceAll(/[\u007F-\u009F]/g, escapeControls)}\n`)
}

/** Tab-separated output has no header, so that scripts need not strip one. */
export function printRows<Row>(terminal: Terminal, rows: readonly Row[], columns: readonly Column<Row>[]): void {
  const { stdout } = terminal
  const cells = rows.map((row) => columns.map((column) => oneLine(column.text(row))))
  if (stdout.isTTY !== true) {
    for (const line of cells) stdout.write(`${line.join('\t')}\n`)
    return
  }
  const paint = painterFor(terminal, stdout)
  const head = columns.map((column) => paint('bold', oneLine(column.title)))
  const lines = cells.map((line) => line.map((cell, index) => cut(cell, columns[index]?.max ?? 60)))
  writeStyled(stdout, `${tableText(head, lines)}\n`)
}

/** Prints one name and value per line. */
export function printPairs(terminal: Terminal, pairs: readonly (readonly [string, string])[]): void {
  const width = Math.max(0, ...pairs.map(([name]) => name.length))
  for (const [name, value] of pairs) {
    const line =
      terminal.stdout.isTTY === true ? `${name.padEnd(width)}  ${oneLine(value)}` : `${name}\t${oneLine(value)}`
    terminal.stdout.write(`${line}\n`)
  }
}

type Names = Readonly<Record<string, string>> | undefined

/** The column of users' names, if there are any. It goes last, so that the columns of a pipe keep their places. */
export function nameColumn(names: Names = {}): Column<{ readonly principal: string | null }>[] {
  const text = ({ principal }: { readonly principal: string | null }): string => names[principal ?? ''] ?? '-'
  return Object.keys(names).length === 0 ? [] : [{ title: 'NAME', text }]
}

/** Formats a wall time in ms as a log-style timestamp. */
export function timeText(ms: unknown): string {
  return typeof ms === 'number' && Math.abs(ms) < 8.64e15 ? new Date(ms).toISOString() : '-'
}

function cut(text: string, max: number): string {
  return text.length > max ? `${text.slice(0, max - 3)}...` : text
}
