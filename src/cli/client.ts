/** The API client as commands use it, and accessors for JSON whose shape is not known. */
import { isObject } from '../std/is-object.ts'
import { jsonMember, sliceJson } from '../std/json/json-text.ts'
import { ApiClient } from '../api/client/client.ts'
import type { NodeAccess } from '../api/client/transport.ts'
import { machineInterfaces } from '../features/cluster/address/interfaces.ts'
import { isLoopbackHost } from '../model/addresses.ts'
import { OperatingError } from '../model/operating-error.ts'
import { isReachableFrom, loginPassedOver, trustedCa, urlsOf } from './cluster-address.ts'
import { savedAccess, withoutUnsaved } from './login-tokens.ts'
import type { Terminal } from './printers/terminal.ts'
import { SavedLogins, usesTls, type Destination } from './saved-logins.ts'

/**
 * The advice when no node answers. It suggests starting a node only if the URLs are of this machine. A user on another
 * machine who tried that might create a second cluster.
 */
export function connectHint(urls: readonly string[]): string {
  const own = Object.values(machineInterfaces() ?? {}).flatMap((each = []) => each.map(({ address }) => address))
  const hosts = urls.map((url) => (URL.canParse(url) ? new URL(url).hostname.replace(/^\[|\]$/g, '') : ''))
  return hosts.every((host) => isLoopbackHost(host) || own.includes(host))
    ? 'start a node there, or choose another with --url or QUORATE_URL'
    : 'check your network, ask your admin whether the cluster runs or has a new link, or choose another node with --url or QUORATE_URL'
}

export const lacksSavedCa = 'it lacks the CA of your saved login'

const serviceHint = 'see whether the node runs with "systemctl status quorate", or choose another with --url'

const movedHint = (self: string): string => `; if its address has changed, run "${self} login --url" with the new URL`

function isAtSavedLogin({ env }: Terminal, [url = '']: readonly string[]): boolean {
  return !env['QUORATE_API_KEY']?.trim() && SavedLogins.of(env)?.find(url)?.caFile !== undefined
}

/** `list` is comma-separated. QUORATE_API_KEY takes precedence over a saved login. */
export function makeClient(terminal: Terminal, list?: string, signal = terminal.interrupted): ApiClient {
  terminal.onClient?.()
  const { env, self, machineLogin, acceptsFutureCa } = terminal
  if (machineLogin !== undefined && [machineLogin.url, `${machineLogin.url}/`].includes(list ?? machineLogin.url)) {
    const { url, ca, key: apiKey } = machineLogin
    return new ApiClient({ urls: [url], ca, apiKey, env, connectHint: serviceHint, signal, acceptsFutureCa })
  }
  const urls = withoutUnsaved(terminal, urlsOf(terminal, list))
  const ca = trustedCa(env, urls)
  const trustHint = `${lacksSavedCa}; if the cluster has a new CA, run "${self} connect" with a new link, or "${self} login" with QUORATE_CA_FILE set`
  const accessTo = (url: string): NodeAccess | undefined => {
    const saved = savedAccess(terminal, url, ca)
    if (saved === undefined) return undefined
    const id = saved.login?.urls[0]
    const mayName = (other: string): boolean => isReachableFrom(url, other) && usesTls([other]) === usesTls([url])
    return { ca: saved.ca, token: () => saved.tokens.current(), ...(id && { login: { id, mayName, trustHint } }) }
  }
  const passedOver = list === undefined ? loginPassedOver(env) : undefined
  const hint =
    passedOver === undefined
      ? connectHint(urls) + (isAtSavedLogin(terminal, urls) ? movedHint(self) : '')
      : `QUORATE_API_KEY is set, so the address of your saved login is not used; if the key is for that cluster, set QUORATE_URL=${passedOver}`
  return new ApiClient({
    urls,
    ca,
    env,
    connectHint: hint,
    apiKey: env['QUORATE_API_KEY']?.trim(),
    accessTo,
    signal,
    acceptsFutureCa,
  })
}

/** Uses neither the credentials of the environment nor a saved login. */
export function clientAt(
  { env }: Terminal,
  { urls, ca, apiKey }: Destination & { readonly apiKey?: string },
  signal?: AbortSignal,
): ApiClient {
  return new ApiClient({ urls, ca: ca ?? undefined, apiKey, env, connectHint: connectHint(urls), signal })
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

/** For `catch`. A custom role may have the right to a change, but not to the view before it. */
export function unlessHidden(error: unknown): undefined {
  if (error instanceof OperatingError && ['denied', 'not-found'].includes(error.code)) return undefined
  throw error
}
