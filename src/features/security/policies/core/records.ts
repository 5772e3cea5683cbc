/**
 * Finds a condition's fields in XML and CSV. Any element or row may be the one that the API reads, so each counts as a
 * body of its own.
 */
import { CostBudget, ValueError } from '../../../../expressions/budget.ts'
import { readRows } from '../../../../expressions/functions/csv-rows.ts'
import { readXml, type Element } from '../../../../expressions/functions/xml.ts'
import { unknown, type Decoding } from './decoding.ts'
import { bracketed, looseName, type FieldUse, type Path } from './field-use.ts'
import { decodeEntries, type Entry } from './form-fields.ts'
import { isProseElement } from './markup.ts'

/** An element, an attribute, a row or a cell. `name` is a `looseName`. `text` is null unless it is the whole value. */
type Part = {
  readonly name: string
  readonly text: string | null
  readonly members: readonly Part[]
  /** Its text is for people to read, so it does not give another part its name. */
  readonly isProse?: boolean
}

/** Parsing is linear, and the size of a call limits it. */
const unlimited = (): CostBudget => new CostBudget(Infinity)

export type Records = {
  /** The root element, or the rows. */
  readonly outer: readonly Part[]
  /** The other parts with members. They count only if they have one of the fields. */
  readonly others: readonly Part[]
  /** For a table of one column: its header, and the columns that it has if its delimiter is an unusual one. */
  readonly header?: { readonly whole: string; readonly split: readonly string[] }
}

const isXml = (type: string): boolean => /^[^;]*[/+]xml\s*(?:;|$)/.test(type)
export const isCsv = (type: string): boolean => /^[^;]*[/+-](?:csv|tab-separated-values)\s*(?:;|$)/.test(type)

/** Null if the text is neither XML nor CSV, or does not parse. */
export function recordsIn(text: string, type: string): Records | null {
  try {
    if (isXml(type)) return xmlRecords(text)
    if (isCsv(type)) return csvRecords(text, type)
  } catch (error) {
    if (!(error instanceof ValueError)) throw error
  }
  return null
}

function xmlRecords(text: string): Records | null {
  // The parser skips these declarations, which can add content.
  if (/<!(?:ENTITY|ATTLIST)/.test(text)) return null
  const root = partOf(readXml(unlimited(), text))
  const parents = [root]
  for (const { members } of parents) for (const member of members) if (member.members.length > 0) parents.push(member)
  return { outer: [root], others: [{ name: '', text: null, members: [root] }, ...parents.slice(1)] }
}

function partOf({ name, attributes, text, children }: Element): Part {
  const entries: [string, string][] = attributes instanceof Map ? [...attributes] : []
  const ofAttributes = entries.filter(([key]) => !/^xmlns\b/.test(key)).map(([key, value]) => leaf(local(key), value))
  // The value of `<amount value="5"/>` depends on the API.
  const isValue = children.length === 0 && (ofAttributes.length === 0 || text?.trim() !== '')
  const members = [...ofAttributes, ...children.map(partOf)]
  return { ...leaf(local(name), isValue ? text : null), members, isProse: isProseElement(local(name)) }
}

const local = (name: string): string => name.slice(name.indexOf(':') + 1)
const leaf = (name: string, text: string | null): Part => ({
  name: looseName(name),
  text: text?.trim() ?? null,
  members: [],
})

/** Null unless the first row can be a header with one delimiter. */
function csvRecords(text: string, type: string): Records | null {
  const [firstLine = ''] = /^\s*.*/.exec(text) ?? []
  const unquoted = firstLine.replaceAll(/"[^"]*"/g, '')
  const [delimiter = ',', ...others] = [',', ';', '\t', '|'].filter((each) => unquoted.includes(each))
  const rows = readRows(unlimited(), text, delimiter, { trimsCells: true }).map(({ cells }) => cells)
  const labels = rows.length > 1 && !type.includes('absent') ? rows.shift() : undefined
  // An API may find other columns in such a table, for example below a title.
  const isRegular = others.length === 0 && labels !== undefined && rows.every((cells) => cells.length <= labels.length)
  if (!isRegular || (labels.length === 1 && /[;\t|]/.test(text))) return null
  const columns = labels.map(looseName)
  const cellOf = (cell: string, at: number): Part => ({ name: columns[at] ?? '', text: cell, members: [] })
  const filled = (cells: readonly string[]): Part[] => cells.map(cellOf).filter((cell) => cell.text !== '')
  const outer = rows.map((cells) => ({ name: '', text: null, members: filled(cells) }))
  if (labels.length > 1) return { outer, others: [] }
  const [label = ''] = labels
  return { outer, others: [], header: { whole: looseName(label), split: splitLike(label, rows).map(looseName) } }
}

/** Splits the header at each symbol that the rows have too. `id amount` above `1 500` may be two columns. */
function splitLike(header: string, rows: readonly (readonly string[])[]): string[] {
  const symbols = /[^\p{L}\p{N}_.-]/gu
  const inRows = new Set<string>()
  for (const [cell = ''] of rows) for (const [symbol] of cell.matchAll(symbols)) inRows.add(symbol)
  return header.replaceAll(symbols, (symbol) => (inRows.has(symbol) ? '\n' : symbol)).split('\n')
}

/**
 * The condition must read only named fields. A column or an element is such a field only by its whole name. `mayBeProse`:
 * no content type says that the text is data.
 */
export function* decodeRecords(
  { outer, others, header }: Records,
  use: FieldUse,
  mayBeProse = false,
): Generator<Decoding> {
  const paths = use.paths.map((path) => ({ loose: path.map(looseName), name: bracketed(path) }))
  const wholeNames = paths.map(({ loose }) => loose.join(''))
  if (header && !wholeNames.includes(header.whole) && header.split.some((name) => wholeNames.includes(name)))
    return yield unknown('its columns may be separated by something other than a comma, a semicolon, a tab or "|"')
  // Records that agree in the condition's fields get the same verdict.
  const found = new Set<string>()
  for (const [at, record] of [...outer, ...others].entries()) {
    // As in `<field name="amount">`, the field's value may be anywhere.
    if (
      record.members.some(
        ({ text, isProse }) => !(mayBeProse && isProse) && text && text.length < 1024 && use.isNameOfField(text),
      )
    )
      return yield unknown('it has the name of such a field as a value')
    const entries: Entry[] = []
    for (const { loose, name } of paths)
      for (const value of valuesAt(record, loose)) {
        if (value === null) return yield unknown(`its field ${JSON.stringify(name)} is not a single value`)
        entries.push([name, value])
      }
    const key = JSON.stringify(entries)
    if (found.has(key) || (entries.length === 0 && at >= outer.length)) continue
    found.add(key)
    yield* entries.length === 0 ? [{ kind: 'unrelated' } as const] : decodeEntries(entries, use)
  }
}

/** A column such as `to.account` counts as a nested field. Null stands for a value that is no text. */
function valuesAt({ members }: Part, path: Path): (string | null)[] {
  const whole = path.join('')
  const values: (string | null)[] = []
  for (const member of members) {
    if (member.name === whole) values.push(member.text)
    else if (member.name === path[0]) {
      const nested = valuesAt(member, path.slice(1))
      for (const value of nested.length > 0 ? nested : [null]) values.push(value)
    }
  }
  return values
}
