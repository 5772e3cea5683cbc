import type { JsonText } from '../../../std/json/json-text.ts'
import { keyBytesMax, valueBytesMax } from '../../../model/cluster/kv-limits.ts'
import type { Revision } from '../../../model/cluster/revision.ts'
import type { CommandSpecs } from '../../../state/machine/command-codec.ts'
import { fitsBytes, isJsonWithin, isWhole } from '../../../state/machine/fields.ts'
import type { RecordCodec } from '../../../state/machine/records.ts'

/** Key-value commands and records, and their stored form. */
export type KvCommand =
  | { readonly kind: 'kv-set'; readonly key: string; readonly value: JsonText; readonly expect: Revision | null }
  | { readonly kind: 'kv-delete'; readonly key: string; readonly expect: Revision | null }

export type KvEntry = { readonly key: string; readonly value: JsonText; readonly revision: Revision }

export const kvCommands: CommandSpecs<KvCommand> = {
  'kv-set': {
    tag: 1,
    title: 'put',
    fields: ({ key, value, expect }) => [key, value, expect],
    parse: kvSetOf,
  },
  'kv-delete': {
    tag: 2,
    title: 'delete',
    fields: ({ key, expect }) => [key, expect],
    parse: kvDeleteOf,
  },
}

export const kvRecords: RecordCodec<KvEntry> = {
  section: 1,
  seed: 1,
  key: ({ key }) => key,
  fields: ({ key, value, revision }) => [key, value, revision],
  parse: kvOf,
  length: ({ value }) => value.length,
}

function kvSetOf(fields: readonly unknown[]): KvCommand | undefined {
  const [key, value, expect] = fields
  if (fields.length !== 3 || !isKey(key) || !isValue(value) || !isExpect(expect)) return undefined
  return { kind: 'kv-set', key, value, expect }
}

function kvDeleteOf(fields: readonly unknown[]): KvCommand | undefined {
  const [key, expect] = fields
  if (fields.length !== 2 || !isKey(key) || !isExpect(expect)) return undefined
  return { kind: 'kv-delete', key, expect }
}

function isExpect(value: unknown): value is Revision | null {
  return value === null || isWhole(value)
}

function kvOf(fields: readonly unknown[]): KvEntry | undefined {
  const [key, value, revision] = fields
  if (fields.length !== 3 || !isKey(key) || !isValue(value) || !isWhole(revision)) return undefined
  return { key, value, revision }
}

function isKey(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && fitsBytes(value, keyBytesMax)
}

function isValue(value: unknown): value is JsonText {
  return isJsonWithin(value, valueBytesMax)
}
