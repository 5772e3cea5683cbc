/** Applies the schema and turns its issues into messages that never reveal a secret. */
import { distance } from 'fastest-levenshtein'
import type { z } from 'zod'
import { pastedHint } from './document/pasted.ts'
import type { Path } from './document/tree.ts'
import { noteOf } from './keys.ts'
import { fromText } from './override.ts'
import { configSchema, namesUnder, schemaAt, writableNamesUnder, type Config } from './schema.ts'
import { isSecretPath, masked } from './secret-keys.ts'
import type { Source } from './source.ts'
import { lineInsteadOf } from './dialects/foreign-keys.ts'
import { deleteAt, valueAt } from './values.ts'

/** Reports every issue, then parses again without the rejected values so that cross-key rules can run on the rest. */
export function validate(source: Source): Config | null {
  return validateWith(configSchema, source)
}

/**
 * For a source that has only `mcpServers`. Filling in the defaults of all other sections would cost more than the
 * entry.
 */
export function validateServers(source: Source): Config['mcpServers'] | null {
  return validateWith((serversSchema ??= configSchema.pick({ mcpServers: true })), source)?.mcpServers ?? null
}

/** For a source that has only `groups`. */
export function validateGroups(source: Source): Config['groups'] | null {
  return validateWith(configSchema.pick({ groups: true }), source)?.groups ?? null
}

/** For a source that has only sections which the cluster can store. */
export function validateSettings(
  source: Source,
): Pick<Config, 'auth' | 'policies' | 'alerts' | 'llm' | 'audit'> | null {
  return validateWith(configSchema.pick({ auth: true, policies: true, alerts: true, llm: true, audit: true }), source)
}

let serversSchema: z.ZodType<Pick<Config, 'mcpServers'>> | undefined

function validateWith<Parsed>(schema: z.ZodType<Parsed>, source: Source): Parsed | null {
  for (let round = 0; round < 2; round += 1) {
    // The empty fallback distinguishes zod's generic messages from those written in a refinement.
    // Compiling the schema costs more than the one parse that it would speed up.
    const parsed = schema.safeParse(source.values, { jitless: true, error: () => ({ message: '' }) })
    if (parsed.success) return parsed.data
    const rejected = parsed.error.issues.flatMap((issue) => {
      const path = issue.path.map((step) => (typeof step === 'number' ? step : String(step)))
      if (issue.code === 'unrecognized_keys')
        return issue.keys.map((name) => ({
          path: [...path, name],
          text: unknownKey(path, name, valueAt(source.values, [...path, name])),
        }))
      return [{ path, text: issue.message || wrongValue(source, path) }]
    })
    for (const { path, text } of rejected) {
      source.reject(path, text)
      deleteAt(source.values, path)
    }
  }
  return null
}

function unknownKey(section: Path, name: string, value: unknown): string {
  const instead = lineInsteadOf(name, value, section.at(-1))
  if (instead !== undefined) return `unknown key; ${instead}`
  const pasted = pastedHint(name)
  if (pasted !== '') return `unknown key${pasted}`
  const names = writableNamesUnder(section)
  const distanceTo = (known: string): number => distance(name.toLowerCase(), known.toLowerCase())
  const [nearest] = names.toSorted((a, b) => distanceTo(a) - distanceTo(b))
  if (nearest !== undefined && distanceTo(nearest) <= Math.max(2, name.length / 3))
    return `unknown key; did you mean ${nearest}?`
  return `unknown key; expected one of ${names.join(', ')}`
}

function wrongValue(source: Source, path: Path): string {
  const value = maskedAt(source, path)
  const hint = typeof value === 'string' ? pastedHint(value) : ''
  // A string given instead of a collection may contain all of its items, including secret ones.
  const got = (isCollection: boolean): string =>
    isSecretPath(path) || source.isHiddenFromAuthor(path)
      ? ''
      : `, got ${isCollection && typeof value === 'string' ? 'a string' : describe(value)}`
  for (let length = path.length; length > 0; length -= 1) {
    const schema = schemaAt(path.slice(0, length))
    const note = schema === undefined ? undefined : noteOf(schema)
    if (note === undefined) continue
    const fallback = typeof note.default === 'object' ? '' : `; default ${note.default}`
    const isCollection =
      note.kind === 'structure' || (length === path.length && (note.kind === 'list' || note.kind === 'map'))
    const isQuoted =
      (note.kind === 'number' || note.kind === 'boolean') &&
      typeof value === 'string' &&
      fromText(value, note.kind) !== value
    return `expected ${note.expected}${got(isCollection)} (${note.about}${fallback})${isQuoted ? '; remove the quotes' : hint}`
  }
  const names = namesUnder(path)
  return `expected a map${names.length === 0 ? '' : ` with keys such as ${names.slice(0, 4).join(', ')}`}${got(true)}${hint}`
}

/** A list item is masked together with its list, because a preceding flag may mark it as secret. */
function maskedAt(source: Source, path: Path): unknown {
  const last = path.at(-1)
  if (typeof last !== 'number') return masked(valueAt(source.values, path), path, source.variables)
  const list = maskedAt(source, path.slice(0, -1))
  return Array.isArray(list) ? list[last] : list
}

function describe(value: unknown): string {
  if (value === undefined || value === null) return 'nothing'
  if (Array.isArray(value)) return 'a list'
  if (typeof value === 'number' || typeof value === 'boolean') return String(value)
  if (typeof value !== 'string') return typeof value === 'object' ? 'a map' : `a ${typeof value}`
  const text = JSON.stringify(value)
  return text.length > 60 ? `${text.slice(0, 60)}...` : text
}
