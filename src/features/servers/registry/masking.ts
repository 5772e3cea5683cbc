import { masked } from '../../../config/secret-keys.ts'
import { isSecretName, redacted, withoutQueryValues, withoutTokens } from '../../../model/secrets.ts'
import { isObject } from '../../../std/is-object.ts'

/**
 * An `mcpServers` entry as the API shows it. Its readers may have no access to the file, so this hides more than
 * `config show`: also every query value of a URL, and words in URLs and arguments that look like generated tokens.
 */
export function maskDefinition(name: string, entry: Entry, variables: Variables = new Map()): Entry {
  const shown = masked(entry, ['mcpServers', name], variables) as Entry
  return mapValues(shown, (value, key) => {
    // An entry from the API is shown as written, where a secret may be a number.
    if (key === 'env' && isObject(value)) return mapValues(value, (_, variable) => shownVariable(entry[key], variable))
    if (key === 'headers' && isObject(value)) return mapValues(value, () => redacted)
    if (key === 'api' && isObject(value))
      return mapValues(value, (each, member) => (member === 'openapi' ? mapTexts(each, withoutTokens) : each))
    if (key === 'oauth') return mapTexts(value, withoutQueryValues)
    return keysWithTokens.includes(key) ? mapTexts(value, withoutTokens) : value
  })
}

/**
 * The entry for a reader who cannot change the server. A password in `args` can be any word, so no guess finds them all,
 * and each argument is hidden as the values of `env` are.
 */
export function withoutArguments(entry: Entry, placeholder: string = redacted): Entry {
  return mapValues(entry, (value, key) => {
    if (key === 'transport' && isObject(value)) return withoutArguments(value, placeholder)
    return key === 'args' && Array.isArray(value) ? value.map(() => placeholder) : value
  })
}

/** Other keys hold digests, ids and names of tools, which look like generated tokens. */
const keysWithTokens = ['command', 'args', 'url', 'endpoints', 'healthCheck']

/** A switch is no secret, and whoever edits the entry needs to see how it is set. */
function shownVariable(env: unknown, name: string): unknown {
  const value = isObject(env) ? env[name] : undefined
  return !isSecretName(name) && /^(?:true|false|yes|no|on|off|0|1)$/i.test(String(value)) ? value : redacted
}

function mapValues(entry: Entry, change: (value: unknown, key: string) => unknown): Entry {
  return Object.fromEntries(Object.entries(entry).map(([key, value]) => [key, change(value, key)]))
}

type Entry = Readonly<Record<string, unknown>>
type Variables = ReadonlyMap<string, readonly string[]>

function mapTexts(value: unknown, change: (text: string) => string): unknown {
  if (Array.isArray(value)) return value.map((item) => mapTexts(item, change))
  if (isObject(value)) return mapValues(value, (member) => mapTexts(member, change))
  return typeof value === 'string' ? change(value) : value
}
