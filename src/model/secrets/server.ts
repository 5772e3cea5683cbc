/** Decides which of a server's configured values are hidden in each kind of text that the server produces. */
import type { ConfiguredServer } from '../server/configured-server.ts'
import type { ApiSettings } from '../server/http-api.ts'
import { isDescriptiveHeader, isScopeHeader, isSecretName, isSecretVariable, mayBeSecretVariable } from './names.ts'
import {
  cookieValues,
  embeddedCredentials,
  embeddedSecrets,
  headerCredentials,
  headerParts,
  secretArguments,
  unnamedSecrets,
  urlCredentials,
  urlSecrets,
  withParts,
  type Environment,
} from './settings.ts'
import { generatedTokens, isLocation, isOneWord, isPath, isPlainWords, secretLengthMin } from './shapes.ts'

export type ServerSettings = {
  readonly link: Exclude<ConfiguredServer['link'], { kind: 'in-process' }>
  readonly endpoints: readonly { readonly url: string }[]
  readonly api: Pick<ApiSettings, 'public' | 'responseHeaders'> | null | undefined
  readonly nodeEnv: Environment
  /** Stored credentials, which may be any part of a setting, and OAuth tokens. */
  readonly credentials: readonly string[]
}

type Setting = readonly [name: string, value: string]

const hasToken = (value: string): boolean => generatedTokens(value).length > 0

/** For each kind of text: whether it hides a variable or header that nothing declares as secret. */
const hidesSetting = {
  /** Servers print their environment. */
  inLogs: () => true,
  /** A caller needs directories and plain URLs to understand an error. */
  inMessages: ([, value]) => !isLocation(value),
  /** An API's successful results, where a wrong guess corrupts data. */
  inResults: ([name, value], nodeEnv) => !isLocation(value) && !isScope([name, value], nodeEnv),
  /** A host or path that the sandbox has refused. A host often contains a setting, such as a region. */
  inRefusals: ([, value]) => hasToken(value),
  /** Descriptions, and the errors of runs. */
  inProse: ([, value]) => hasToken(value) && !isPath(value),
  /** The rest of its listings. Clients send names, URIs and defaults back, so a guess would break calls. */
  inNames: () => false,
} satisfies Record<string, (setting: Setting, nodeEnv: Environment) => boolean>

export type TextKind = keyof typeof hidesSetting

export function secretsIn(kind: TextKind, settings: ServerSettings): string[] {
  const values = [...declaredSecrets(settings), ...guessedSecrets(kind, settings)]
  return kind === 'inNames' ? values.filter((value) => !isOneWord(value)) : values
}

/** Credentials, tokens, passwords, and whatever stands under a secret's name or comes from such a variable. */
export function declaredSecrets(settings: ServerSettings): string[] {
  const { link, nodeEnv, credentials } = settings
  const ofLink =
    link.kind === 'stdio'
      ? [
          ...secretArguments(link.args),
          ...link.args.flatMap(headerArgumentParts),
          ...unnamedSecrets(link.args, nodeEnv),
        ]
      : [link.oauth?.clientSecret ?? '', ...urlsOf(settings).flatMap(urlCredentials), ...variablesInRequests(settings)]
  const ofNamed = namedSettings(settings).flatMap(([name, value]) => {
    if (!isSecretName(name)) return embeddedCredentials(value)
    return link.kind === 'http' || /authorization/i.test(name) ? headerCredentials(value) : [value]
  })
  return [...ofLink, ...ofNamed, ...credentials].flatMap(withParts)
}

/** The values that only might be secrets. `api.public` can say that they are none. */
export function guessedSecrets(kind: TextKind, settings: ServerSettings): string[] {
  const { link, api, nodeEnv } = settings
  const args = link.kind === 'stdio' && kind !== 'inNames' ? link.args.filter((arg) => !isPath(arg)) : []
  const ofNamed = namedSettings(settings).flatMap((setting) =>
    hidesSetting[kind](setting, nodeEnv) ? setting[1] : embeddedSecrets(setting[1]),
  )
  const cookies = link.kind === 'http' ? namedSettings(settings).flatMap((setting) => cookieValues(...setting)) : []
  const values = [...args.flatMap(generatedTokens), ...urlsOf(settings).flatMap(urlSecrets), ...ofNamed, ...cookies]
  const declared = new Set(declaredSecrets(settings))
  const isPublic = (value: string): boolean => api?.public?.some((listed) => listed.includes(value)) === true
  return values.flatMap(withParts).filter((value) => !declared.has(value) && !isPublic(value))
}

/**
 * The values that may be secrets but are not masked in an API's results: the names of tenants and regions (see
 * `isScopeHeader`), and what `api.public` lists. Release 0.8.0 masked them all.
 */
export function unmaskedSettings(settings: ServerSettings): string[] {
  const api = settings.api && { ...settings.api, public: null }
  const masked = new Set(guessedSecrets('inResults', settings))
  const guessed = new Set(guessedSecrets('inMessages', { ...settings, api }))
  return [...guessed].filter((value) => value.length >= secretLengthMin && !masked.has(value))
}

/** A proxy for a remote server takes its headers as arguments. */
function headerArgumentParts(arg: string): string[] {
  const [, name, value = ''] = /(?:^|=)(authorization|cookie):\s*(.+)/i.exec(arg) ?? []
  return name === undefined ? [] : headerParts(name, value)
}

function namedSettings({ link, api }: ServerSettings): Setting[] {
  if (link.kind === 'stdio') return Object.entries(link.env)
  const isShown = (name: string): boolean =>
    Boolean(api && (isDescriptiveHeader(name) || api.responseHeaders.includes(name.toLowerCase())))
  return Object.entries(link.headers).filter(([name]) => !isShown(name))
}

function urlsOf({ link, endpoints }: ServerSettings): string[] {
  return link.kind === 'http' ? [link, ...endpoints].map(({ url }) => url) : []
}

function variablesIn(text: string, nodeEnv: Environment, isSecret: (name: string) => boolean): string[] {
  return Object.entries(nodeEnv).flatMap(([name, value = '']) =>
    value.length >= secretLengthMin && text.includes(value) && isSecret(name) ? [value] : [],
  )
}

/** A host's name is no secret, even if a password such as `postgres` equals it. */
function variablesInRequests(settings: ServerSettings): string[] {
  const targets = urlsOf(settings).map((url) => url.replace(/^.*?:\/\/[^/?]*/, ''))
  const texts = [...targets, ...namedSettings(settings).map(([, value]) => value)]
  // An editor's inputs also hold names of projects, and a single word may equal some password by chance.
  const isSecret = (name: string): boolean => isSecretVariable(name) && isSecretName(name)
  return variablesIn(texts.join('\n'), settings.nodeEnv, isSecret).filter((value) => !isOneWord(value))
}

function isScope([name, value]: Setting, nodeEnv: Environment): boolean {
  return isScopeHeader(name) && isPlainWords(value) && variablesIn(value, nodeEnv, mayBeSecretVariable).length === 0
}
