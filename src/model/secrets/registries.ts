/** Tells secrets from settings in what npm and uv read. A setting that nothing here recognizes is passed on. */
import { isSecretName } from './names.ts'
import { looksRandom, secretLengthMin } from './shapes.ts'
import type { Environment } from './settings.ts'

/** `git@` in an SSH URL is no secret, and has to stay. */
export const withoutUrlCredentials = (text: string): string => text.replaceAll(/(https?:\/\/)[^/\s"]+@/g, '$1')

export const hasUrlCredentials = (text: string): boolean => withoutUrlCredentials(text) !== text

const guessLengthMin = 16

/** Whether a setting holds or names a secret, apart from a password in a URL, which can be left out. */
export function holdsSecret(name: string, value: string, env: Environment): boolean {
  // The name of a mirror starts with that of a package, such as tiktoken.
  const isHarmless = /^(?:true|false|\d)$/.test(value) || /[-_](?:mirror|host|site)$/i.test(name)
  return (!isHarmless && isSecretName(name.replace(/[-_]?(?:file|path)$/i, ''))) || quotesSecret(value, env)
}

/** Whether a value has a signed URL, or the value of one of the node's secret variables. */
export function quotesSecret(value: string, env: Environment): boolean {
  const plain = withoutUrlCredentials(value)
  return secretParametersIn(plain).length > 0 || secretVariablesIn(plain, env).length > 0
}

/** Each as `name=value`. */
function secretParametersIn(text: string): string[] {
  return Array.from(text.matchAll(/(?<=[?&])([\w.-]+)=[^&#\s]*/g))
    .filter(([, name = '']) => isSecretName(name) || /(?:^key|sig(?:nature)?)$/i.test(name))
    .map(([parameter]) => parameter)
}

function secretVariablesIn(text: string, env: Environment): string[] {
  return Object.entries(env)
    .flatMap(([name, secret = '']) => (isSecretName(name) && !secret.startsWith('/') ? [secret] : []))
    .filter((secret) => secret.length >= secretLengthMin)
    .flatMap((secret) => [secret, encodeURIComponent(secret)])
    .filter((secret) => text.includes(secret))
}

/** The tokens in the paths and queries of a text's URLs. Some registries take them there instead of in a header. */
export function urlTokensIn(text: string, env: Environment): string[] {
  // A variable's name need not show that it is secret, as with GEMFURY.
  const isVariable = (word: string): boolean => /\d/.test(word) && Object.values(env).includes(word)
  const isGuessed = (word: string): boolean => word.length >= guessLengthMin && (looksRandom(word) || isVariable(word))
  return Array.from(withoutUrlCredentials(text).matchAll(/(https?:\/\/[^/?\s]+\/?)(\S*)/g)).flatMap(
    ([url, origin = '', rest = '']) => {
      const words = rest.split(/[/?&=]/)
      // A variable may hold the whole URL, whose host is needed and is no secret.
      const variables = secretVariablesIn(url, env)
        .filter((secret) => !origin.includes(secret))
        .map((secret) => secret.replace(origin, ''))
      return [...variables, ...secretParametersIn(rest), ...words.filter(isGuessed)]
    },
  )
}

/** A URL keeps its host, so that a launcher fails there instead of asking a public registry. */
export function withoutUrlSecrets(text: string, tokens: readonly string[]): string {
  const longestFirst = tokens.toSorted((a, b) => b.length - a.length)
  return longestFirst.reduce((rest, token) => rest.replaceAll(token, 'withheld'), withoutUrlCredentials(text))
}

export function hasUrlToken(text: string, tokens: readonly string[]): boolean {
  return withoutUrlSecrets(text, tokens) !== withoutUrlCredentials(text)
}
