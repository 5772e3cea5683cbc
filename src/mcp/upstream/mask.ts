/** Builds the mask that hides the secrets of a server in what it says. */
import { unescape } from 'node:querystring'
import { connectionPasswords, inputPrefix, isSecretName, redactText } from '../../model/secrets.ts'
import type { ConfiguredServer } from '../../model/configured-server.ts'
import { basicAuthorization } from '../../model/url-credentials.ts'
import { KnownSecrets } from '../../std/log/known-secrets.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import type { Mask } from '../../process/child/mask.ts'
import { isPublicHeader } from '../../model/http-api.ts'

export type { Mask }

export type MaskSources = {
  /** The current OAuth tokens. The array stays the same object until they change. */
  readonly tokens?: (() => readonly string[]) | undefined
  readonly endpoints?: ConfiguredServer['endpoints']
  readonly api?: ConfiguredServer['api']
  /** The values of stored credentials, which may be any part of a setting. */
  readonly credentials?: readonly string[]
}

export function makeMask(
  link: ConfiguredServer['link'],
  nodeEnv: Environment = process.env,
  { tokens = () => noTokens, endpoints = [], credentials = [], api }: MaskSources = {},
): Mask {
  if (link.kind === 'in-process') return redactText
  const named = Object.entries(link.kind === 'stdio' ? link.env : link.headers).filter(
    ([name]) => !(api && isPublicHeader(name, api)),
  )
  const declared =
    link.kind === 'stdio'
      ? [...secretArguments(link.args), ...unnamedSecrets(link.args, nodeEnv)]
      : [link.oauth?.clientSecret ?? '', ...[link, ...endpoints].flatMap(({ url }) => urlSecrets(url))]
  // APIs have many schemes of their own, as in `Bot TOKEN`.
  if (api) for (const [name, value] of named) if (isSecretName(name)) declared.push(value.replace(/^[\w-]+ +/, ''))
  const guessed = link.kind === 'stdio' ? link.args.filter((arg) => !isPath(arg)).flatMap(generatedTokens) : []
  const valuesWhere = (looksSecret: (value: string) => boolean): string[] =>
    named.flatMap(([name, value]) => (isSecretName(name) || looksSecret(value) ? [value] : embeddedSecrets(value)))
  const secretsOf = (settings: readonly string[], counts = (_value: string): boolean => true): (() => KnownSecrets) => {
    let cached: { readonly tokens: readonly string[]; readonly secrets: KnownSecrets } | undefined
    return () => {
      const current = tokens()
      if (cached?.tokens !== current) {
        const values = [...settings, ...declared, ...credentials, ...current]
        cached = { tokens: current, secrets: new KnownSecrets(values.flatMap(withParts).filter(counts)) }
      }
      return cached.secrets
    }
  }
  const hasToken = (value: string): boolean => generatedTokens(value).length > 0
  const inLogs = secretsOf([...guessed, ...valuesWhere(() => true)])
  return Object.assign((text: string) => redactText(inLogs().mask(text)), {
    inLogs,
    inMessages: secretsOf([...guessed, ...valuesWhere((value) => !isLocation(value))]),
    inRefusals: secretsOf([...guessed, ...valuesWhere(hasToken)]),
    inProse: secretsOf([...guessed, ...valuesWhere((value) => hasToken(value) && !isPath(value))]),
    inNames: secretsOf(
      valuesWhere(() => false),
      (value) => !plainWord.test(value),
    ),
  })
}

/** The secrets among the headers that a call forwards. */
export function secretsInHeaders(headers: Readonly<Record<string, string>>): string[] {
  return Object.entries(headers).flatMap(([name, value]) => (isSecretName(name) ? withParts(value) : []))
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

const noTokens: readonly string[] = []

/** A password such as `postgres` is also part of tools' names and of URIs. */
const plainWord = /^[A-Za-z][a-z]{0,11}$/

function isPath(value: string): boolean {
  return /^(?:[.~]{0,2}|[a-z]:)[/\\]/i.test(value)
}

function isLocation(value: string): boolean {
  return /^(?:[.~]{0,2}|https?:\/)\/[\w./: -]*$/.test(value) && generatedTokens(value).length === 0
}

/** Servers also print one line of a PEM key, a token without its scheme, and a password without its URL or user. */
function withParts(value: string): string[] {
  const lines = value.split('\n').map((line) => line.trim().replace(/^(?:Bearer|Basic|Token) +/i, ''))
  const basic = Buffer.from(/^Basic +(\S+)$/i.exec(value)?.[1] ?? '', 'base64').toString()
  const password = basic.slice(basic.indexOf(':') + 1)
  return [value, ...lines, ...loginSecrets(basic.split(':', 1)[0] ?? '', password), ...embeddedSecrets(value)]
}

/** Many APIs take their key as the user, with no password or a placeholder such as `X` or `x-oauth-basic`. */
function loginSecrets(user: string, password: string): string[] {
  return /^[a-z_-]{0,15}$/i.test(password) ? [password, ...generatedTokens(user)] : [password]
}

function embeddedSecrets(value: string): string[] {
  const inUrl = value.includes('://') ? urlSecrets(value) : []
  return [...inUrl, ...assignedSecrets(value), ...connectionPasswords(value)]
}

function urlSecrets(url: string): string[] {
  const [, password = ''] = /:\/\/[^:/@\s]*:([^/\s]+)@/.exec(url) ?? []
  const inPath = generatedTokens(url.replace(/^.*?:\/\/[^/?]*/, ''))
  const [, user = ''] = /:\/\/([^:/@\s]+)(?::[^/\s]*)?@/.exec(url) ?? []
  const encoded = basicAuthorization(url)?.slice('Basic '.length) ?? ''
  return [...loginSecrets(user, password), encoded, ...assignedSecrets(url), ...inPath].flatMap((value) => [
    value,
    unescape(value),
  ])
}

/** The secrets inside a query, a connection string or a JSON document. */
function assignedSecrets(text: string): string[] {
  const pairs = text.matchAll(/(?<![\w.-])([\w.-]{1,64})(?:=([^&;#\s]+)|"\s*:\s*"((?:[^"\\]|\\.)*)")/g)
  return [...pairs].flatMap(([, name = '', plain, quoted]) => (isSecretName(name) ? [plain ?? quoted ?? ''] : []))
}

function generatedTokens(text: string): string[] {
  return (text.match(/[\w+-]{20,}/g) ?? []).filter(looksGenerated)
}

/** The values of `--token VALUE`, `--token=VALUE`, `TOKEN=VALUE` and `X-Api-Key: VALUE`. */
function secretArguments(args: readonly string[]): string[] {
  return args.flatMap((arg, at) => {
    const [, name, value = args[at + 1]] =
      /^--?([\w.-]+)(?:=(.*))?$/s.exec(arg) ?? /^([\w.-]+)[=:]\s*(.*)$/s.exec(arg) ?? []
    return name !== undefined && value !== undefined && isSecretName(name) ? [value] : []
  })
}

/** Secrets without a flag to name them: values of the node's secret variables, and passwords. */
function unnamedSecrets(args: readonly string[], nodeEnv: Environment): string[] {
  const variables = Object.entries(nodeEnv).flatMap(([name, value = '']) =>
    name !== 'PWD' && (isSecretName(name) || name.startsWith(inputPrefix)) ? [value] : [],
  )
  return args.flatMap((arg) => [
    ...variables.filter((value) => arg.includes(value)),
    ...(arg.includes('://') ? urlSecrets(arg) : []),
    ...connectionPasswords(arg),
  ])
}

/** Short lower-case words joined by separators are a name, such as that of a package. */
function looksGenerated(word: string): boolean {
  return /\d/.test(word) && /[a-z]/i.test(word) && /[A-Z]|[a-z\d]{12}/.test(word)
}
