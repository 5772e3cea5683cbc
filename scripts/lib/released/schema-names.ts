/** The keys within a Zod schema, and the values of its enums, which begin with `=`. */
import type { z } from 'zod'

/** It reads `def`, because a release has its own copy of Zod's classes. A recursive schema is entered once. */
export function* schemaNames(schema: z.ZodType, place: string, outer: readonly z.ZodType[] = []): Generator<string> {
  if (schema?.def === undefined || outer.includes(schema)) return
  const { def } = schema
  const inside = (inner: z.ZodType, step = '') => schemaNames(inner, place + step, [...outer, schema])
  for (const [key, inner] of Object.entries<z.ZodType>(def['shape'] ?? {})) {
    yield `${place}: ${key}`
    yield* inside(inner, `.${key}`)
  }
  for (const value of Object.values(def['entries'] ?? def['values'] ?? {}))
    if (typeof value === 'string') yield `${place}: =${encodeURI(value)}`
  for (const inner of [def['element'], ...(def['items'] ?? [])]) yield* inside(inner, '[]')
  for (const inner of [def['valueType'], def['catchall']]) yield* inside(inner, '.*')
  const wrapped = ['innerType', 'in', 'out', 'left', 'right', 'keyType'].map((key) => def[key])
  for (const inner of [...wrapped, ...(def['options'] ?? []), def['getter']?.()]) yield* inside(inner)
}
