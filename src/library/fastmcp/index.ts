/**
 * `quorate/fastmcp`: the exports of the npm package fastmcp. `quorate` exports them too, except where it has its own
 * type of the same name.
 */
import '../check-node-version.ts'

export { FastMCPError, SessionError, UnexpectedStateError, UserError } from '../errors.ts'
export type {
  CorsOptions,
  FastMCPRequest,
  FastMCPResponse,
  HTTPMethod,
  RouteHandler,
  RouteOptions,
} from '../server/http/types.ts'
export * from './access.ts'
export { FastMCP, ServerState, type FastMCPEvents } from './fastmcp.ts'
export * from './json-schema-adapter.ts'
export * from './media.ts'
export {
  AuthProvider,
  AuthProvider as AzureProvider,
  AuthProvider as GitHubProvider,
  AuthProvider as GoogleProvider,
  AuthProvider as OAuthProvider,
  DiscoveryDocumentCache,
  type AuthProviderConfig,
  type AuthProviderConfig as AzureProviderConfig,
  type AuthProviderConfig as GenericOAuthProviderConfig,
} from './oauth.ts'
export { FastMCPSession, type FastMCPSessionEvents } from './session.ts'
export type * from './types.ts'
export type { Prompt as InputPrompt, PromptArgument as InputPromptArgument } from './types.ts'
