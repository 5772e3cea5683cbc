/**
 * `fastmcp/auth`, `fastmcp/edge` and `fastmcp/openapi`. Many programs import them at the top and use them only in some
 * configurations, so the import succeeds. Using a part that Quorate lacks throws, and names what to use instead.
 */
import '../check-node-version.ts'
import { oauthProxyAdvice } from '../server/options.ts'

export * from './access.ts'
export {
  AuthProvider,
  AuthProvider as AzureProvider,
  AuthProvider as GitHubProvider,
  AuthProvider as GoogleProvider,
  AuthProvider as OAuthProvider,
} from './oauth.ts'

/** In seconds. */
export const DEFAULT_ACCESS_TOKEN_TTL = 3600
export const DEFAULT_ACCESS_TOKEN_TTL_NO_REFRESH = 365 * 86_400
export const DEFAULT_AUTHORIZATION_CODE_TTL = 300
export const DEFAULT_REFRESH_TOKEN_TTL = 30 * 86_400
export const DEFAULT_TRANSACTION_TTL = 600

/** Nothing throws it, but programs test for it. */
export class OAuthProxyError extends Error {}

const tokenAdvice =
  'verify tokens with the package jose in "authenticate", or mount the server on a node with "auth.jwt"'
const edgeAdvice = 'use FastMCP, whose "fetch" method answers a web Request'

export const ConsentManager = unsupported('ConsentManager', oauthProxyAdvice)
export const DiskStore = unsupported('DiskStore', oauthProxyAdvice)
export const EncryptedTokenStorage = unsupported('EncryptedTokenStorage', oauthProxyAdvice)
export const MemoryTokenStorage = unsupported('MemoryTokenStorage', oauthProxyAdvice)
export const OAuthProxy = unsupported('OAuthProxy', oauthProxyAdvice)
export const PKCEUtils = unsupported('PKCEUtils', oauthProxyAdvice)
export const JWKSVerifier = unsupported('JWKSVerifier', tokenAdvice)
export const JWTIssuer = unsupported('JWTIssuer', tokenAdvice)
export const EdgeFastMCP = unsupported('EdgeFastMCP', edgeAdvice)
export const WebStreamableHTTPServerTransport = unsupported('WebStreamableHTTPServerTransport', edgeAdvice)
export const fromOpenAPI = unsupported('fromOpenAPI', 'add the API to a node as { url, api: { openapi } }')

type Unsupported = { new (...args: unknown[]): never; (...args: unknown[]): never }

/** It can be extended and used with `instanceof`. Calling it, or one of fastmcp's static methods, throws. */
function unsupported(name: string, advice: string): Unsupported {
  function refuse(): never {
    throw new TypeError(`${name} is not available in Quorate: ${advice}`)
  }
  const statics = ['deriveKey', 'generate', 'generateChallenge', 'generateVerifier', 'validateChallenge']
  return Object.assign(refuse, Object.fromEntries(statics.map((method) => [method, refuse]))) as unknown as Unsupported
}
