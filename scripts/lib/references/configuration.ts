/** Every configuration key, from the notes that src/config/keys.ts attaches to the schema. */
import { z } from 'zod'
import { noteOf, type KeyNote } from '../../../src/config/keys.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { jsonSchemaOf } from '../../../src/operations/json-schema.ts'
import { code, described, plain, sections, table } from './markdown.ts'
import { typeOf } from './schema-types.ts'

type Key = { readonly path: string; readonly schema: z.ZodType }
type Row = [key: string, meaning: string, type: string, standard: string]

export function configurationReference(root: z.ZodType = configSchema): string {
  return sections(
    keysIn(root, ''),
    ({ path }) => `## ${code(path.replace(/[.[].*/, ''))}`,
    (keys) => table(['Key', 'Meaning', 'Type', 'Default'], withRulesMerged(keys.map(rowOf))),
  )
}

/** The keys inside a value. A map that only holds other keys is not itself listed, unless it is described. */
function keysIn(schema: z.ZodType, path: string): Key[] {
  if (schema instanceof z.ZodArray) return keysIn(schema.element as z.ZodType, `${path}[]`)
  if (schema instanceof z.ZodRecord) return keysIn(schema.valueType as z.ZodType, `${path}.NAME`)
  if (!(schema instanceof z.ZodObject)) return wrappedBy(schema).flatMap((inner) => keysIn(inner, path))
  return Object.entries(schema.shape as Record<string, z.ZodType>).flatMap(([name, child]) => {
    const key = { path: path === '' ? name : `${path}.${name}`, schema: child }
    // The row of an override names its keys, and the overridden section describes them.
    const inside = /^overrides \S+$/.test(meaningOf(child) ?? '') ? [] : keysIn(child, key.path)
    return inside.length > 0 && meaningOf(child) === undefined ? inside : [key, ...inside]
  })
}

function wrappedBy(schema: z.ZodType): z.ZodType[] {
  if (schema instanceof z.ZodPipe) return [schema.in, schema.out] as z.ZodType[]
  if (schema instanceof z.ZodUnion) return [...schema.options] as z.ZodType[]
  return 'innerType' in schema.def ? [schema.def.innerType as z.ZodType] : []
}

/** A note may lie beneath a transform or a default. */
const layersOf = (schema: z.ZodType): z.ZodType[] => [schema, ...wrappedBy(schema).flatMap(layersOf)]
const noteIn = (schema: z.ZodType): KeyNote | undefined => layersOf(schema).map(noteOf).find(Boolean)
const meaningOf = (schema: z.ZodType): string | undefined =>
  noteIn(schema)?.about ?? layersOf(schema).find(({ description }) => description !== undefined)?.description

function rowOf({ path, schema }: Key): Row {
  const remedy = 'one by declaring it with a function of src/config/keys.ts, or with .describe()'
  const meaning = described(meaningOf(schema), `configuration key ${path}`, remedy)
  return [code(path), meaning, typeIn(schema), defaultOf(schema)]
}

function typeIn(schema: z.ZodType): string {
  const expected = noteIn(schema)?.expected
  if (expected === undefined) return typeOf(jsonSchemaOf(schema))
  // The page's opening says once that a range takes whole numbers.
  return plain(expected.replace(/^a whole number of ([\w ]+?) from (-?\d+) to (\d+)/, '$2 to $3 $1'))
}

const rulePattern = /(?<=^`alerts\.rules\.)\w+/
const ruleOf = ([key]: Row): string => rulePattern.exec(key)?.[0] ?? ''

/** A key that every alert rule has, with the same meaning and type, gets one row. */
function withRulesMerged(rows: Row[]): Row[] {
  const ofRules = rows.filter((row) => ruleOf(row) !== '')
  const rules = new Set(ofRules.map(ruleOf))
  const general = ([key, meaning, type]: Row): [string, string, string] => [
    key.replace(rulePattern, 'RULE'),
    meaning,
    type,
  ]
  return rows.flatMap((row): Row[] => {
    const alike = ofRules.filter((other) => String(general(other)) === String(general(row)))
    if (alike.length === 0 || alike.length < rules.size) return [row]
    return row === alike[0] ? [[...general(row), defaultsOf(alike)]] : []
  })
}

/** The most common default, and then each other one with its rules. */
function defaultsOf(rows: Row[]): string {
  const rulesWith = (value: string): string[] => rows.filter((row) => row[3] === value).map((row) => code(ruleOf(row)))
  return [...new Set(rows.map((row) => row[3]))]
    .toSorted((a, b) => rulesWith(b).length - rulesWith(a).length)
    .map((value, at) => (at === 0 ? value : `${value} for ${rulesWith(value).join(', ')}`))
    .join('; ')
}

function defaultOf(schema: z.ZodType): string {
  const { success, data } = schema.safeParse(undefined)
  if (!success) return 'required'
  const value = noteOf(schema)?.default ?? data
  if (value === undefined || value === null) return 'none'
  return code(typeof value === 'string' && value !== '' ? value : JSON.stringify(value))
}
