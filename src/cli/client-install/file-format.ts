/** What `client install` needs from a file format. */
import { isObject } from '../../std/is-object.ts'
import type { Entry } from './clients.ts'

/** `path` ends with the entry's name. */
export type EntryEdit = { readonly path: readonly string[]; readonly entry: Entry; readonly eol: string }

export type FileFormat = {
  /** Throws `InvalidFile`. */
  parse(text: string): unknown
  /** The text with the entry added, or with its differing members changed. The caller verifies the result. */
  withEntry(text: string, edit: EntryEdit): string
  withoutEntry(text: string, path: readonly string[]): string
}

/** The message never quotes the file, which holds secrets. */
export class InvalidFile extends Error {}

/** Ignores the order of members and the prototypes that parsers choose. */
export function isSame(a: unknown, b: unknown): boolean {
  return canonical(a) === canonical(b)
}

function canonical(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) => {
    if (typeof each === 'bigint') return String(each)
    return isObject(each) ? Object.fromEntries(Object.entries(each).sort(([a], [b]) => (a < b ? -1 : 1))) : each
  })
}

/** A copy of the document with the value at the path. */
export function withValue(document: unknown, [name, ...rest]: readonly string[], value: unknown): unknown {
  if (name === undefined) return value
  const map = isObject(document) ? document : {}
  return { ...map, [name]: withValue(map[name], rest, value) }
}
