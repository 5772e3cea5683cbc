/** Keeps a log's latest lines in memory for `node logs`. */
import { Ring } from '../ring.ts'

export const logLevels = ['debug', 'info', 'warn', 'error'] as const
export type LogLevel = (typeof logLevels)[number]

export type RecentLine = {
  readonly seq: number
  readonly time: number
  readonly level: LogLevel
  readonly event: string
  /** A JSON object, already redacted. */
  readonly fields: string
}

const linesPerLevelMax = 1000
const fieldsLengthMax = 2048

/** What servers print is left out: it may hold their users' data, and `server logs` serves it. */
const serverOutput: ReadonlySet<string> = new Set(['upstream-stderr', 'upstream-rubbish'])

/** The latest lines of a log. Each level has its own ring, so that routine lines cannot push out errors. */
export class RecentLines {
  readonly #rings = logLevels.map(() => new Ring<RecentLine>(linesPerLevelMax))
  #seq = 0

  get lastSeq(): number {
    return this.#seq
  }

  add(time: number, level: LogLevel, event: string, values: object): void {
    if (serverOutput.has(event)) return
    const text = JSON.stringify(values)
    const fields = text.length <= fieldsLengthMax ? text : JSON.stringify({ truncated: text.slice(0, fieldsLengthMax) })
    this.#rings[logLevels.indexOf(level)]?.push({ seq: (this.#seq += 1), time, level, event, fields })
  }

  /** The lines of at least that level after `afterSeq`, oldest first, and whether some of them have been pushed out. */
  read(level: LogLevel, afterSeq: number): { lines: RecentLine[]; hasGap: boolean } {
    const rings = this.#rings.slice(logLevels.indexOf(level))
    const lines = rings.flatMap((ring) => ring.toArray()).filter(({ seq }) => seq > afterSeq)
    return {
      lines: lines.toSorted((left, right) => left.seq - right.seq),
      hasGap: rings.some(({ evicted }) => (evicted?.seq ?? 0) > afterSeq),
    }
  }
}
