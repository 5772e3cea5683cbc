/** The data server: SQL over generated purchases, and cleaning of data sets. */
import { DatabaseSync, type SQLOutputValue } from 'node:sqlite'
import { z } from 'zod'
import { readRows, writeRows } from '../files.ts'
import { fileTool, serve, tool } from './shared.ts'

const interests = [
  ['tent', 'stove', 'lantern', 'backpack', 'compass'],
  ['kettle', 'grinder', 'beans', 'filter', 'mug'],
  ['helmet', 'pump', 'saddle', 'lock', 'bell'],
]

// ATTACH and VACUUM INTO would reach the machine's files.
const database = new DatabaseSync(':memory:', { limits: { attach: 0 } })
// Each customer buys four of the five products of one interest. Some rows are duplicated or incomplete.
database.exec('CREATE TABLE purchases (customer TEXT, product TEXT, year INTEGER)')
for (let customer = 0; customer < 60; customer++)
  for (const product of interests[customer % 3]?.toSpliced(customer % 5, 1) ?? [])
    database.prepare('INSERT INTO purchases VALUES (?, ?, 2026)').run(`c${customer}`, product)
database.exec(`
  INSERT INTO purchases SELECT customer, iif(rowid % 20, product, NULL), year FROM purchases WHERE rowid % 10 = 0;
  PRAGMA query_only = ON`)

function query(sql: string, params: (string | number)[] = []): { rows: Record<string, SQLOutputValue>[] } {
  return { rows: database.prepare(sql).all(...params) }
}

await serve('data', [
  tool('list_tables', 'List the tables and their schemas.', {}, () => query('SELECT name, sql FROM sqlite_schema')),
  tool(
    'sql_query',
    'Run a SQL query.',
    { sql: z.string(), params: z.array(z.string().or(z.number())).default([]) },
    ({ sql, params }) => query(sql, params),
  ),
  fileTool(
    'export_rows',
    'Write the result of a SQL query to a file, padded to about `bytes`.',
    {
      sql: z.string(),
      params: z.array(z.string().or(z.number())).default([]),
      to: z.string(),
      bytes: z.int().default(0),
    },
    ({ sql, params, to, bytes }) => {
      const { rows } = query(sql, params)
      const notes = '.'.repeat(Math.ceil(bytes / Math.max(1, rows.length)))
      writeRows(
        to,
        rows.map((row) => ({ ...row, notes })),
      )
      return { rows: rows.length }
    },
  ),
  fileTool(
    'clean_rows',
    'Copy a data set without its duplicate and incomplete rows.',
    { from: z.string(), to: z.string() },
    ({ from, to }) => {
      const rows = readRows(from)
      const complete = rows.filter((row) => !Object.values(row).includes(null))
      const unique = [...new Map(complete.map((row) => [JSON.stringify({ ...row, notes: null }), row])).values()]
      if (unique.length === 0) throw new Error(`${from} has no complete rows`)
      writeRows(to, unique)
      return { rows: unique.length, dropped: rows.length - unique.length }
    },
  ),
  tool(
    'count_distinct',
    'Count the distinct values in a column of a data set.',
    { path: z.string(), column: z.string() },
    ({ path, column }) => ({
      count: new Set(readRows(path).map((row) => row[column])).size,
    }),
  ),
])
