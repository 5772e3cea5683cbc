/** Reads CSV as people and spreadsheets save it, and writes CSV that is safe to open in a spreadsheet. */
import { CsvError, parse } from 'csv-parse/sync'
import { ValueError, type CostBudget } from '../budget.ts'
import { isMap, keysOf, valueAt, type CelMap } from '../value.ts'
import { withoutCodeFence } from './code-fence.ts'
import { define } from './definition.ts'
import { isFilled, rowsToMaps, type TextRow } from './rows.ts'
import { joinText, textOf } from './strings.ts'

/** Among delimiters that fit equally well, the first wins. A comma is the likeliest to be part of a cell. */
const delimiters = ['\t', ';', ',', '|']
const sample = { characters: 65_536, lines: 50 }
/** The parser builds an error for each row whose width differs from that of the first, even if it accepts the row. */
const costPerRow = { even: 10, uneven: 60 }

/**
 * The delimiter that splits the most of the first lines into the same number of cells, and then into the most cells.
 */
function detectDelimiter(text: string): string {
  const unquoted = text.slice(0, sample.characters).replaceAll(/(?<=^|[\n\r\t;,| ])(?:"[^"]*")+/g, 'x')
  const lines = unquoted.split(/[\r\n]+/, sample.lines).filter((line) => isFilled(line))
  let best = { delimiter: ',', count: 0, width: 0 }
  for (const delimiter of delimiters) {
    const widths = lines.map((line) => line.split(delimiter).length).filter((width) => width > 1)
    for (const width of new Set(widths)) {
      const count = widths.filter((other) => other === width).length
      if (count > best.count || (count === best.count && width > best.width)) best = { delimiter, count, width }
    }
  }
  // The first line would be dropped as a title, although it may be the header of rows with another delimiter.
  const rival = delimiters.find((delimiter) => lines.every((line) => line.includes(delimiter)))
  if (rival !== undefined && lines[0]?.includes(best.delimiter) === false)
    throw new ValueError(
      `the CSV can be read in two ways; name the delimiter, as in fromCsv(text, ${JSON.stringify(rival)})`,
    )
  return best.delimiter
}

/** The rows that are not blank. */
function readRows(
  budget: CostBudget,
  text: string,
  delimiter: string,
  { trimsCells = false, allowsStrayQuotes = true } = {},
): TextRow[] {
  const rows: TextRow[] = []
  budget.charge(100 + text.length / 2)
  try {
    parse(text, {
      delimiter,
      record_delimiter: ['\r\n', '\n', '\r'],
      relax_column_count: true,
      relax_quotes: allowsStrayQuotes,
      skip_empty_lines: true,
      trim: trimsCells,
      on_record(cells: string[], { lines: line, error }) {
        budget.charge(error === undefined ? costPerRow.even : costPerRow.uneven)
        if (cells.some((cell) => isFilled(cell))) rows.push({ line, cells })
        return null
      },
    })
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    const line = (rows.at(-1)?.line ?? 0) + 1
    throw new ValueError(
      `the CSV has an unclosed or misplaced quote from line ${line} on; write a quote in a cell as ""`,
    )
  }
  // An unclosed quote swallows the rows up to the next quote, and stays at the start of its cell.
  const mayHideRows = allowsStrayQuotes && rows.some(({ cells }) => cells.some((cell) => /^".*[\r\n]/.test(cell)))
  return mayHideRows ? readRows(budget, text, delimiter, { trimsCells, allowsStrayQuotes: false }) : rows
}

const isNumeric = (cell = ''): boolean => /^[^\p{L}\d]*\d\P{L}*$/u.test(cell)

/**
 * Lines without a delimiter, followed by lines with one, may be a single column whose cells hold unquoted commas. So
 * the first lines count as a title only if what follows is recognizable as a table with a header of its own.
 */
function mayBeOneColumn(titles: readonly TextRow[], header: TextRow, body: readonly TextRow[]): boolean {
  const isPaddedOrComment = ({ cells }: TextRow): boolean => cells.length > 1 || cells[0]?.startsWith('#') === true
  if (titles.every(isPaddedOrComment)) return false
  const readsAsSentence = header.cells.slice(1).some((cell) => cell.startsWith(' '))
  if (readsAsSentence || isNumeric(header.cells[0]) || body.length === 0) return true
  if (body.some(({ cells }) => cells.length !== header.cells.length)) return true
  const namesNumbers = header.cells.some(
    (name, column) => !isNumeric(name) && body.every(({ cells }) => isNumeric(cells[column])),
  )
  const hasGapAfterTitle = titles.length === 1 && titles.every(({ line }) => header.line > line + 1)
  const isDoubleSpaced = body[0]?.line !== header.line + 1
  return !namesNumbers && (!hasGapAfterTitle || isDoubleSpaced)
}

/** A title above the header fills only its first cell. Where that could be a header too, the rows stay as they are. */
function withoutTitle(rows: readonly TextRow[]): readonly TextRow[] {
  const filledIn = ({ cells }: TextRow): number => cells.filter((cell) => isFilled(cell)).length
  const start = rows.findIndex((row) => filledIn(row) > 1 || !isFilled(row.cells[0]))
  const [title, header] = [rows[start - 1], rows[start]]
  if (title === undefined || header === undefined) return rows
  const table = rows.slice(start)
  if (mayBeOneColumn(rows.slice(0, start), header, table.slice(1))) return rows
  const isSetApart = header.line > title.line + 1 || title.cells[0]?.startsWith('#') === true
  const isWideTable =
    filledIn(header) > 2 && table.length > 1 && table.every(({ cells }) => cells.length === header.cells.length)
  return isSetApart || isWideTable ? table : rows
}

function fromCsv(budget: CostBudget, given: string, chosen?: string): CelMap[] {
  if (given.includes('\0')) throw new ValueError('the CSV contains NUL characters; save it as UTF-8, not as UTF-16')
  if (chosen !== undefined && !/^[^"\r\n]$/.test(chosen))
    throw new ValueError('a delimiter is one character, such as ";"')
  // Excel takes the delimiter from a first line such as `sep=;`.
  const [head = '', declared] = /^\uFEFF*(?:"?sep=(.)"?(?=[\r\n]))?/i.exec(given) ?? []
  const text = withoutCodeFence(given.slice(head.length))
  const delimiter = chosen ?? declared ?? detectDelimiter(text)
  let rows = withoutTitle(readRows(budget, text, delimiter))
  const laterTitles = rows[0]?.cells.slice(1) ?? []
  const isSpacedOut = laterTitles.length > 0 && laterTitles.every((title) => title.startsWith(' '))
  if (isSpacedOut) rows = withoutTitle(readRows(budget, text, delimiter, { trimsCells: true }))
  return rowsToMaps(
    budget,
    rows,
    'quote the cell, remove what precedes the header, or name the delimiter, as in fromCsv(text, ";")',
  )
}

function cellOf(budget: CostBudget, value: unknown): string {
  const text = value === null || value === undefined ? '' : textOf(budget, value)
  budget.charge(1 + text.length / 8)
  const isFormula = /^(?:[\t\r]|\s*[=+@＝＋＠－-])/.test(text) && !/^[+-]\d[\d.,]*(?:e[+-]?\d+)?$/i.test(text)
  const safe = isFormula ? `'${text}` : text
  // A reader may take a semicolon or a tab for the delimiter, and the text after it for a formula.
  return /[",;|\t\r\n]|^ | $/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe
}

function toCsv(budget: CostBudget, rows: unknown[], chosen?: unknown[]): string {
  budget.charge(3 * rows.length)
  if (!rows.every(isMap)) throw new ValueError('toCsv() takes a list of maps')
  const columns = chosen?.map((name) => textOf(budget, name)) ?? [
    ...new Set(rows.flatMap((row) => keysOf(row, budget))),
  ]
  if (columns.length === 0) return ''
  budget.charge((rows.length * (chosen?.length ?? 0)) / 4)
  const absent =
    chosen && rows.length > 0 ? columns.findIndex((name) => rows.every((row) => valueAt(row, name) === undefined)) : -1
  if (absent >= 0)
    throw new ValueError(
      `toCsv(): no row has column ${absent + 1} of the list; correct its name, or give it a value such as null`,
    )
  const lineOf = (values: readonly unknown[]): string =>
    joinText(
      budget,
      values.map((value) => cellOf(budget, value)),
      ',',
    ) || '""'
  const lines = rows.map((row) => lineOf(columns.map((name) => valueAt(row, name))))
  return joinText(budget, [lineOf(columns), ...lines, ''], '\r\n')
}

export const csvFunctions = [
  define(
    7,
    ['fromCsv(string): list', 'fromCsv(string, string): list'],
    (text: string) => 100 + text.length / 16,
    fromCsv,
  ),
  define(7, ['toCsv(list): string', 'toCsv(list, list): string'], 4, toCsv),
].flat()
