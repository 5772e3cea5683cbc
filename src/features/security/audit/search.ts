/** Searches this node's audit files for the records that match a filter, newest first. */
import type { Link } from './core/chain.ts'
import type { AuditFiles } from './files.ts'
import type { AuditFilter, AuditRecord } from './operations.ts'
import { matchesWildcard } from '../../../std/text/wildcard.ts'

/** A scan of one node's log, from the newest record below the sequence number `before`. */
export type Search = { readonly filter: AuditFilter; readonly before: number; readonly limit: number }

/** Skips the files before `start`, which verification does not cover. */
export async function search(
  files: AuditFiles,
  { filter, before, limit }: Search,
  signal: AbortSignal,
  start: Link,
): Promise<AuditRecord[]> {
  const { from = 0, to = Infinity, ...fields } = filter
  const patterns = Object.entries(fields).flatMap(([name, pattern]) =>
    pattern === undefined ? [] : [{ name: name as keyof typeof fields, pattern }],
  )
  // A substring test rejects most lines without parsing them.
  const literals = patterns.flatMap(({ pattern }) => JSON.stringify(pattern).slice(1, -1).split('*'))
  const found: AuditRecord[] = []
  const candidates = (await files.list()).filter(({ seq }) => seq >= start.seq && seq + 1 < before)
  for await (const lines of files.lines(candidates, 'newest-first')) {
    if (signal.aborted || (parseRecord(lines[0] ?? '')?.time ?? Infinity) < from - clockStepMaxMs) break
    for (const line of lines) {
      const record = literals.every((literal) => line.includes(literal)) ? parseRecord(line) : null
      if (record === null || record.seq >= before || record.time < from || record.time > to) continue
      if (patterns.every(({ name, pattern }) => matchesWildcard(pattern, record[name] ?? ''))) found.push(record)
      if (found.length === limit) return found
    }
  }
  return found
}

/** The scan goes this far past `from`, in case the clock was set back. */
export const clockStepMaxMs = 3_600_000

/** Null for a damaged line. Verification reports those. */
export function parseRecord(line: string): AuditRecord | null {
  try {
    return line.startsWith('{"seq":') ? (JSON.parse(line) as AuditRecord) : null
  } catch {
    return null
  }
}
