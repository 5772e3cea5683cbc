/** Tells secrets from settings. A setting that nothing here recognizes is passed on. */
import { isSecretName } from '../../model/secrets.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'

/** `git@` in an SSH URL is no secret, and has to stay. */
export const withoutUrlCredentials = (text: string): string => text.replaceAll(/(https?:\/\/)[^/\s"]+@/g, '$1')

export const hasUrlCredentials = (text: string): boolean => withoutUrlCredentials(text) !== text

/** Shorter values occur in any setting by chance. */
const secretLengthMin = 8

/** Whether a setting holds or names a secret, apart from a password in a URL, which can be left out. */
export function holdsSecret(name: string, value: string, env: Environment): boolean {
  // The name of a mirror starts with that of a package, such as tiktoken.
  const isHarmless = /^(?:true|false|\d)$/.test(value) || /[-_](?:mirror|host|site)$/i.test(name)
  return (!isHarmless && isSecretName(name.replace(/[-_]?(?:file|path)$/i, ''))) || quotesSecret(value, env)
}

/** Whether a value has a signed URL, or the value of one of the node's secret variables. */
export function quotesSecret(value: string, env: Environment): boolean {
  const plain = withoutUrlCredentials(value)
  const parameters = Array.from(plain.matchAll(/[?&]([\w.-]+)=/g), ([, name = '']) => name)
  const isQuoted = ([name, secret = '']: [string, string | undefined]): boolean =>
    isSecretName(name) && secret.length >= secretLengthMin && !secret.startsWith('/') && plain.includes(secret)
  return (
    parameters.some((name) => isSecretName(name) || /(?:^key|sig(?:nature)?)$/i.test(name)) ||
    Object.entries(env).some(isQuoted)
  )
}
