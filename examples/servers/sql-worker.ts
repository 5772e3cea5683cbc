/**
 * The process that holds the SQLite database, in memory. It runs one request at a time and answers each once. Nothing
 * can interrupt a statement of `node:sqlite`, not even in a thread, so sql-database.ts ends a slow one by killing this
 * process. That is why every committed change is sent out as the database's bytes.
 */
import { DatabaseSync, type SQLInputValue, type SQLOutputValue, type StatementSync } from 'node:sqlite'
import { Worker } from 'node:worker_threads'
import { fillExample } from './sql-example.ts'

export type SqlRequest =
  | { kind: 'open'; image: Uint8Array | null }
  | { kind: 'query'; sql: string; params: SqlParams; rowsMax: number; bytesMax: number }
  | { kind: 'execute'; sql: string; params: SqlParams }
type Value = string | number | null
export type SqlParams = Value[] | Record<string, Value>
export type Rows = { columns: string[]; rows: Value[][]; truncated: boolean }
export type SqlReply =
  | { kind: 'ready' }
  | { kind: 'rows'; result: Rows }
  | { kind: 'executed'; changes: number; image: Uint8Array }
  | { kind: 'refused'; reason: string }

/** 16 MiB in pages of 4 KiB: what `execute` may grow the database to. */
const pagesMax = 4096

// If the server is killed during an endless statement, only another thread can end this process.
const watchdog = `setInterval(() => process.ppid === ${process.ppid} || process.kill(process.pid, 'SIGKILL'), 1000)`
new Worker(watchdog, { eval: true }).unref()

const database = new DatabaseSync(':memory:', {
  // ATTACH and VACUUM INTO would reach the machine's files.
  limits: { attach: 0, length: pagesMax * 4096 },
  enableDoubleQuotedStringLiterals: true,
  allowUnknownNamedParameters: true,
  readBigInts: true,
  returnArrays: true,
})
process.on('message', (request: SqlRequest) => process.send?.(reply(request)))

function reply(request: SqlRequest): SqlReply {
  try {
    if (request.kind === 'open') return open(request.image)
    if (request.kind === 'query') return { kind: 'rows', result: query(request) }
    return execute(request)
  } catch (cause) {
    return { kind: 'refused', reason: cause instanceof Error ? cause.message : String(cause) }
  }
}

function open(image: Uint8Array | null): SqlReply {
  if (image === null) fillExample(database)
  else if (image.length > 0) database.deserialize(image)
  database.exec(`PRAGMA temp_store = MEMORY; PRAGMA max_page_count = ${pagesMax}`)
  return { kind: 'ready' }
}

function query(request: Extract<SqlRequest, { kind: 'query' }>): Rows {
  database.exec('PRAGMA query_only = ON')
  const statement = single(request.sql)
  const columns = statement.columns().map(({ name }) => name)
  const rows: Value[][] = []
  let bytes = 0
  for (const each of statement.iterate(...bound(request.params))) {
    if (rows.length === request.rowsMax) return { columns, rows, truncated: true }
    const row = Object.values(each)
    for (const value of row) bytes += typeof value === 'string' || value instanceof Uint8Array ? value.length : 8
    if (bytes > request.bytesMax) {
      if (rows.length === 0) throw new Error(`one row alone is larger than ${request.bytesMax} bytes`)
      return { columns, rows, truncated: true }
    }
    rows.push(row.map(plainValue))
  }
  return { columns, rows, truncated: false }
}

function execute(request: Extract<SqlRequest, { kind: 'execute' }>): SqlReply {
  database.exec('PRAGMA query_only = OFF; BEGIN')
  try {
    const before = totalChanges()
    single(request.sql).run(...bound(request.params))
    const changes = totalChanges() - before
    database.exec('COMMIT')
    return { kind: 'executed', changes, image: database.serialize() }
  } finally {
    // After some errors, such as a full database, SQLite has rolled back by itself.
    if (database.isTransaction) database.exec('ROLLBACK')
  }
}

/** Prepares the one statement of the text. SQLite would silently ignore a second one. */
function single(text: string): StatementSync {
  const statement = database.prepare(text)
  const rest = text.slice(statement.sourceSQL.length).replaceAll(/--[^\n]*|\/\*.*?(?:\*\/|$)/gs, '')
  if (/[^\s;]/.test(rest)) throw new Error('only one statement at a time')
  return statement
}

/** A JavaScript number is bound as a REAL, so that `7 / ?` would not divide as `7 / 2` does. */
function bound(params: SqlParams): [named: Record<string, SQLInputValue>, ...positional: SQLInputValue[]] {
  const exact = (value: Value): SQLInputValue => (Number.isSafeInteger(value) ? BigInt(Number(value)) : value)
  if (Array.isArray(params)) return [{}, ...params.map(exact)]
  return [Object.fromEntries(Object.entries(params).map(([name, value]) => [name, exact(value)]))]
}

function totalChanges(): number {
  return Number(database.prepare('SELECT total_changes()').get()?.[0])
}

function plainValue(value: SQLOutputValue): Value {
  if (value instanceof Uint8Array) return `x'${value.toHex()}'`
  return typeof value === 'bigint' ? Number(value) : value
}
