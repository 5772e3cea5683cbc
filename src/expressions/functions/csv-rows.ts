/**
 * Splits CSV into rows of cells. An expression blocks its node while it runs, and csv-parse is too slow to read
 * megabytes within the cost limit. A property test compares the two.
 */
import { ValueError, type CostBudget } from '../budget.ts'
import { isFilled, placeOf, type TextRow } from './rows.ts'

export type CsvRow = Required<TextRow>

const lineFeed = 10
const carriageReturn = 13

/** The rows that are not blank. `trimsCells` drops the spaces around a cell, but not those within its quotes. */
export function readRows(budget: CostBudget, text: string, delimiter: string, { trimsCells = false } = {}): CsvRow[] {
  budget.charge(100 + text.length / 16)
  const delimiterCode = delimiter.charCodeAt(0)
  let position = 0
  let line = 1
  let row = 1

  function readToCellEnd(): string {
    const start = position
    for (; position < text.length; position++) {
      const code = text.charCodeAt(position)
      if (code === delimiterCode || code === lineFeed || code === carriageReturn) break
    }
    return trimsCells ? text.slice(start, position).trimEnd() : text.slice(start, position)
  }

  const misplacedQuote = (): ValueError =>
    new ValueError(
      `the CSV has an unclosed or misplaced quote from ${placeOf({ line, row })} on; write a quote in a cell as ""`,
    )

  function readQuoted(): string {
    const firstQuote = text.indexOf('"', position + 1)
    let end = firstQuote
    while (end !== -1 && text[end + 1] === '"') {
      budget.charge(1 / 4)
      end = text.indexOf('"', end + 2)
    }
    if (end === -1) throw misplacedQuote()
    const written = text.slice(position + 1, end)
    const content = end === firstQuote ? written : written.replaceAll('""', '"')
    position = end + 1
    const trailing = readToCellEnd()
    let breaks = 0
    for (const lineBreak = /\r\n?|\n/g; lineBreak.test(written); breaks++) budget.charge(1 / 4)
    // An unclosed quote would swallow the rows up to the next quote. Within one line, the quotes are part of the text.
    if (trailing !== '' && breaks > 0) throw misplacedQuote()
    line += breaks
    return trailing === '' ? content : `"${content}"${trailing}`
  }

  function readCell(): string {
    budget.charge(1 / 4)
    if (trimsCells) while (text[position] !== delimiter && /[^\S\r\n]/.test(text.charAt(position))) position++
    return text[position] === '"' ? readQuoted() : readToCellEnd()
  }

  const rows: CsvRow[] = []
  for (; position < text.length; line++, row++) {
    const firstLine = line
    const cells = [readCell()]
    while (text[position] === delimiter) {
      position++
      cells.push(readCell())
    }
    position += text.startsWith('\r\n', position) ? 2 : 1
    if (!cells.some((cell) => isFilled(cell))) continue
    budget.charge(2)
    rows.push({ line: firstLine, row, cells })
  }
  return rows
}
