/** Recognises a secret by the name that it stands under. */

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

/** Stricter than `isSecretName`, for a refusal: `JWT_ISSUER`, `MAX_TOKENS` and `PROJECT_KEY` hold no secret. */
export function isSecretVariable(name: string): boolean {
  const secretEnd =
    /(?:secret|token|password|passwd|passphrase|(?:api|access|private|secret|signing)_?key|(?:^|_)(?:pin|pass))_?\d*$/i
  return secretEnd.test(name) || /^secret_/i.test(name) || name.startsWith(inputPrefix)
}

/** Whether a value that comes from this variable is hidden. */
export function mayBeSecretVariable(name: string): boolean {
  return isSecretName(name) || name.startsWith(inputPrefix)
}

/** The variables of an entry that hold a registry's credentials. Only the download gets them. */
export function isRegistryToken(name: string): boolean {
  return /^(?:NPM_TOKEN|npm_config_(?:\/\/.+:)?(?:_auth|_authToken|_password|username)|UV_INDEX_\w+_(?:USERNAME|PASSWORD))$/i.test(
    name,
  )
}

/** For a received request, in lower case. It also covers what a proxy in front of the node adds. */
export function isCredentialHeader(name: string): boolean {
  return /authorization|cookie|signature|token|secret|password|credential|api-?key|jwt|assertion|oidc/.test(name)
}

/** A header that only describes a request. Masking a media type or a date would damage data. */
export function isDescriptiveHeader(name: string): boolean {
  return /^(?:accept(?:-.*)?|content-type|user-agent|host|prefer|cache-control|.*-version)$/i.test(name)
}

/** A header that names a tenant, an organisation, a region or an environment, such as `X-Scope-OrgID`. */
export function isScopeHeader(name: string): boolean {
  const scope = /(?:^|[-_])(?:tenant|org|organi[sz]ation|region|env|environment)(?:[-_]?(?:id|name|slug))?$/i
  return scope.test(name) && !isSecretName(name)
}
