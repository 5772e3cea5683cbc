/**
 * Secret detection and redaction, shared by the log, `config show` and error messages. It errs on the side of
 * redacting: `progressToken` is hidden too.
 */

export const redacted = '[redacted]'

/** The prefix of variables that supply `${input:ID}`. Their values count as secrets. */
export const inputPrefix = 'QUORATE_INPUT_'

const secretParts =
  /secret|token|passw|passphrase|authorization|cookie|apikey|credential|privatekey|accesskey|signingkey|bearer|jwt/
const secretEnds = /(?:^|[_.-])(?:pass|pwd|pw|auth)$|[_.-]key$/i
const camelKey = /[a-z]Key$/
/** The path of a secret is not itself secret: `secretFile`, `TOKEN_FILE`. */
const fileEnds = /[a-z]File$|[_.-](?:file|FILE)$/

/** Whether a field, header, variable or flag with this name is treated as a secret. */
export function isSecretName(name: string): boolean {
  if (fileEnds.test(name)) return false
  return secretEnds.test(name) || camelKey.test(name) || secretParts.test(name.toLowerCase().replaceAll(/[^a-z]/g, ''))
}

/**
 * Redacts credentials in free text: bearer and basic tokens, join tokens, invitations, API keys, the cluster's OAuth
 * tokens, URL user information, and the values of secret names in JSON or in `name=value` form (parameters,
 * environment, flags).
 */
export function redactText(text: string): string {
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

/** Stricter than `isSecretName`, for a refusal: `JWT_ISSUER`, `MAX_TOKENS` and `PROJECT_KEY` hold no secret. */
export function isSecretVariable(name: string): boolean {
  const secretEnd =
    /(?:secret|token|password|passwd|passphrase|(?:api|access|private|secret|signing)_?key|(?:^|_)(?:pin|pass))_?\d*$/i
  return secretEnd.test(name) || /^secret_/i.test(name) || name.startsWith(inputPrefix)
}
