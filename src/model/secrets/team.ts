/**
 * Finds the secrets that a server has from its team: those of its entry, as opposed to a user's own. A result that
 * contains one is blocked, so this counts only what is surely a secret. The wider guesses of server.ts would take a
 * project's key or a spreadsheet's id for one.
 */
import type { ConfiguredServer } from '../server/configured-server.ts'
import { inputPrefix, isSecretVariable } from './names.ts'
import {
  assignedSecrets,
  basicSecrets,
  loginPasswords,
  namedArguments,
  urlPasswords,
  type Environment,
} from './settings.ts'
import { generatedTokens, isLocation, looksRandom } from './shapes.ts'
import { redactText } from './text.ts'

/** Where an entry has a secret. `name` is what `publicValues` calls it. */
export type SecretSource = {
  readonly kind: 'credential' | 'variable' | 'option' | 'header' | 'key'
  readonly name: string
}

export type TeamSecret = { readonly value: string; readonly source: SecretSource }

/** A shorter value, such as the password `postgres`, is also part of ordinary results. */
export const teamSecretLengthMin = 12

type Definition = Pick<ConfiguredServer, 'link' | 'endpoints' | 'secrets' | 'publicValues'>

/** `server` has the values of its named credentials filled in, and still has its `${personal:NAME}` references. */
export function teamSecretsOf(server: Definition, nodeEnv: Environment): TeamSecret[] {
  const settings = settingsOf(server)
  const isUsed = (value: string): boolean => settings.some((setting) => setting.value.includes(value))
  /** A credential or a variable of the node, as it stands in the settings. A URL has it encoded. */
  const supplied = (kind: SecretSource['kind'], [name, value = '']: [string, string | undefined]): TeamSecret[] =>
    [value, encodeURIComponent(value.toWellFormed())].some(isUsed) ? [{ value, source: { kind, name } }] : []
  const credentials = Object.entries(server.secrets ?? {}).flatMap((each) => supplied('credential', each))
  const variables = Object.entries(nodeEnv).flatMap((each) => (namesSecret(each[0]) ? supplied('variable', each) : []))
  const spellings = ({ value, source }: TeamSecret): TeamSecret[] =>
    [value, ...[encodeURIComponent(value.toWellFormed())].filter(isUsed)].map((each) => ({ value: each, source }))
  const found = [
    ...credentials.filter(({ value }) => generatedTokens(value).length > 0).flatMap(spellings),
    ...settings.flatMap((setting) => secretsIn(setting).map((value) => ({ value, source: setting.source }))),
    ...variables.flatMap(spellings),
  ].map(({ value, source }) => ({ value: value.trim(), source }))

  return [...Map.groupBy(found, ({ value }) => value)].flatMap(([value, same]) => {
    if (!mayBeSecret(value)) return []
    const holders = credentials.filter((each) => each.value.includes(value) || urlPasswords(each.value).includes(value))
    const sources = [...holders, ...same].map(({ source }) => source)
    const isPublic = sources.some(({ name }) => server.publicValues?.includes(name))
    return isPublic ? [] : sources.slice(0, 1).map((source) => ({ value, source }))
  })
}

/** Each text of the entry that reaches the server. */
function settingsOf({ link, endpoints }: Definition): TeamSecret[] {
  const named = (kind: SecretSource['kind'], pairs: readonly (readonly [string, string])[]): TeamSecret[] =>
    pairs.map(([name, value]) => ({ value, source: { kind, name } }))
  const under = (name: string, values: readonly string[]): TeamSecret[] =>
    values.map((value) => ({ value, source: { kind: 'key', name } }))
  if (link.kind === 'in-process') return []
  if (link.kind === 'http') {
    const urls = [link, ...endpoints].map(({ url }) => url)
    return [...named('header', Object.entries(link.headers)), ...under('url', urls)]
  }
  // The word after an option without a value may be the next option.
  const options = namedArguments(link.args).filter(([, value]) => !value.startsWith('--'))
  // `--header=NAME:VALUE` and `--env=NAME=VALUE` hold a pair of their own.
  const inner = options.flatMap(([, value]) => namedArguments([value]))
  const declared = [...options, ...inner].filter(([name]) => namesSecret(name) || isAuthorization(name))
  return [...named('variable', Object.entries(link.env)), ...named('option', declared), ...under('args', link.args)]
}

function secretsIn({ value, source: { name } }: TeamSecret): string[] {
  // A proxy for a remote server takes its header from a variable of any name.
  const isHeader = isAuthorization(name) || /^(?:Bearer|Basic) \S+$/.test(value)
  const whole = isHeader ? authorizationSecrets(value) : namesSecret(name) ? [value] : []
  return [
    ...whole,
    ...pairedValues(value, (inner) => namesSecret(inner) || /^(?:pwd|AccountKey)$/i.test(inner)),
    ...pairedValues(value, isAuthorization).flatMap(authorizationSecrets),
    ...urlPasswords(value),
    // `from:ada@example.org` has the form of a login too, and `redactText` can tell them apart.
    ...loginPasswords(value).filter((password) => !redactText(value).includes(password)),
  ]
}

/** Further ways to write a name with its value. Each pattern captures the name, and then the value. */
const pairForms = [
  // A connection string of .NET, ODBC or libpq quotes a value that has a space or a separator.
  /(?<![\w.-])([\w.-]{1,64}) *= *(?:"([^"]*)"|'([^']*)'|\{([^}]*)\})/g,
  // Between semicolons, a value needs no quotes.
  /(?:^|;) *([\w.-]{1,64}) *= *([^;"'{ ][^;]*)/g,
  // A list of headers, as in `Authorization: Bearer TOKEN, X-Api-Key: KEY`.
  /(?:^|[,;\n]) *([\w-]{1,64}): *((?:\w+ )?[^\s,;]+)(?= *(?:$|[,;\r\n]))/g,
]

/** The values that stand under a secret's name within one setting. */
function pairedValues(text: string, isSecret: (name: string) => boolean): string[] {
  const pairs = pairForms.flatMap((form) => [...text.matchAll(form)])
  const values = pairs.flatMap(([, name = '', ...value]) => (isSecret(name) ? [value.join('')] : []))
  return [...assignedSecrets(text, isSecret), ...values]
}

function authorizationSecrets(header: string): string[] {
  return [header.replace(/^[\w-]+ +/, ''), ...basicSecrets(header)]
}

/** Headers and options have hyphens where variables have underscores. An editor's inputs also hold plain settings. */
function namesSecret(name: string): boolean {
  const variable = name.replace(inputPrefix, '').replaceAll('-', '_')
  return isSecretVariable(variable) && !placeOfSecret.test(variable)
}

/** `SECRET_ARN` and `SECRET_MANAGER_PROJECT` say where a secret is kept, and results quote that. */
const placeOfSecret = /^secret_(?:\w+_)?(?:name|arn|prefix|path|file|dir|project|project_id|region|provider|backend)$/i

function isAuthorization(name: string): boolean {
  return /(?:^|[-_])authorization$/i.test(name)
}

/** Some servers take an account's address or the path of a key under a secret's name. */
function mayBeSecret(value: string): boolean {
  const isAddress = /^[\w.+-]+@[\w-]+(?:\.[\w-]+)*\.[a-z]{2,}$/i.test(value)
  const isPath = (isLocation(value) || /^[\w./-]+\.(?:json|pem|p8|p12|key|txt)$/.test(value)) && !looksRandom(value)
  return value.length >= teamSecretLengthMin && !isAddress && !isPath && !value.includes('${personal:')
}
