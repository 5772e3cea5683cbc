/** What the CLI and the dashboard say about usage. */
type Row = Readonly<Record<'calls' | 'failures' | 'durationMs' | 'resultBytes', number>> & {
  readonly key: string
}

type Coverage = {
  readonly from: number
  readonly missingNodes: readonly string[]
  readonly countedSince: number | null
  readonly isCondensed: boolean
}

export const dateText = (time: number): string => new Date(time).toISOString().slice(0, 10)

/** What makes the sums too low, and so may make something look unused. */
export function usageWarnings({ missingNodes, isCondensed }: Coverage): string[] {
  const warnings = []
  if (missingNodes.length > 0)
    warnings.push(`calls through ${missingNodes.join(', ')} are missing: a node is away, or has lost its files`)
  if (isCondensed) warnings.push('some days no longer say who used what; their calls are left out, or shown as (other)')
  return warnings
}

/** The first day that the sums cover. */
export function firstDate({ from, countedSince }: Coverage): string {
  return dateText(Math.max(from, countedSince ?? from))
}

/** Whose calls a list of unused things is based on, if not everyone's. */
export function unusedBy(isOwn: boolean, principal: string | undefined): string {
  if (isOwn) return ' by you'
  return principal === undefined ? '' : ` by ${principal}`
}

export function usageCsv(by: string, rows: readonly Row[], names: Readonly<Record<string, string>> = {}): string {
  const fields = ['calls', 'failures', 'durationMs', 'resultBytes'] as const
  const hasNames = by === 'principal'
  return csv([
    [by, ...(hasNames ? ['name'] : []), ...fields],
    ...rows.map((row) => [row.key, ...(hasNames ? [names[row.key] ?? ''] : []), ...fields.map((field) => row[field])]),
  ])
}

/**
 * A spreadsheet runs a cell that starts like a formula, even in quotes, so such text gets a leading apostrophe. In many
 * locales it separates cells at semicolons and so overlooks our quotes: a cell may then start after each semicolon.
 */
export function csv(lines: readonly (readonly (string | number)[])[]): string {
  const cell = (value: string | number): string => {
    if (typeof value === 'number') return String(value)
    const text = value.replaceAll(/\p{Cc}/gu, ' ').replaceAll(/(?<=^|;)(?=[\s"]*[=+\-@＝＋－＠])/g, "'")
    return /^[\w.:@-]*$/.test(text) ? text : `"${text.replaceAll('"', '""')}"`
  }
  return lines.map((line) => `${line.map(cell).join(',')}\n`).join('')
}
