/** Reads the first table of a Markdown text. */
import { ValueError, type CostBudget } from '../budget.ts'
import type { CelMap } from '../value.ts'
import { define } from './definition.ts'
import { isFilled, rowsToMaps, type TextRow } from './rows.ts'

function cellsOf(line: string): string[] {
  const inner = line
    .trim()
    .replace(/^\|/, '')
    .replace(/(?<!\\)\|$/, '')
  return inner.split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll(/\\([|_*])/g, '$1'))
}

const isRule = (line = ''): boolean => line.includes('|') && cellsOf(line).every((cell) => /^:?-+:?$/.test(cell))

/** Converters leave line breaks in cells. A row that opens with a bar then continues to the line that closes it. */
function lastLineOfRow(budget: CostBudget, lines: readonly string[], first: number): number {
  const opening = /^\s*\|/.exec(lines[first] ?? '')?.[0]
  if (opening === undefined) return first
  for (let index = first; index < lines.length; index++) {
    budget.charge(1)
    const line = lines[index] ?? ''
    if (index > first && line.startsWith(opening)) break
    if (line.trimEnd().endsWith('|')) return index
  }
  return first
}

function fromMarkdownTable(budget: CostBudget, text: string): CelMap[] {
  const lines = text.split(/\r?\n|\r/)
  budget.charge(4 * lines.length)
  const start = lines.findIndex((line, index) => line.includes('|') && isRule(lines[index + 1]))
  if (start === -1)
    throw new ValueError('the text has no Markdown table, which needs a line such as |---|---| below its header')
  const rows: TextRow[] = []
  for (let index = start; lines[index]?.includes('|'); index++) {
    const last = index > start + 1 ? lastLineOfRow(budget, lines, index) : index
    const cells = cellsOf(lines.slice(index, last + 1).join('\n'))
    // Converters write an empty header above a table that marks none, so the first filled row names the columns.
    if (index !== start + 1 && cells.some((cell) => isFilled(cell))) rows.push({ line: index + 1, cells })
    index = last
  }
  return rowsToMaps(budget, rows, String.raw`write a "|" in a cell as "\|"`)
}

export const markdownFunctions = define(
  7,
  'fromMarkdownTable(string): list',
  (text: string) => 10 + text.length / 2,
  fromMarkdownTable,
)
