/** The example's file formats. Padding gives the small data set and model the sizes of real ones. */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import type { Model } from './recommender.ts'

export type Row = Record<string, unknown>

/** A data set has one JSON object per line. */
export function writeRows(file: string, rows: readonly Row[]): void {
  fs.writeFileSync(file, rows.map((row) => `${JSON.stringify(row)}\n`).join(''))
}

export function readRows(file: string): Row[] {
  return fs
    .readFileSync(file, 'utf8')
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Row)
}

/** A model is one line of JSON, followed by random bytes up to `bytes`. */
export function writeModel(file: string, model: Model, bytes: number): void {
  const head = Buffer.from(`${JSON.stringify(model)}\n`)
  fs.writeFileSync(file, head)
  fs.appendFileSync(file, randomBytes(Math.max(0, bytes - head.length)))
}

export function parseModel(content: Buffer): Model {
  return JSON.parse(content.subarray(0, content.indexOf('\n')).toString()) as Model
}
