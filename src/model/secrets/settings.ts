/** Finds the secret values within single settings: a URL, a header, a variable or a command's arguments. */
import { basicAuthorization } from '../identity/url-credentials.ts'
import { isSecretName, isSecretVariable, mayBeSecretVariable } from './names.ts'
import { generatedTokens, secretLengthMin } from './shapes.ts'
import { connectionPasswords } from './text.ts'

export type Environment = Readonly<Record<string, string | undefined>>

/** The secrets among the headers that a call forwards. */
export function secretsInHeaders(headers: Readonly<Record<string, string>>): string[] {
  return Object.entries(headers).flatMap(([name, value]) =>
    isSecretName(name) ? headerParts(name, value).flatMap(withParts) : [],
  )
}

export function headerParts(name: string, value: string): string[] {
  return [...headerCredentials(value), ...cookieValues(name, value)]
}

/** A secret header's value, and its token without a scheme such as `Bot`. */
export function headerCredentials(value: string): string[] {
  return [value, value.replace(/^[\w-]+ +/, '')]
}

/** Each cookie that could be a session. Masking a user's number or a time zone would damage results and listings. */
export function cookieValues(name: string, value: string): string[] {
  const cookies = /^cookie$/i.test(name) ? value.split(';').map((each) => each.replace(/^[^=]*=/, '').trim()) : []
  return cookies.filter((each) => generatedTokens(each).length > 0)
}

/** The secrets of a request that the node itself sends, such as an alert. Its receiver may quote any part of it. */
export function secretsInRequest(url: string, values: readonly string[]): string[] {
  const { pathname, search } = new URL(url)
  const parts = [search, ...values].flatMap((value) => [...withParts(value), ...value.split(/[\s?&=]/)])
  // Plain words of the path, such as "webhooks", are no credentials.
  return [...parts, pathname, ...pathname.split('/').filter((part) => /[^a-z]/.test(part))]
}

/** The secrets in a call's arguments: whatever stands under a secret's name, and the passwords within other texts. */
export function secretsInValue(value: unknown, areAllSecret: boolean): string[] {
  const found = new Set<string>()
  const pending: [value: unknown, isSecret: boolean][] = [[value, areAllSecret]]
  for (const [part, isSecret] of pending) {
    if (typeof part === 'string' || typeof part === 'number')
      for (const secret of (isSecret ? withParts : embeddedCredentials)(String(part))) found.add(secret)
    else if (typeof part === 'object' && part !== null)
      for (const [name, member] of Object.entries(part)) pending.push([member, isSecret || isSecretName(name)])
  }
  return [...found].filter(({ length }) => length >= secretLengthMin)
}

/** The values of a command that are secret by their name or form. `place` names where each is, as in `env.TOKEN`. */
export function secretsInCommand(
  args: readonly string[],
  env: readonly (readonly [name: string, value: string])[],
): { place: string; value: string }[] {
  const inVariable = (name: string, value: string): string[] =>
    isSecretName(name) ? [value] : value.includes('://') ? urlSecrets(value) : assignedSecrets(value)
  const inArguments = [...secretArguments(args), ...args.filter((arg) => arg.includes('://')).flatMap(urlSecrets)]
  return [
    ...inArguments.map((value) => ({ place: 'args', value })),
    ...env.flatMap(([name, text]) => inVariable(name, text).map((value) => ({ place: `env.${name}`, value }))),
  ]
}

/** The passwords in a command's connection strings that are no URLs, which `secretsInCommand` leaves out. */
export const passwordsInCommand: typeof secretsInCommand = (args, env) => {
  const within = (place: string, text: string): { place: string; value: string }[] =>
    connectionPasswords(text).map((value) => ({ place, value }))
  return [...args.flatMap((arg) => within('args', arg)), ...env.flatMap(([name, text]) => within(`env.${name}`, text))]
}

/** Servers also print one line of a PEM key, a token without its scheme, and a password without its URL or user. */
export function withParts(value: string): string[] {
  const lines = value.split('\n').map((line) => line.trim().replace(/^(?:Bearer|Basic|Token) +/i, ''))
  return [value, ...lines, ...basicSecrets(value), ...embeddedSecrets(value)]
}

/** What a header of Basic authentication encodes. */
export function basicSecrets(header: string): string[] {
  const login = Buffer.from(/^Basic +(\S+)$/i.exec(header)?.[1] ?? '', 'base64').toString()
  return loginSecrets(login.split(':', 1)[0] ?? '', login.slice(login.indexOf(':') + 1))
}

/** Many APIs take their key as the user, with no password or a placeholder such as `X` or `x-oauth-basic`. */
function loginSecrets(user: string, password: string): string[] {
  return /^[a-z_-]{0,15}$/i.test(password) ? [password, ...generatedTokens(user)] : [password]
}

export function embeddedSecrets(value: string): string[] {
  return [...embeddedCredentials(value), ...(value.includes('://') ? urlSecrets(value) : [])]
}

export function embeddedCredentials(value: string): string[] {
  const inUrl = value.includes('://') ? urlCredentials(value) : []
  return [...inUrl, ...assignedSecrets(value), ...loginPasswords(value)]
}

/** `tcp:db;Password=P@ssword` only looks like a login. Masking up to the `@` would take the name from the rest. */
export function loginPasswords(text: string): string[] {
  return connectionPasswords(text).filter((password) => !/;(?:password|pwd)=[^;]*$/i.test(password))
}

export function urlSecrets(url: string): string[] {
  return [...urlCredentials(url), ...generatedTokens(url.replace(/^.*?:\/\/[^/?]*/, ''))]
}

/** What a URL declares as secret: its login, and the parameters with secret names. */
export function urlCredentials(url: string): string[] {
  const [, password = ''] = /:\/\/[^:/@\s]*:([^/\s]+)@/.exec(url) ?? []
  const [, user = ''] = /:\/\/([^:/@\s]+)(?::[^/\s]*)?@/.exec(url) ?? []
  const encoded = basicAuthorization(url)?.slice('Basic '.length) ?? ''
  return [...loginSecrets(user, password), encoded, ...assignedSecrets(url)].flatMap((value) => [
    value,
    unescaped(value),
  ])
}

/** The password of each URL in a text: as it is written, decoded, and as a request's header encodes it. */
export function urlPasswords(text: string): string[] {
  const written = Array.from(text.matchAll(/:\/\/[^:/@\s]*:([^/\s]+)@/g), ([, password = '']) => password)
  const encoded = written.length === 0 ? undefined : basicAuthorization(text)?.slice('Basic '.length)
  return [...written, ...written.map(unescaped), ...(encoded === undefined ? [] : [encoded])]
}

/** Equals `unescape` of `node:querystring`, also for invalid escapes, because the result names sandbox homes. */
function unescaped(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    const byteOf = (_escape: string, hex: string): string => String.fromCharCode(Number.parseInt(hex, 16))
    return Buffer.from(text.replaceAll(/%([\da-f]{2})/gi, byteOf), 'latin1').toString()
  }
}

/** The secrets inside a query, a connection string or a JSON document. */
export function assignedSecrets(text: string, isSecret = isSecretName): string[] {
  const pairs = text.matchAll(/(?<![\w.-])([\w.-]{1,64})(?:=([^&;#\s]+)|"\s*:\s*"((?:[^"\\]|\\.)*)")/g)
  return [...pairs].flatMap(([, name = '', plain, quoted]) => (isSecret(name) ? [plain ?? quoted ?? ''] : []))
}

/** The values of `--token VALUE`, `--token=VALUE`, `TOKEN=VALUE` and `X-Api-Key: VALUE`. */
export function secretArguments(args: readonly string[]): string[] {
  return namedArguments(args).flatMap(([name, value]) => (isSecretName(name) ? [value] : []))
}

/** The arguments of those forms, whatever their names. */
export function namedArguments(args: readonly string[]): (readonly [name: string, value: string])[] {
  return args.flatMap((arg, at) => {
    const [, name, value = args[at + 1]] =
      /^--?([\w.-]+)(?:=(.*))?$/s.exec(arg) ?? /^([\w.-]+)[=:]\s*(.*)$/s.exec(arg) ?? []
    return name !== undefined && value !== undefined ? [[name, value] as const] : []
  })
}

/** Secrets without a flag to name them: values of the node's secret variables, and passwords. */
export function unnamedSecrets(args: readonly string[], nodeEnv: Environment): string[] {
  const variables = Object.entries(nodeEnv).flatMap(([name, value = '']) =>
    name !== 'PWD' && mayBeSecretVariable(name) ? [value] : [],
  )
  return args.flatMap((arg) => [
    ...variables.filter((value) => arg.includes(value)),
    ...(arg.includes('://') ? urlSecrets(arg) : []),
    ...loginPasswords(arg),
    // The stricter test spares a setting such as `projectKey`, whose value a listing may need.
    ...assignedSecrets(arg, (name) => isSecretVariable(name) || /^pwd$/i.test(name)),
  ])
}
