/**
 * Converts between an `mcpServers` entry and the fields of the server form. Only a field whose text has changed is
 * written back, so an entry keeps the keys that the form lacks and the exact values that the user left alone. The node
 * validates the result.
 */
import { defaultVolume, hasUserVolumesKey, userVolumeKeys } from '../../model/server/server-defaults.ts'
import { isObject, listOf, objectOf, parseField, stringOf, tryParseJson, type JsonObject } from './json.ts'
import { argumentLines, argumentsOf, unquoted, valueText } from './typed-words.ts'

/** `toValue` returns undefined for a key that should be absent. */
type Codec = { toText(value: unknown): string; toValue(text: string): unknown }

const scalarText = (value: unknown): string => (typeof value === 'number' ? String(value) : stringOf(value))
const text: Codec = { toText: scalarText, toValue: (typed) => typed.trim() || undefined }
const size: Codec = { ...text, toValue: (typed) => (/^\s*\d+\s*$/.test(typed) ? Number(typed) : text.toValue(typed)) }

const lines: Codec = {
  toText: (value) => listOf(value).map(scalarText).join('\n'),
  toValue: (typed) => (linesOf(typed).length > 0 ? linesOf(typed) : undefined),
}

const args: Codec = {
  toText: (value) => argumentLines(listOf(value).map(scalarText)).join('\n'),
  toValue: (typed) => (linesOf(typed).length > 0 ? argumentsOf(linesOf(typed)) : undefined),
}

const headers: Codec = {
  toText: (value) => membersOf(value, (name, each) => `${name}: ${each}`),
  toValue: (typed) => (linesOf(typed).length > 0 ? Object.fromEntries(pairsOf('Headers', ':', typed)) : undefined),
}

/** Also takes a line from a shell script, such as `export NAME="a b"`. */
const variables: Codec = {
  toText: (value) => membersOf(value, (name, each) => `${name}=${valueText(each)}`),
  toValue(typed) {
    const pairs = pairsOf('Environment', '=', typed.replaceAll(/^[ \t]*export[ \t]+(?=\w)/gm, ''))
    return pairs.length > 0 ? Object.fromEntries(pairs.map(([name, value]) => [name, unquoted(value)])) : undefined
  },
}

/** For a key that is `true`, `false` or a map of settings. */
const switched: Codec = {
  toText: (value) => (value === undefined || value === null ? '' : String(value !== false)),
  toValue: (typed) => (typed === '' ? undefined : typed === 'true'),
}

/** How each field is converted to and from text, by its dotted key. A key must come before the keys below it. */
const codecs = {
  url: text,
  headers,
  api: { ...switched, toText: (value) => (value ? 'true' : '') },
  'api.openapi': text,
  'allow.tools': lines,
  'tls.cert': text,
  'tls.key': text,
  'tls.ca': text,
  command: text,
  args,
  env: variables,
  'listen.port': size,
  'listen.path': text,
  'placement.replicas': { toText: scalarText, toValue: (typed) => (typed.trim() ? replicasOf(typed) : undefined) },
  isolation: text,
  package: switched,
  'package.installHosts': lines,
  'package.upload': text,
  'package.install': switched,
  volume: { ...switched, toText: (value) => (value ? 'true' : '') },
  'volume.per': { ...text, toText: (value) => (value === 'principal' ? value : '') },
  'volume.home': switched,
  'volume.bytesMax': size,
  'volume.totalBytesMax': size,
  'volume.exclude': lines,
  sandbox: switched,
  'sandbox.allowHosts': lines,
  'sandbox.read': lines,
  'sandbox.write': lines,
  'sandbox.network': text,
  'sandbox.memory': size,
} satisfies Record<string, Codec>

export type FieldName = keyof typeof codecs
/** `package` may also be `upload`. */
export type Fields = Readonly<Record<FieldName, string>>

const fieldNames = Object.keys(codecs) as FieldName[]

export function fieldsOf(entry: JsonObject): Fields {
  const valueOf = (name: string): unknown => name.split('.').reduce<unknown>((at, key) => objectOf(at)[key], entry)
  const fields = Object.fromEntries(fieldNames.map((name) => [name, codecs[name].toText(valueOf(name))])) as Fields
  return {
    ...fields,
    ...(fields['package.upload'] && { package: 'upload' }),
    ...(fields.volume && { 'volume.home': fields['volume.home'] || 'false' }),
  }
}

/** Whether a field has a meaning, given the others. The form shows only those that do. */
export function applies(name: FieldName, fields: Fields, isCommand: boolean): boolean {
  if (name === 'api.openapi') return !isCommand && fields.api !== ''
  if (name === 'allow.tools') return !isCommand
  if (name === 'url' || name === 'headers' || name === 'api' || name.startsWith('tls.')) return !isCommand
  const isOfUsers = fields.volume !== '' && fields['volume.per'] !== ''
  if (name === 'isolation') return !isCommand || !fields.volume
  if (name === 'placement.replicas') return !isCommand || !fields.volume || isOfUsers
  if (!isCommand) return false
  if (name === 'listen.path') return fields['listen.port'].trim() !== ''
  if (name === 'volume.totalBytesMax') return isOfUsers
  if (name === 'package.upload' || name === 'package.install') return fields.package === 'upload'
  if (name === 'package.installHosts')
    return fields.package === 'upload' ? fields['package.install'] !== 'false' : fields.package !== 'false'
  if (name.startsWith('volume.')) return fields.volume !== ''
  if (name.startsWith('sandbox.') && fields.sandbox === 'false') return false
  return name !== 'sandbox.allowHosts' || fields['sandbox.network'] !== 'host'
}

type Context = { readonly isCommand: boolean }

/** The entry `before` with the user's changes, and with the keys that those changes imply. */
export function entryOf(before: JsonObject, typed: Fields, { isCommand }: Context): JsonObject {
  const shown = fieldsOf(before)
  let entry = before
  for (const name of fieldNames) {
    const wasHidden = !applies(name, shown, isCommand)
    // A field that the user's choice has just hidden loses its value. A volume has one replica.
    const cleared = name === 'placement.replicas' ? '1' : ''
    const now = applies(name, typed, isCommand) ? typed[name] : wasHidden ? shown[name] : cleared
    if (now === shown[name]) continue
    const value = now === 'upload' && name === 'package' ? true : codecs[name].toValue(now)
    // `volume.home: false` is the default, so it is left out.
    entry = withValue(entry, name.split('.'), name === 'volume.home' ? value || undefined : value)
  }
  for (const key of ['tls', 'listen'])
    if (isObject(entry[key]) && Object.keys(entry[key]).length === 0) entry = withValue(entry, [key], undefined)
  // The stored operations are those of the earlier document.
  if (typed['api.openapi'] !== shown['api.openapi']) entry = withValue(entry, ['api', 'digest'], undefined)
  if (hasUserVolumesKey(entry) && !hasUserVolumesKey(before)) {
    const { volume, ...keys } = userVolumeKeys(entry)
    return { ...entry, ...keys, ...(typed['volume.home'] === '' && { volume }) }
  }
  // The volume that all users share has one process.
  if (entry['volume'] && !hasUserVolumesKey(entry) && hasUserVolumesKey(before))
    entry = withValue(withValue(entry, ['isolation'], undefined), ['lostState'], undefined)
  const isHome = entry['volume'] && typed['volume.home'] === '' && defaultVolume([entry])['home'] === true
  return isHome ? withValue(entry, ['volume', 'home'], true) : entry
}

/** `true` stands for a map of settings, so it leaves one as it is. */
function withValue(target: JsonObject, [key = '', ...path]: readonly string[], value: unknown): JsonObject {
  const { [key]: member, ...others } = target
  if (path.length > 0)
    return value === undefined && !isObject(member)
      ? target
      : { ...target, [key]: withValue(objectOf(member), path, value) }
  if (value === undefined) return others
  return value === true && isObject(member) ? target : { ...target, [key]: value }
}

export function parseEntry(label: string, json: string): JsonObject {
  const entry = parseField(label, json)
  if (isObject(entry)) return entry
  throw new Error(`${label} must be a JSON object with "url" or "command".`)
}

/** The one entry in a pasted text, which may be a README's `mcpServers` block. Null if the form cannot show the text. */
export function pastedEntry(json: string): { readonly name: string; readonly entry: JsonObject } | null {
  const pasted = objectOf(tryParseJson(json))
  const [first, ...others] = Object.entries(objectOf(pasted['mcpServers']))
  const [name, found] = first ?? [stringOf(pasted['name']), pasted]
  const { name: _name, ...entry } = objectOf(found)
  return others.length === 0 && stringOf(entry['command'] ?? entry['url']) !== '' ? { name, entry } : null
}

/** Null stands for every eligible node. */
export function replicasOf(typed: string): number | null {
  if (typed.trim().toLowerCase() === 'all') return null
  if (!/^[1-9]\d*$/.test(typed.trim())) throw new Error('Replicas: expected a whole number from 1, or "all".')
  return Number(typed)
}

function linesOf(typed: string): string[] {
  return typed
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean)
}

function membersOf(map: unknown, lineOf: (name: string, value: string) => string): string {
  return Object.entries(objectOf(map))
    .map(([name, value]) => lineOf(name, scalarText(value)))
    .join('\n')
}

function pairsOf(label: string, separator: string, typed: string): [name: string, value: string][] {
  return linesOf(typed).map((line, index) => {
    const at = line.indexOf(separator)
    const name = line.slice(0, at).trim()
    if (at < 1 || /\s/.test(name)) throw new Error(`${label}, entry ${index + 1}: expected NAME${separator}VALUE.`)
    return [name, line.slice(at + 1).trim()]
  })
}
