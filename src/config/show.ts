/** The rows of `quorate config show`: every effective key with its value and origin. Secrets are masked. */
import { isObject } from '../std/is-object.ts'
import { keyText } from './document/tree.ts'
import type { LoadedConfig } from './load.ts'
import { noteOf } from './keys.ts'
import { schemaAt } from './schema.ts'
import { masked } from './secret-keys.ts'
import { placeText } from './source.ts'
import { valueAt } from './values.ts'

export type ShownValue = { readonly key: string; readonly value: unknown; readonly origin: string }

/** In the order of the reference file, server by server. A non-empty map gets one row per entry. */
export function showConfig(loaded: LoadedConfig): ShownValue[] {
  const rowsUnder = (path: readonly string[]): ShownValue[] => {
    const schema = schemaAt(path)
    const kind = schema === undefined ? undefined : noteOf(schema)?.kind
    const value = valueAt(loaded.config, path)
    if (!isObject(value) || kind === 'structure') return [shown(loaded, path)]
    const names = Object.keys(value)
    return kind === 'map' && names.length === 0
      ? [shown(loaded, path)]
      : names.flatMap((name) => rowsUnder([...path, name]))
  }
  return rowsUnder([])
}

function shown(loaded: LoadedConfig, path: readonly string[]): ShownValue {
  return {
    key: keyText(path),
    value: masked(valueAt(loaded.config, path) ?? null, path, loaded.variables),
    origin: originText(loaded, path),
  }
}

function originText(loaded: LoadedConfig, path: readonly string[]): string {
  const place = loaded.origins.get(keyText(path))
  return place === undefined ? 'default' : placeText(place)
}
