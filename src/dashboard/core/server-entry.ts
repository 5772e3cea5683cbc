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
    const placement = entry['placement'] ?? {}
    if (!('command' in entry) || !isObject(placement)) return entry
    return { ...entry, placement: { replicas: 1, ...placement } }
  }
  // Copies of a stdio server do not share their state, so a command gets one unless the form asks for more.
  const placement = placementOf(replicas?.trim() || (url === undefined ? '1' : 'all'))
  if (url !== undefined) return { url: url.trim(), headers: pairsOf('Headers', ':', headers), placement }
  return {
    command: command?.trim(),
    args: linesOf(args),
    env: pairsOf('Environment', '=', env),
    placement,
    ...(volume && { volume: true }),
  }
}

/** What a new command gets on a cluster with authentication. A volume and an exclusive placement both promise a single process. */
export function defaultIsolation(entry: JsonObject, { featureLevel }: { readonly featureLevel: number }): JsonObject {
  const { command, isolation, volume, placement } = entry
  const isSingle = !!volume || (isObject(placement) && placement['exclusive'] === true)
  const applies = !!command && isolation === undefined && !isSingle && featureLevel >= principalIsolationLevel
  return applies ? { isolation: 'principal' } : {}
}

/** A server that is never told of its volume gets it as its home. */
export function defaultVolume(
  { args, env }: JsonObject,
  { featureLevel }: { readonly featureLevel: number },
): JsonObject {
  const isTold = /QUORATE_VOLUME|"HOME":/.test(JSON.stringify([args, env]))
  return { volume: isTold || featureLevel < volumeHomeLevel ? true : { home: true } }
}

const principalIsolationLevel = 4
const volumeHomeLevel = 4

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
