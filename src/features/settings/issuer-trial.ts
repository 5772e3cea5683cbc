/**
 * Checks that a token issuer can be reached before its settings are stored. Checking the section alone is not enough,
 * because the issuer's discovery document names further addresses.
 */
import type { JwtConfig, LoginConfig } from '../../config/sections/auth.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { fetchIssuerMetadata, tryKeysOf } from '../security/access/issuer-metadata.ts'
import { tokenSigner } from '../security/access/signer-keys.ts'
import type { Checked } from './checks.ts'
import type { SettingsPorts } from './ports.ts'

/**
 * Throws if this node's guards refuse one of the issuer's addresses, because the issuer could then never work. Any
 * other failure may pass, and must not keep an admin from changing the roles during an outage, so it is returned as a
 * warning.
 */
export async function tryIssuer(ports: SettingsPorts, changed: Checked['sections']): Promise<string[]> {
  const { stored, fetchJson } = ports
  if (!changed.some(({ section, value }) => /^auth\.(?:jwt|login)$/.test(section) && value !== undefined)) return []
  const { value: next } = changed.find(({ section }) => section === 'auth.jwt') ?? stored.read('auth.jwt')
  // It is tried even while a file wins, because it takes over without a further check when that file changes.
  const jwt = next as JwtConfig | undefined
  if (jwt === undefined) return []

  const failure = await tryKeysOf(tokenSigner(jwt, stored.guard), fetchJson)
  if (failure?.code === 'denied') throw refusal("auth.jwt: the issuer's keys cannot be fetched", failure)
  if (failure !== null)
    return [`auth.jwt: ${ports.node} cannot fetch the issuer's keys, so its tokens get 503: ${failure.message}`]
  const login = changed.find(({ section }) => section === 'auth.login')?.value as LoginConfig | undefined
  return login?.tokenUrl === null ? tryTokenEndpoint(ports, jwt) : []
}

async function tryTokenEndpoint({ stored, fetchJson }: SettingsPorts, { issuer }: JwtConfig): Promise<string[]> {
  const problem = 'auth.login: nobody can sign in'
  if (!URL.canParse(issuer)) return [`${problem}, because auth.jwt.issuer is no URL; set authorizationUrl and tokenUrl`]
  try {
    const metadata = await fetchIssuerMetadata(issuer, 'token_endpoint', stored.guard, { getJson: fetchJson })
    const url = String(metadata['token_endpoint'])
    if (!URL.canParse(url)) return [`${problem}, because the issuer's token endpoint is no URL; set tokenUrl`]
    stored.guard.check(new URL(url).origin)
    return []
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    if (error.code === 'denied') throw refusal(problem, error)
    return [`${problem}: ${error.message}`]
  }
}

function refusal(subject: string, cause: OperatingError): OperatingError {
  const problem = `${subject}: ${cause.message}`
  return new OperatingError('bad-request', `invalid settings: ${problem}`, { details: { problems: [problem] } })
}
