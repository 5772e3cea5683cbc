/** The API client as commands use it, and accessors for JSON whose shape is not known. */
import { isObject } from '../std/is-object.ts'
import { jsonMember, sliceJson } from '../std/json-text.ts'
import { ApiClient } from '../api/client/client.ts'
import type { TransportOptions } from '../api/client/transport.ts'
import { LoginTokens } from './login-tokens.ts'
import type { Terminal } from './printers/terminal.ts'
import { SavedLogins } from './saved-logins.ts'
import { readCertificates } from '../config/certificates.ts'

export const defaultUrl = 'http://127.0.0.1:6270'

/** `urls` is a comma-separated list. QUORATE_API_KEY takes precedence over a saved login. */
export function makeClient(terminal: Terminal, urls?: string, signal = terminal.interrupted): ApiClient {
  terminal.onClient?.()
  const logins = loginTokens(terminal)
  return new ApiClient({
    ...connectionOf(terminal, urlsOf(terminal, urls)),
    apiKey: terminal.env['QUORATE_API_KEY']?.trim(),
    tokenFor: logins && ((url) => logins.current(url)),
    signal,
  })
}

export function anonymousClient(terminal: Terminal, urls: string | readonly string[], signal?: AbortSignal): ApiClient {
  return new ApiClient({ ...connectionOf(terminal, [urls].flat()), signal })
}

/** Undefined if QUORATE_API_KEY is set. */
export function loginTokens(terminal: Terminal): LoginTokens | undefined {
  if (terminal.env['QUORATE_API_KEY']?.trim()) return undefined
  return new LoginTokens(terminal, (url) => anonymousClient(terminal, url))
}

/** A key in the environment may be that of another cluster, so it never goes to the one from `quorate connect` unasked. */
export function urlsOf({ env }: Terminal, urls = env['QUORATE_URL']): string[] {
  if (urls !== undefined) return urls.split(',').map((url) => url.trim())
  const connected = env['QUORATE_API_KEY']?.trim() ? undefined : SavedLogins.of(env)?.default
  return connected?.urls ?? [defaultUrl]
}

function connectionOf({ env }: Terminal, urls: readonly string[]): TransportOptions {
  const connectHint = 'start a node there, or choose another with --url or QUORATE_URL'
  return { urls, ca: trustedCa(env, urls), env, connectHint }
}

/** QUORATE_CA_FILE, or else the file that `quorate connect` has saved for one of the URLs. */
export function caFileOf(env: Terminal['env'], urls: readonly string[]): string | undefined {
  const saved = (url: string): string | undefined =>
    url.startsWith('https:') ? SavedLogins.of(env)?.find(url)?.caFile : undefined
  return env['QUORATE_CA_FILE'] || urls.map(saved).find(Boolean)
}

export function trustedCa(env: Terminal['env'], urls: readonly string[] = []): string | undefined {
  const file = caFileOf(env, urls)
  return file && readCertificates(env['QUORATE_CA_FILE'] ? 'QUORATE_CA_FILE' : 'the CA of the saved login', file)
}

/** Untrusted JSON as an object; empty if it is not one. */
export function objectOf(value: unknown): Readonly<Record<string, unknown>> {
  return isObject(value) ? value : {}
}

/** The list under a key; empty if there is none. */
export function listOf(body: unknown, name: string): readonly Readonly<Record<string, unknown>>[] {
  const list = objectOf(body)[name]
  return Array.isArray(list) ? list.map(objectOf) : []
}

/** Formats a field for display: strings and numbers as they are, a missing value as `-`. */
export function fieldText(row: Readonly<Record<string, unknown>>, name: string): string {
  const value = row[name]
  if (value === undefined || value === null || value === '') return '-'
  return typeof value === 'string' ? value : JSON.stringify(value)
}

/** The source text of a JSON object's member, so that numbers are not rounded; `-` if it is missing. */
export function memberText(object: string, name: string): string {
  const range = jsonMember(object, name)
  return range === undefined ? '-' : sliceJson(object, range)
}
