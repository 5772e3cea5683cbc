/** Lays a table out for a terminal. The build keeps this file apart, because neither a node nor a pipe needs it. */
import Table from 'cli-table3'

const noStyle = { head: [], border: [], 'padding-left': 0, 'padding-right': 2, compact: true }
const noLines = {
  top: '',
  'top-mid': '',
  'top-left': '',
  'top-right': '',
  bottom: '',
  'bottom-mid': '',
  'bottom-left': '',
  'bottom-right': '',
  left: '',
  'left-mid': '',
  mid: '',
  'mid-mid': '',
  right: '',
  'right-mid': '',
  middle: '',
}

export function tableText(head: string[], rows: readonly string[][]): string {
  const table = new Table({ head, chars: noLines, style: noStyle })
  for (const row of rows) table.push(row)
  return table.toString()
}
