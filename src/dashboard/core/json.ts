/** JSON helpers for values that users and servers supply. */
export type JsonObject = Readonly<Record<string, unknown>>

const exactJson = JSON as { rawJSON?: (text: string) => unknown; isRawJSON?: (value: unknown) => boolean }

export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && exactJson.isRawJSON?.(value) !== true
}

export const objectOf = (value: unknown): JsonObject => (isObject(value) ? value : {})
export const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : [])
export const stringOf = (value: unknown): string => (typeof value === 'string' ? value : '')

/** Where the browser has `JSON.rawJSON`, numbers keep their spelling when stringified again. */
export function parseJson(text: string): unknown {
  const { rawJSON } = exactJson
  return JSON.parse(text, (_, value: unknown, context?: { source: string }) =>
    typeof value === 'number' && rawJSON && context && context.source !== String(value)
      ? rawJSON(context.source)
      : value,
  )
}

/** Undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return parseJson(text)
  } catch {
    return undefined
  }
}

export const printJson = (value: unknown): string => JSON.stringify(value, null, 2)

export function parseField(label: string, text: string): unknown {
  try {
    return parseJson(text)
  } catch (cause) {
    throw new Error(`${label} is not valid JSON: ${(cause as Error).message}`, { cause })
  }
}

/** Drops members that are null, `[]` or `{}`, at any depth. */
export function withoutEmpty(object: JsonObject): JsonObject {
  const members = Object.entries(object).map(
    ([name, value]) => [name, isObject(value) ? withoutEmpty(value) : value] as const,
  )
  return Object.fromEntries(
    members.filter(([, value]) => typeof value !== 'object' || Object.keys(value ?? {}).length > 0),
  )
}
