/** Builds an `mcpServers` entry from the fields of the "Add server" form. The node validates the result. */
import { isObject, parseField, type JsonObject } from './json.ts'

export function serverEntryOf({
  json,
  url,
  headers,
  command,
  args,
  env,
  replicas,
  volume,
}: Readonly<Record<string, string | undefined>>): JsonObject {
  if (json !== undefined) {
    const entry = parseField('The entry', json)
    if (!isObject(entry)) throw new Error('The entry must be a JSON object with "url" or "command".')
    return entry
  }
  const count = replicas?.trim()
  const placement = count ? (placementOf(count) ?? { replicas: null }) : undefined
  if (url !== undefined) return { url: url.trim(), headers: pairsOf('Headers', ':', headers), placement }
  return {
    command: command?.trim(),
    args: linesOf(args),
    env: pairsOf('Environment', '=', env),
    placement,
    ...(volume && { volume: true }),
  }
}

export function placementOf(replicas: string): JsonObject | undefined {
  if (replicas.toLowerCase() === 'all') return undefined
  if (!/^[1-9]\d*$/.test(replicas)) throw new Error('Replicas: expected a whole number from 1, or "all".')
  return { replicas: Number(replicas) }
}

function linesOf(text = ''): string[] {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean)
}

function pairsOf(label: string, separator: string, text?: string): Record<string, string> {
  const pairs = linesOf(text).map((line, index): [string, string] => {
    const at = line.indexOf(separator)
    if (at < 1) throw new Error(`${label}, entry ${index + 1}: expected NAME${separator}VALUE.`)
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()]
  })
  return Object.fromEntries(pairs)
}
