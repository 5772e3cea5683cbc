/** Says which settings of an HTTP API have values that are masked in its results, without showing a value. */
import { OperatingError } from '../operating-error.ts'
import type { ConfiguredServer } from '../server/configured-server.ts'
import { referencesIn } from '../server/credential-references.ts'
import { guessedSecrets, secretsIn, type ServerSettings } from './server.ts'
import type { Environment } from './settings.ts'
import { secretLengthMin } from './shapes.ts'

/** `key` is as in the server's entry: `url`, `endpoints`, `headers.NAME` or `oauth`. */
export type MaskedSetting = { readonly key: string; readonly values: readonly string[] }

/** One setting, with a copy of the server that has no other. */
type Part = { readonly key: string; readonly texts: readonly string[]; readonly settings: ServerSettings }

export function maskedSettings(settings: ServerSettings): MaskedSetting[] {
  const all = new Set(secretsIn('inResults', settings).filter(isSearched))
  const found = partsOf(settings).map((part) => ({
    key: part.key,
    values: secretsIn('inResults', part.settings).filter((value) => all.has(value)),
  }))
  // OAuth access tokens are masked too, but appear in no setting's text.
  const rest = [...all].filter((value) => !found.some(({ values }) => values.includes(value)))
  return [...found, { key: 'oauth', values: rest }].filter(({ values }) => values.length > 0)
}

/** Whether the results of the server mask a value of this setting, or of one below it. Credentials may be unfilled. */
export function masksSetting(server: ConfiguredServer, nodeEnv: Environment, key: string): boolean {
  const settings = settingsOf(server, nodeEnv)
  if (settings === null) return false
  if (key === 'oauth' || key === 'forwardHeaders') return true
  const isMeant = (part: { key: string }): boolean => part.key === key || part.key.startsWith(`${key}.`)
  const hasReference = partsOf(settings).some((part) => isMeant(part) && part.texts.some(hasCredential))
  return hasReference || maskedSettings(settings).some(isMeant)
}

const guessPhrase = 'may be a secret, so results show [redacted] in its place'

export const isGuessWarning = (warning: string): boolean => warning.includes(guessPhrase)

/** One warning for each value that is masked although nothing declares it as a secret. */
export function guessWarnings(server: ConfiguredServer, nodeEnv: Environment): string[] {
  return guessedPlaces(server, nodeEnv, () => true).map((place) => `${place} ${guessPhrase}; ${guessAdvice}`)
}

/**
 * An id in an API's URL is usually in its records too, where a client would read the placeholder and write it back.
 * So a new value there must be declared. `isKnown` says that the stored entry has it already.
 */
export function refuseGuessesInUrl(
  server: ConfiguredServer,
  nodeEnv: Environment,
  isKnown: (value: string) => boolean,
): void {
  const [place] = guessedPlaces(
    server,
    nodeEnv,
    (key, value) => !key.startsWith('headers.') && isId(value) && !isKnown(value),
  )
  if (place !== undefined)
    throw new OperatingError(
      'bad-request',
      `${place} may be a secret, and hiding it could damage the API's records; ${guessAdvice}`,
    )
}

/** Unlike a long name, such as `Kubernetes-Samples-2024`, it has a UUID, or 16 letters and digits in a row. */
function isId(value: string): boolean {
  return (
    /[\da-f]{8}(?:-[\da-f]{4}){3}-/i.test(value) || (value.match(/[a-z\d]{16,}/gi) ?? []).some((run) => /\d/.test(run))
  )
}

const guessAdvice = 'if it is no secret, list it in api.public; if it is one, move it into a credential'

function guessedPlaces(
  server: ConfiguredServer,
  nodeEnv: Environment,
  isWanted: (key: string, value: string) => boolean,
): string[] {
  const settings = settingsOf(server, nodeEnv)
  if (settings === null) return []
  const guesses = new Set(guessedSecrets('inResults', settings).filter(isSearched))
  const places = partsOf(settings).flatMap(({ key, texts, settings: own }) => {
    const values = guessedSecrets('inResults', own).filter((value) => guesses.has(value) && isWanted(key, value))
    if (key.startsWith('headers.'))
      return values.length === 0 || texts.some(hasCredential) ? [] : [`the value of ${key}`]
    return texts.flatMap((url, index) =>
      placesInUrl(url, values).map((place) => `${place} of ${key === 'url' ? key : `endpoints[${index}].url`}`),
    )
  })
  return [...new Set(places)]
}

function placesInUrl(url: string, values: readonly string[]): string[] {
  // The name of a credential may look generated too.
  const target = url.replaceAll(/\$\{(?:credential|personal):[\w.-]+\}/g, '').replace(/^.*?:\/\/[^/?]*/, '')
  const [path = '', ...query] = target.split(/[?&]/)
  const numbered = (parts: readonly string[], name: (number: number) => string): string[] =>
    parts.flatMap((part, index) => (values.some((value) => part.includes(value)) ? name(index + 1) : []))
  return [
    ...numbered(path.split('/').slice(1), (number) => `segment ${number} in the path`),
    ...numbered(query, (number) => `parameter ${number} in the query`),
  ]
}

function settingsOf({ link, endpoints, api }: ConfiguredServer, nodeEnv: Environment): ServerSettings | null {
  return api && link.kind === 'http' ? { link, endpoints, api, nodeEnv, credentials: [] } : null
}

function partsOf(settings: ServerSettings): Part[] {
  const { link, endpoints, credentials } = settings
  if (link.kind !== 'http') return []
  const part = (key: string, urls: readonly string[], headers: Readonly<Record<string, string>>): Part => {
    const texts = [...urls, ...Object.values(headers)]
    const isUsed = (value: string): boolean =>
      texts.some((text) => text.includes(value) || text.includes(encodeURIComponent(value)))
    const own = {
      link: { kind: 'http', transport: link.transport, url: '', headers },
      endpoints: urls.map((url) => ({ url })),
    } as const
    return { key, texts, settings: { ...settings, ...own, credentials: credentials.filter(isUsed) } }
  }
  const urls = endpoints.map(({ url }) => url)
  return [
    urls.length === 0 ? part('url', [link.url], {}) : part('endpoints', urls, {}),
    ...Object.entries(link.headers).map(([name, value]) => part(`headers.${name}`, [], { [name]: value })),
  ]
}

const isSearched = ({ length }: string): boolean => length >= secretLengthMin
const hasCredential = (text: string): boolean => referencesIn(text).length > 0
