/** Tables, with filters and paging that are kept in the URL. */
import type { ComponentChildren, VNode } from 'preact'
import { formatNumber } from '../core/format.ts'
import type { OperationName } from '../client/operations.ts'
import { linkWith, route, setFilter } from '../client/router.ts'
import { may } from '../client/session.ts'

type TableProps<Row> = {
  rows: readonly Row[]
  /** Identifies a row, so that a focused link keeps its target when a refresh moves the row. */
  keyOf: (row: Row) => string | number
  /** Cell renderers by heading. */
  columns: Readonly<Record<string, (row: Row) => ComponentChildren>>
  /** Headings of right-aligned columns. */
  numeric?: readonly string[]
  empty?: VNode
  /** On a phone, wraps each row instead of scrolling sideways. Default: if the table has actions. */
  wraps?: boolean
}

export const pageSize = 50

const actionsHeading = 'Actions'

/** The last column of a table, or none if the user's role has none of the operations. */
export function actionsColumn<Row>(
  needs: readonly OperationName[],
  cell: (row: Row) => ComponentChildren,
): TableProps<Row>['columns'] {
  return needs.some(may) ? { [actionsHeading]: (row) => <div class="row end">{cell(row)}</div> } : {}
}

/** Whether one of the texts contains what the user typed into the `SearchFilter`. */
export function matchesSearch(...texts: string[]): boolean {
  const wanted = (route.value.parameters.q ?? '').trim().toLowerCase()
  return texts.some((text) => text.toLowerCase().includes(wanted))
}

export function Table<Row>({
  rows,
  keyOf,
  columns,
  numeric = [],
  empty,
  wraps = actionsHeading in columns,
}: TableProps<Row>): VNode {
  if (rows.length === 0 && empty) return empty
  const classOf = (heading: string): string | undefined =>
    [...numeric, actionsHeading].includes(heading) ? 'numeric' : undefined
  const cells = Object.entries(columns)
  return (
    <div class={wraps ? 'scroll wraps' : 'scroll'} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {cells.map(([heading]) => (
              <th key={heading} scope="col" class={classOf(heading)}>
                {heading}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {cells.map(([heading, cell]) => (
                <td key={heading} class={classOf(heading)} data-heading={heading}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

/** Pages through rows that are all in memory. */
export function PagedTable<Row>({ rows, ...table }: TableProps<Row>): VNode {
  const pages = Math.ceil(rows.length / pageSize)
  const page = Math.max(1, Math.min(pages, Math.trunc(Number(route.value.parameters.page)) || 1))
  const start = (page - 1) * pageSize
  const end = Math.min(rows.length, page * pageSize)
  return (
    <>
      <Table {...table} rows={rows.slice(start, end)} />
      {pages > 1 && (
        <footer class="row">
          <span class="grow muted">
            {formatNumber(start + 1)}–{formatNumber(end)} of {formatNumber(rows.length)}
          </span>
          {page > 1 && (
            <a class="button" href={linkWith({ page: String(page - 1) })}>
              Previous
            </a>
          )}
          {page < pages && (
            <a class="button" href={linkWith({ page: String(page + 1) })}>
              Next
            </a>
          )}
        </footer>
      )}
    </>
  )
}

/** Pages through a list with the API's cursor. */
export function CursorPager({ next }: { next?: string }): VNode | null {
  const { after } = route.value.parameters
  if (!after && !next) return null
  return (
    <footer class="row end">
      {after && (
        <a class="button" href={linkWith({ after: undefined })}>
          First page
        </a>
      )}
      {next && (
        <a class="button" href={linkWith({ after: next })}>
          Next
        </a>
      )}
    </footer>
  )
}

export function SearchFilter({ name = 'q', label }: { name?: string; label: string }): VNode {
  const value = route.value.parameters[name] ?? ''
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={(event) => setFilter(name, event.currentTarget.value)}
    />
  )
}

export function SelectFilter({ name, options }: { name: string; options: readonly string[] }): VNode {
  const value = route.value.parameters[name] ?? ''
  return (
    <select
      aria-label={`Filter by ${name}`}
      value={value}
      onChange={(event) => setFilter(name, event.currentTarget.value)}
    >
      {[...new Set(['', ...options, value])].map((option) => (
        <option key={option} value={option}>
          {option || `Any ${name}`}
        </option>
      ))}
    </select>
  )
}
