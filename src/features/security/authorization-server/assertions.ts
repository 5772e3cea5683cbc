/**
 * Trades an identity assertion (ID-JAG) for an access token, as MCP's enterprise-managed authorization describes.
 *
 * The issuer of `auth.jwt` has signed that one client may act for one user at this cluster. That takes the place of the consent page.
 * The result is an ordinary grant, so it is listed, revoked and ended with its user like any other. It has one access token and no
 * refresh token: the client goes back to the issuer, which so decides anew. One log entry spends the assertion and creates the grant.
 */
import {
  InvalidClientError,
  InvalidGrantError,
  InvalidTargetError,
} from '@modelcontextprotocol/sdk/server/auth/errors.js'
import type { OAuthTokens } from '@modelcontextprotocol/sdk/shared/auth.js'
import type { AssertionSettings } from '../../../config/sections/authorization-server.ts'
import { credentialKey } from '../../../model/caller.ts'
import { endpointsInstead } from '../../../model/group.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Principal } from '../../../model/principal.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { clientProof, clientProofsContext } from '../access/policy-store.ts'
import type { AuditRecorder } from '../audit/recorder.ts'
import { required } from './authorization-request.ts'
import { scopes, type ClientCredentials } from './clients.ts'
import { endpointOfResource } from './core/endpoints.ts'
import type { GrantHolders, GrantPorts } from './grant-holders.ts'
import type { GrantLog } from './grant-log.ts'
import { assertionsMax, grantsMax, type NewGrant } from './state.ts'
import type { TokenRequest } from './token-requests.ts'
import { grantIdOf, newHandle, signerOf, signToken } from './tokens.ts'

export const assertionGrantType = 'urn:ietf:params:oauth:grant-type:jwt-bearer'
export const assertionProfile = 'urn:ietf:params:oauth:grant-profile:id-jag'

type Claims = Readonly<Record<string, unknown>>

export type AssertionPorts = GrantPorts & {
  readonly holders: GrantHolders
  readonly log: GrantLog
  readonly audit: Pick<AuditRecorder, 'blockage'>
  /** Checks the type, the issuer, the signature, the expiry and the user. Throws `unauthenticated`. */
  readonly verifyAssertion: (text: string) => Promise<{ claims: Claims; principal: Principal }>
}

/** A spent assertion is remembered until it expires. */
const lifeMaxMs = 86_400_000

/** The key of a grant's client. It cannot be that of a registered one. */
export const assertionClientKey = (id: string): string => sha256Hex(`assertions ${id}`)

export class Assertions {
  readonly #ports: AssertionPorts

  constructor(ports: AssertionPorts) {
    this.#ports = ports
  }

  async exchange(request: TokenRequest, settings: AssertionSettings): Promise<OAuthTokens> {
    const { holders, log, sealer, state, audit, clock, random } = this.#ports
    const text = required(request.form, 'assertion')
    const client = this.clientOf(request.credentials, settings)
    if (client === undefined)
      throw new InvalidClientError('the client is not in auth.authorizationServer.assertions, or its secret is wrong')
    // Another node may have removed or readmitted the user a moment ago.
    await log.catchUp()
    const { claims, principal } = await this.#verify(text)
    const now = clock.now()
    checkClaims(claims, { client, audience: request.issuer, now })
    const endpoint = endpointOf(claims, request)
    this.#checkRights({ ...principal, roles: [...principal.roles, ...settings.roles] }, endpoint, request.issuer)
    const blockage = await audit.blockage()
    if (blockage !== null) throw blockage

    const handle = newHandle(random)
    const id = grantIdOf(handle)
    const resource = request.issuer + endpoint.path
    const expiresAt = Math.floor(now + request.settings.accessTokenMs)
    const grant: NewGrant = {
      owner: credentialKey(principal),
      principal: principal.id,
      signer: signerOf(sealer),
      client: { key: assertionClientKey(client), name: client, documentUrl: null },
      resource,
      endpoint: endpoint.path,
      redirectUri: '',
      challenge: '',
    }
    const issuer = String(claims['iss'])
    const login = holders.sealLogin(id, { issuer, token: text, session: null, assertion: { client, expiresAt } })
    const assertion = {
      key: sha256Hex(JSON.stringify([issuer, claims['jti']])),
      expiresAt: Number(claims['exp']) * 1000,
    }
    const owned = new Map(state.tables.grants.entries().filter(([, { owner }]) => owner === grant.owner))
    const result = await log.propose('createAsserted', { id, grant, login, expiresAt, assertion })
    if (result === 'spent')
      throw new InvalidGrantError('the assertion was used before, or has expired; get a new one from the issuer')
    if (result === 'full')
      throw new OperatingError(
        'overloaded',
        `the cluster has ${grantsMax} grants, or ${assertionsMax} assertions that have not expired`,
      )
    const evicted = owned.get(result.evicted ?? '') ?? grant
    if (result.evicted !== null)
      log.record('grant.end', result.evicted, evicted, { code: 'replaced', address: request.address })
    log.record('grant.create', id, grant, { code: 'assertion', address: request.address })
    const stored = state.tables.grants.get(id)
    if (stored === undefined || holders.holderOf(id, stored) === null)
      throw new InvalidGrantError(`${principal.id} has just lost access to this cluster`)
    const tokens = {
      access_token: signToken(sealer, { kind: 'access', handle, serial: 1, index: state.appliedIndex, expiresAt }),
      token_type: 'Bearer',
      expires_in: Math.max(1, Math.floor((expiresAt - clock.now()) / 1000)),
      scope: scopes[0],
      resource,
    }
    return tokens
  }

  /** Only hashes are compared, so the time of a lookup says nothing about a secret. */
  clientOf({ id, secret, basic }: ClientCredentials, { clients, sealed }: AssertionSettings): string | undefined {
    if (sealed === undefined)
      throw new OperatingError('overloaded', "the clients' secrets have not been replicated yet; try again shortly")
    const proofs = JSON.parse(this.#ports.sealer.open(sealed, clientProofsContext)) as string[]
    // The official SDK does not URL-encode the two parts of a Basic header.
    const shown = [...(id && secret ? [clientProof(id, secret)] : []), ...(basic ? [sha256Hex(basic)] : [])]
    return clients[proofs.findIndex((proof) => shown.includes(proof))]
  }

  #verify(text: string): ReturnType<AssertionPorts['verifyAssertion']> {
    return this.#ports.verifyAssertion(text).catch((error: unknown) => {
      const isRefusal = error instanceof OperatingError && ['unauthenticated', 'not-configured'].includes(error.code)
      throw isRefusal ? new InvalidGrantError(error.message) : error
    })
  }

  #checkRights(principal: Principal, { group }: Endpoint, base: string): void {
    const rights = this.#ports.policies.current.grantsOf(principal)
    const cause =
      principal.omittedClaim === undefined
        ? ''
        : `, because the issuer has left out the ${principal.omittedClaim} claim`
    if (rights.isEmpty)
      throw new InvalidGrantError(
        `${principal.id} has no role in this cluster${cause}; see auth.authorizationServer.assertions.roles`,
      )
    const elsewhere = endpointsInstead({ ...rights.role, groups: rights.groups }, group).map((path) => base + path)
    if (elsewhere.length > 0)
      throw new InvalidTargetError(`${principal.id} reaches no server at this address; use ${elsewhere.join(' or ')}`)
  }
}

type Endpoint = NonNullable<ReturnType<typeof endpointOfResource>>

function checkClaims(
  claims: Claims,
  { client, audience, now }: { client: string; audience: string; now: number },
): void {
  const invalid = (reason: string): InvalidGrantError => new InvalidGrantError(`invalid assertion: ${reason}`)
  for (const name of ['sub', 'jti'])
    if (typeof claims[name] !== 'string' || claims[name] === '') throw invalid(`its ${name} claim must be text`)
  const [only, ...more] = [claims['aud']].flat()
  if (more.length > 0 || (only !== audience && only !== `${audience}/`))
    throw invalid(`its aud claim must be ${audience} alone; if clients use another address, set http.publicUrl`)
  if (claims['client_id'] !== client) throw invalid('its client_id claim names another client')
  if (Number(claims['exp']) * 1000 > now + lifeMaxMs) throw invalid('it is valid for more than 24 hours')
  // To ignore either would grant more than the issuer has allowed.
  if (claims['cnf'] !== undefined) throw invalid('sender-constrained assertions are not supported')
  if ([claims['authorization_details'] ?? []].flat().length > 0) throw invalid('authorization_details is not supported')
}

/** The request chooses among the resources that the assertion names. Without any, the endpoint is `/mcp`. */
function endpointOf(claims: Claims, { form, issuer }: TokenRequest): Endpoint {
  const endpoints = (resources: readonly unknown[]): (Endpoint | undefined)[] =>
    resources.map((each) => (typeof each === 'string' ? endpointOfResource(each, issuer) : undefined))
  const allowed = claims['resource'] === undefined ? null : endpoints([claims['resource']].flat())
  const asked = endpoints(form.getAll('resource').filter(Boolean))
  const [chosen] = asked.length > 0 ? asked : (allowed?.filter(Boolean) ?? endpoints([issuer]))
  if (chosen === undefined || asked.some((each) => each?.path !== chosen.path))
    throw new InvalidTargetError(`resource must be one MCP endpoint, such as ${issuer}/mcp`)
  if (allowed?.some((each) => each?.path === chosen.path) === false)
    throw new InvalidTargetError(`the assertion is not for ${issuer}${chosen.path}`)
  return chosen
}
