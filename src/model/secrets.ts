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
 * Redacts credentials in free text: bearer and basic tokens, join tokens, invitations, API keys, the cluster's OAuth tokens, URL user information, and the
 * values of secret names in JSON or in `name=value` form (parameters, environment, flags).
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
