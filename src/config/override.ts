/**
 * Overrides from outside the file: `QUORATE_<PATH>` variables and flags. Text is converted to the key's type, and a
 * list is comma-separated. Maps (labels, servers) cannot be overridden.
 */
import { inputPrefix } from '../model/secrets.ts'
import { closest } from 'fastest-levenshtein'
import { unreachable } from '../std/assert.ts'
import { keyText } from './document/tree.ts'
import type { KeyNote } from './keys.ts'
import { configKeys, type Key } from './schema.ts'
import type { Place } from './source.ts'
import type { Environment } from './variables.ts'

/** A flag's value for a key, for example `{key: 'node.id', flag: '--node-id', value: 'n1'}`. */
export type FlagOverride = { readonly key: string; readonly flag: string; readonly value: string }

export type Override = { readonly path: readonly string[]; readonly value: unknown; readonly place: Place }

const overridable = configKeys.filter(
  (key) => !key.path.includes('*') && key.note.kind !== 'map' && key.note.kind !== 'structure',
)
const keyOfVariable = new Map(overridable.map((key) => [variableName(key.path), key]))

/** Variables that Quorate's commands read and that are not configuration keys. */
const otherVariables: readonly string[] = ['QUORATE_URL', 'QUORATE_API_KEY', 'QUORATE_CA_FILE', 'QUORATE_CATALOG_URL']

/** `consensus.heartbeatMs` -> `QUORATE_CONSENSUS_HEARTBEAT_MS`. */
export function variableName(path: readonly string[]): string {
  return ['QUORATE', ...path.map((step) => step.replaceAll(/([a-z0-9])([A-Z])/g, '$1_$2').toUpperCase())].join('_')
}

/** `used` lists the variables that the file refers to with `${}`, which are not reported as unknown. */
export function overridesFromEnvironment(
  env: Environment,
  used: ReadonlySet<string>,
): { overrides: Override[]; warnings: string[] } {
  const overrides: Override[] = []
  const warnings: string[] = []
  for (const [name, value] of Object.entries(env).sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (!name.startsWith('QUORATE_') || value === undefined) continue
    const key = keyOfVariable.get(name)
    if (key !== undefined) overrides.push({ ...override(key, value), place: { kind: 'environment', name } })
    else if (!used.has(name) && !name.startsWith(inputPrefix) && !otherVariables.includes(name))
      warnings.push(
        `ignoring unknown environment variable ${name}; did you mean ${closest(name, [...keyOfVariable.keys()])}?`,
      )
  }
  return { overrides, warnings }
}

export function overridesFromFlags(flags: readonly FlagOverride[]): Override[] {
  return flags.flatMap((flag) => {
    const key = overridable.find((candidate) => keyText(candidate.path) === flag.key)
    return key === undefined
      ? []
      : [{ ...override(key, flag.value), place: { kind: 'flag' as const, name: flag.flag } }]
  })
}

/** Converts text to the key's type. Text that does not fit is left for the schema to reject. */
export function fromText(text: string, kind: KeyNote['kind']): unknown {
  switch (kind) {
    case 'number':
      return /^[+-]?\d+(?:\.\d+)?$/.test(text) ? Number(text) : text
    case 'boolean':
      return text === 'true' ? true : text === 'false' ? false : text
    case 'list':
      return text
        .split(',')
        .map((item) => item.trim())
        .filter((item) => item !== '')
    case 'text':
    case 'map':
    case 'structure':
      return text
    default:
      return unreachable(kind)
  }
}

function override(key: Key, text: string): { path: readonly string[]; value: unknown } {
  return { path: key.path, value: fromText(text, key.note.kind) }
}
