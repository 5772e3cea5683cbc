/** Every configuration key, from the notes that src/config/keys.ts attaches to the schema. */
import { z } from 'zod'
import { noteOf, type KeyNote } from '../../../src/config/keys.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { jsonSchemaOf } from '../../../src/operations/json-schema.ts'
import { code, described, plain, sections, table } from './markdown.ts'
import { typeOf } from './schema-types.ts'

type Key = { readonly path: string; readonly schema: z.ZodType }

export function configurationReference(root: z.ZodType = configSchema): string {
  return sections(
    keysIn(root, ''),
    ({ path }) => `## ${code(path.replace(/[.[].*/, ''))}`,
    (keys) => table(['Key', 'Meaning', 'Type', 'Default'], keys.map(rowOf)),
  )
}

/** The keys inside a value. A map that only holds other keys is not itself listed, unless it is described. */
function keysIn(schema: z.ZodType, path: string): Key[] {
  if (schema instanceof z.ZodArray) return keysIn(schema.element as z.ZodType, `${path}[]`)
  if (schema instanceof z.ZodRecord) return keysIn(schema.valueType as z.ZodType, `${path}.NAME`)
  if (!(schema instanceof z.ZodObject)) return wrappedBy(schema).flatMap((inner) => keysIn(inner, path))
  return Object.entries(schema.shape as Record<string, z.ZodType>).flatMap(([name, child]) => {
    const key = { path: path === '' ? name : `${path}.${name}`, schema: child }
    const inside = keysIn(child, key.path)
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

function rowOf({ path, schema }: Key): string[] {
  const remedy = 'one by declaring it with a function of src/config/keys.ts, or with .describe()'
  const meaning = described(meaningOf(schema), `configuration key ${path}`, remedy)
  const expected = noteIn(schema)?.expected
  return [
    code(path),
    meaning,
    expected === undefined ? typeOf(jsonSchemaOf(schema)) : plain(withShortRange(expected)),
    defaultOf(schema),
  ]
}

/** The page's opening says once that a range takes whole numbers. */
const withShortRange = (expected: string): string =>
  expected.replace(/^a whole number of (\w+) from (\d+) to (\d+)/, '$2 to $3 $1')

function defaultOf(schema: z.ZodType): string {
  const { success, data } = schema.safeParse(undefined)
  if (!success) return 'required'
  const value = noteOf(schema)?.default ?? data
  if (value === undefined || value === null) return 'none'
  return code(typeof value === 'string' && value !== '' ? value : JSON.stringify(value))
}
