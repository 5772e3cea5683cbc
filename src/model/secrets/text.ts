/** Redacts the secrets that a text gives away by its own syntax. */
import { isSecretName } from './names.ts'

export const redacted = '[redacted]'

/**
 * Redacts credentials in free text: bearer and basic tokens, join tokens, invitations, API keys, the cluster's OAuth
 * tokens, URL user information, the passwords of connection strings, and the values of secret names in JSON or in
 * `name=value` form (parameters, environment, flags).
 */
export function redactText(text: string): string {
  // Logins come last. `tcp:db;Password=P@ssword` has the form of one, which ends in the middle of the password.
  return withoutLogins(withoutLabelledSecrets(text))
}

function withoutLabelledSecrets(text: string): string {
  return text
    .replaceAll(/\b(Bearer|Basic)\s+[\w.~+/=-]+/gi, `$1 ${redacted}`)
    .replaceAll(/q(?:[ijk]|o[acr])\d{1,4}\.[\w-]{8,}(?:\.[\w-]*)*/g, redacted)
    .replaceAll(/:\/\/[^/?#\s"':]*(?::[^/?#\s"]*)?@/g, `://${redacted}@`)
    .replaceAll(/"([\w.-]{1,64})"\s*:\s*"(?:[^"\\]|\\.)*"/g, (whole, name: string) =>
      isSecretName(name) ? `"${name}":"${redacted}"` : whole,
    )
    .replaceAll(/(?<![\w.-])([\w.-]{1,64})=("[^"]*"|'[^']*'|["']?[^&#;\s"',)]+)/g, (whole, name: string) =>
      isSecretName(name) ? `${name}=${redacted}` : whole,
    )
}

/** `user:PASSWORD@host`, as Go's database drivers write it, and Oracle's `user/PASSWORD@host:port`. */
const loginForms = [
  /(?<=^|[\s="'])(?!(?:npm|jsr|pypi|github|gitlab|file|mailto|sip):)[\w.@-]{1,128}:(?!\/\/|\\)(\S{1,256})@(?!sha\d+:|latest\b)(?=[a-z/([]|\d+(?:\.\d+){3})/gi,
  /(?<=^|[\s="']|thin:)\w{1,128}\/([^\s/]{1,256})@(?!sha\d+:)(?=\/\/|\(|[\w.-]{1,253}:\d)/g,
]

/** The passwords in connection strings that are no URLs. A package's version and an image's digest are none. */
export function connectionPasswords(text: string): string[] {
  if (!text.includes('@')) return []
  return loginForms.flatMap((form) => Array.from(text.matchAll(form), ([, password = '']) => password))
}

/** Hides every value of a query, because a name such as `code` or `sig` does not show that it is a secret. */
export function withoutQueryValues(text: string): string {
  return text.replaceAll(/([?&][\w.-]+=)[^&#\s]+/g, `$1${redacted}`)
}

/** `from:ada@example.org`, a principal's id and a time of day have the form of a login. */
const loginLookalike =
  /^(?:(?:jwt|key|custom|\d+):|[\w.-]+:[a-z._+-]+\d{0,4}@[\w-]+(?:\.[\w-]+)*\.[a-z]{2,}(?![\w/(-]|:\d|\.\w))/i

/** In free text, a double quote ends a password, and a bracket or a comma may precede the user. */
function withoutLogins(text: string): string {
  if (!text.includes('@')) return text
  return text.replaceAll(/[^\s"]+/g, (word) => {
    if (!word.includes('@')) return word
    const start = /^[^:/]*[([{<,`]/.exec(word)?.[0].length ?? 0
    return word.slice(0, start) + withoutPasswords(word.slice(start))
  })
}

function withoutPasswords(text: string): string {
  const hide = (login: string, password: string, at: number, whole: string): string => {
    const isRedactedUrl = password.replace(/^[\w+:-]+:\/\//, '') === redacted
    if (isRedactedUrl || loginLookalike.test(whole.slice(at, at + 1024))) return login
    return `${login.slice(0, -password.length - 1)}${redacted}@`
  }
  return loginForms.reduce((rest, form) => rest.replaceAll(form, hide), text)
}

/** For a configured value, where whatever has the form of a login counts as one. */
export function redactSetting(text: string): string {
  const hidden = (rest: string, password: string): string => rest.replaceAll(`${password}@`, `${redacted}@`)
  const shown = withoutLabelledSecrets(text)
  return withoutLogins(connectionPasswords(shown).reduce(hidden, shown))
}

/** Hides query values, and every long word that mixes letters and digits. */
export function withoutTokens(text: string): string {
  return withoutQueryValues(text).replaceAll(/[\w+-]{20,}/g, (word) =>
    /\d/.test(word) && /[a-z]/i.test(word) ? redacted : word,
  )
}

/** Arguments with the values of `--api-key X`, `--api-key=X`, `TOKEN=X`, `X-Api-Key: X` and `--user NAME:X` hidden. */
export function redactArguments(args: readonly unknown[]): unknown[] {
  return args.map((arg, index) => {
    if (typeof arg !== 'string') return arg
    const before = args[index - 1]
    if (typeof before === 'string' && /^--?[^=]+$/.test(before) && isSecretName(before.replace(/^-+/, '')))
      return redacted
    if (/^(?:-u|--user|--login)$/.test(String(before)) && !/^\d+:\d+$/.test(arg))
      return arg.replace(/^([\w.@-]+:)(?!\/\/).+/, `$1${redacted}`)
    const match = /^(-{0,2}([\w.-]+)(?:=|:\s*))/.exec(arg)
    if (match !== null && isSecretName(match[2] ?? '')) return `${match[1]}${redacted}`
    return arg
  })
}
