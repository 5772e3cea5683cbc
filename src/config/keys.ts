/**
 * The kinds of configuration keys. Each builds a zod schema and attaches what error messages, overrides and `config
 * show` need: kind, default, unit, expected form and purpose.
 */
import { z } from 'zod'

export type KeyNote = {
  readonly kind: 'number' | 'boolean' | 'text' | 'list' | 'map' | 'structure'
  /** Follows "expected" in a message, with an example where it helps. */
  readonly expected: string
  /** What the key is for, one phrase. */
  readonly about: string
  /** The value if the key is omitted. Null if there is no default. */
  readonly default: string | number | boolean | readonly string[] | Readonly<Record<string, string>> | null
}

type About<T> = { readonly default: T; readonly about: string }
type TextRule = { readonly expected: string; readonly test: (text: string) => boolean }

const notes = new WeakMap<object, KeyNote>()

/** The note of a key's schema; undefined for the sections that hold keys. */
export function noteOf(schema: z.ZodType): KeyNote | undefined {
  return notes.get(schema)
}

type NumberRule = { readonly unit: string; readonly min: number; readonly max: number }

export function wholeNumber(rule: About<number> & NumberRule): z.ZodDefault<z.ZodType<number, number>> {
  const schema = wholeNumberIn(rule).default(rule.default)
  return noted(schema, { kind: 'number', about: rule.about, default: rule.default, expected: numberText(rule) })
}

export function optionalWholeNumber(
  rule: { readonly about: string } & NumberRule,
): z.ZodDefault<z.ZodNullable<z.ZodType<number, number>>> {
  const schema = wholeNumberIn(rule).nullable().default(null)
  return noted(schema, { kind: 'number', about: rule.about, default: null, expected: numberText(rule) })
}

export function requiredWholeNumber(
  rule: { readonly about: string } & Omit<NumberRule, 'unit'>,
): z.ZodType<number, number> {
  const expected = `a whole number from ${rule.min} to ${rule.max}`
  return noted(wholeNumberIn(rule), { kind: 'number', about: rule.about, default: null, expected })
}

/** A chain of zod's own checks takes over three times the memory, for each of hundreds of keys. */
function wholeNumberIn({ min, max }: Omit<NumberRule, 'unit'>): z.ZodType<number, number> {
  return z.custom<number>((value) => Number.isSafeInteger(value) && Number(value) >= min && Number(value) <= max)
}

/** Rules for the kinds of text. */
export const filled = { expected: 'a non-empty string', test: (value: string) => value !== '' }
export const labels = { expected: 'a map of strings, for example {zone: a}', test: (value: string) => value !== '' }

export function oneOf(values: readonly string[]): { expected: string; test: (value: string) => boolean } {
  return { expected: `one of ${values.join(', ')}`, test: (value) => values.includes(value) }
}

/** A number, or text with a unit such as GiB or GB. */
export function optionalBytes(
  rule: { readonly about: string } & Omit<NumberRule, 'unit'>,
): z.ZodDefault<z.ZodType<number | null, unknown>> {
  const number = wholeNumberIn(rule).nullable()
  const expected = `${numberText({ ...rule, unit: 'bytes' })}, or a size in KiB, MiB or GiB, for example 16GiB`
  const schema = z.preprocess(bytesOf, number).default(null)
  return noted(schema, { kind: 'number', about: rule.about, default: null, expected })
}

export function flag(rule: About<boolean>): z.ZodDefault<z.ZodBoolean> {
  const schema = z.boolean().default(rule.default)
  return noted(schema, { kind: 'boolean', about: rule.about, default: rule.default, expected: 'true or false' })
}

/** True, false, or one word for a setting in between. */
export function flagOr<Word extends string>(word: Word, rule: About<boolean>): z.ZodDefault<z.ZodType<boolean | Word>> {
  const schema = z.custom<boolean | Word>((value) => typeof value === 'boolean' || value === word)
  return noted(
    schema.default(() => rule.default),
    { kind: 'boolean', ...rule, expected: `true, false or ${word}` },
  )
}

export function optionalFlag(about: string): z.ZodDefault<z.ZodNullable<z.ZodBoolean>> {
  return noted(z.boolean().nullable().default(null), {
    kind: 'boolean',
    about,
    default: null,
    expected: 'true or false',
  })
}

export function text<T extends string = string>(rule: About<NoInfer<T>> & TextRule): z.ZodDefault<z.ZodType<T, T>> {
  const schema = z.custom<T>((value) => typeof value === 'string' && rule.test(value)).default(() => rule.default)
  return noted(schema, { kind: 'text', about: rule.about, default: rule.default, expected: rule.expected })
}

export function optionalText<T extends string = string>(
  rule: { readonly about: string } & TextRule,
): z.ZodDefault<z.ZodNullable<z.ZodType<T, T>>> {
  const schema = z
    .custom<T>((value) => typeof value === 'string' && rule.test(value))
    .nullable()
    .default(null)
  return noted(schema, { kind: 'text', about: rule.about, default: null, expected: rule.expected })
}

export function requiredText(rule: { readonly about: string } & TextRule): z.ZodType<string, string> {
  const schema = z.custom<string>((value) => typeof value === 'string' && rule.test(value))
  return noted(schema, { kind: 'text', about: rule.about, default: null, expected: rule.expected })
}

export function textList(rule: { readonly about: string } & TextRule): z.ZodDefault<z.ZodArray<z.ZodType<string>>> {
  const item = z.custom<string>((value) => typeof value === 'string' && rule.test(value))
  return noted(z.array(item).default([]), { kind: 'list', about: rule.about, default: [], expected: rule.expected })
}

export function textMap(
  rule: { readonly about: string } & TextRule,
): z.ZodDefault<z.ZodRecord<z.ZodString, z.ZodType<string>>> {
  const value = z.custom<string>((text) => typeof text === 'string' && rule.test(text))
  const schema = z.record(z.string(), value).default({})
  return noted(schema, { kind: 'map', about: rule.about, default: {}, expected: rule.expected })
}

/** A quantity of a resource: a number, or a size such as 32GiB. */
export function amount(about: string): z.ZodType<number> {
  const expected = 'a non-negative number, or a size such as 32GiB'
  return noted(z.preprocess(bytesOf, z.number().min(0).max(Number.MAX_SAFE_INTEGER)), {
    kind: 'number',
    about,
    default: null,
    expected,
  })
}

/** An amount of a node's capacity, or a list that names its units. */
export function amountOrUnits(
  counted: z.ZodType<number | null, unknown>,
): z.ZodDefault<z.ZodType<number | string[] | null, unknown>> {
  const name = z.union([z.string().regex(/^[^\s,\0]{1,128}$/), z.int().min(0).transform(String)])
  const names = z
    .array(name)
    .max(1024)
    .refine((list) => new Set(list).size === list.length)
  const note = noteOf(counted) as KeyNote
  const expected = `${note.expected}, or a list of distinct names without commas or spaces, for example ['0', '1']`
  return noted(z.union([names, counted]).default(null), { ...note, expected })
}

/** A nested value, such as a list of objects, that counts as one key. `schema` must supply its own default. */
export function structure<S extends z.ZodType>(
  schema: S,
  rule: { readonly about: string; readonly expected: string },
): S {
  return noted(schema, { kind: 'structure', ...rule, default: schema.parse(undefined) as KeyNote['default'] })
}

/** The keys of `section` without their defaults, so that an omitted key can be inherited. */
export function overridesOf<S extends z.ZodObject>(section: S, about: string): z.ZodType<Partial<z.output<S>>> {
  const shape = Object.entries(section.shape as Record<string, z.ZodDefault<z.ZodType>>).map(([name, key]) => {
    const optional = key.unwrap().optional()
    const note = noteOf(key)
    return [name, note === undefined ? optional : noted(optional, { ...note, default: null })] as const
  })
  const expected = `a map with the keys ${Object.keys(section.shape).join(', ')}`
  const schema: z.ZodType = z.strictObject(Object.fromEntries(shape)).default({})
  return structure(schema as z.ZodType<Partial<z.output<S>>>, { about, expected })
}

function noted<S extends z.ZodType>(schema: S, note: KeyNote): S {
  notes.set(schema, note)
  return schema
}

function bytesOf(value: unknown): unknown {
  const [, digits, unit = '', suffix] =
    (typeof value === 'string' ? /^(\d+(?:\.\d+)?) ?([KkMGT])(iB?|B)$/.exec(value) : null) ?? []
  const base = suffix === 'B' ? 1000 : 1024
  return digits === undefined ? value : Math.round(Number(digits) * base ** ('KMGT'.indexOf(unit.toUpperCase()) + 1))
}

function numberText(rule: NumberRule): string {
  return `a whole number of ${rule.unit} from ${rule.min} to ${rule.max}`
}
