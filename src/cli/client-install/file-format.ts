/** What `client install` needs from a file format. */
import type { Entry } from './clients.ts'

export type EntryEdit = { readonly section: string; readonly name: string; readonly entry: Entry; readonly eol: string }

export type FileFormat = {
  /** Throws `InvalidFile`. */
  parse(text: string): unknown
  /** The text with the entry added or replaced. The caller verifies the result. */
  withEntry(text: string, edit: EntryEdit): string
}

/** The message never quotes the file, which holds secrets. */
export class InvalidFile extends Error {}
