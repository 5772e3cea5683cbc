/**
 * Runs each block of docs/reference/security/issuers.md against a stand-in for its provider, and checks which tokens a
 * node accepts.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { describe, expect, it, onTestFinished } from 'vitest'
import { authenticated } from '../../../../src/api/http/authentication.ts'
import { authSection, checkAuth } from '../../../../src/config/sections/auth.ts'
import { Authenticator } from '../../../../src/features/security/access/authenticator.ts'
import { PolicyStore } from '../../../../src/features/security/access/policy-store.ts'
import { accessState } from '../../../../src/features/security/access/state.ts'
import { SignIn } from '../../../../src/features/security/sign-in/sign-in.ts'
import { defaultRedirectUri } from '../../../../src/model/server/oauth-settings.ts'
import { realClock as clock } from '../../../../src/std/clock.ts'
import { silentLog as log } from '../../../../src/std/log/log.ts'
import { memoryState } from '../../../doubles/memory-state.ts'
import { clientSecret, providers, recipeFor, startStandIn } from './stand-ins.ts'

async function setUp(name, edit = () => {}, publicUrl = null) {
  const standIn = await startStandIn(providers[name])
  const written = recipeFor(name, standIn)
  edit(written.auth)
  const auth = authSection.parse(written.auth)
  checkAuth(auth, { reject: (_, problem) => expect.fail(problem), warn: (_, problem) => expect.fail(problem) })
  const { handle: state, sealer, tables } = memoryState(accessState)
  const policies = new PolicyStore({ node: 'n1', auth, hasHook: false, state, sealer, clock })
  const authenticator = new Authenticator({ policies, publicUrl, hook: undefined, clock, log })
  const verify = (token) => authenticator.verifyToken(token)
  const client = new SignIn(policies.loginSettings(), { sealer, clock, verify })
  async function signIn(redirectUri = auth.login.redirectUri ?? defaultRedirectUri) {
    const { authorizationUrl, ticket } = await client.begin(redirectUri)
    return client.finish(ticket, (await fetch(authorizationUrl, { redirect: 'manual' })).headers.get('location'))
  }
  async function serve() {
    const options = {
      access: { policies, grantsOf: () => ({ isEmpty: false }) },
      authenticator,
      publicUrl,
      startGate: { wait: () => null },
      responses: { track() {} },
      gateway: {
        serves: (path) => /^\/(?:mcp|sse|messages)/.test(path),
        refuse: (res, { status, message }) => res.writeHead(status).end(message),
      },
      onAdmitted() {},
      onRefused() {},
      tracer: {},
      log,
    }
    const server = createServer(authenticated((_, res) => res.end('admitted'), options)).listen(0, '127.0.0.1')
    await once(server, 'listening')
    onTestFinished(() => server.close().closeAllConnections())
    return (path, token) =>
      fetch(`http://127.0.0.1:${server.address().port}${path}`, {
        headers: token && { authorization: `Bearer ${token}` },
      })
  }
  return { standIn, auth, state, sealer, tables, policies, client, verify, signIn, serve }
}

it.each(Object.keys(providers))('signs in and refreshes at %s', async (name) => {
  const { client, verify, signIn, policies } = await setUp(name)
  await signIn('https://mcp.example.org/')
  let { token, session } = await signIn()
  for (const _ of [1, 2]) {
    const next = await client.refresh(session)
    expect(next.token).not.toBe(token)
    ;({ token, session } = next)
  }
  const principal = await verify(token)
  expect(principal.id).toBe(`jwt:${providers[name].subject ?? 'user-1'}`)
  expect(policies.current.grantsOf(principal).isEmpty).toBe(false)
})

it.each([
  [
    'Keycloak',
    ({ jwt }) => (jwt.audience = 'other'),
    '"aud" claim ["https://mcp.example.org/mcp","account"] is not accepted',
  ],
  ['Keycloak', ({ login }) => (login.clientSecret = 'wrong'), 'invalid_client; check auth.login.clientId'],
  ['Entra ID', ({ login }) => (login.resource = 'https://mcp.example.org'), 'AADSTS9010010'],
  ['Entra ID', ({ jwt }) => jwt.scopes.pop(), 'no "oid" claim, which auth.jwt.subjectClaim requires'],
  ['Auth0', ({ login }) => delete login.authorizationParameters, 'access_token: it is not a signed JWT'],
  ['Auth0', ({ jwt }) => (jwt.issuer = jwt.issuer.slice(0, -1)), /calls itself "http:.*\/".*set auth.jwt.issuer/],
  ['Cognito', ({ jwt }) => Object.assign(jwt, { audienceClaim: 'aud', audience: 'a' }), 'set auth.jwt.audienceClaim'],
])('explains a mistake at %s (%#)', async (name, edit, message) => {
  await expect((await setUp(name, edit)).signIn()).rejects.toThrow(message)
})

it("refuses Cognito's token for another client, and its ID token", async () => {
  const { standIn, verify } = await setUp('Cognito')
  await expect(verify(await standIn.sign({ client_id: 'other' }))).rejects.toThrow('"client_id" claim "other"')
  await expect(verify(await standIn.sign({ aud: 'CLIENT_ID' }))).rejects.toThrow('"client_id" claim is missing')
})

it('replicates the client sealed', async () => {
  const { auth, state, sealer, tables, policies } = await setUp('Cognito')
  const storeOf = (node, section) => new PolicyStore({ node, auth: section, hasHook: false, state, sealer, clock })
  expect(policies.loginSettings()).toEqual({ jwt: auth.jwt, login: auth.login })
  await policies.publish()
  expect(JSON.stringify(tables.declarations.get('n1'))).not.toContain(clientSecret)
  expect(storeOf('n2', authSection.parse({})).loginSettings()).toEqual(policies.loginSettings())
  const moved = authSection.parse({ jwt: { issuer: 'https://other.example.org', audience: 'a' } })
  expect(storeOf('n3', moved).loginSettings()).toBeNull()
})

describe('as a resource server', () => {
  const wellKnown = '/.well-known/oauth-protected-resource'

  it.each([
    ['a URL in the audience', 'https://mcp.example.org/mcp', null, ''],
    ['a prefixed URL in the audience', ['api', 'https://mcp.example.org/gw/mcp'], null, '/gw'],
    ['http.publicUrl', 'https://mcp.example.org', 'https://mcp.example.org/gw/', '/gw'],
  ])(
    'names %s although Host is rewritten, and accepts a token for each endpoint there alone',
    async (_, audience, publicUrl, prefix) => {
      const { standIn, serve } = await setUp('Keycloak', ({ jwt }) => (jwt.audience = audience), publicUrl)
      const [get, base] = [await serve(), `https://mcp.example.org${prefix}`]
      for (const path of ['/mcp/tracker', '/mcp/group/support', '/sse']) {
        expect((await get(path)).headers.get('www-authenticate')).toContain(`"${base}${wellKnown}${path}"`)
        for (const asked of [path, prefix + path])
          expect((await (await get(wellKnown + asked)).json()).resource).toBe(base + path)
        const token = await standIn.sign({ aud: base + path })
        const targets = [path, '/messages?sessionId=1', '/mcp', '/mcp/other', '/v1/status']
        const statuses = await Promise.all(targets.map(async (target) => (await get(target, token)).status))
        expect(statuses).toEqual([200, path === '/sse' ? 200 : 401, 401, 401, 401])
        expect([(await get(path, token)).status, (await get('/mcp', token)).status]).toEqual([200, 401])
      }
    },
  )

  it('refuses a token for an endpoint that no audience covers', async () => {
    const { standIn, serve } = await setUp('Keycloak', ({ jwt }) => (jwt.audience = 'https://mcp.example.org/mcp/a'))
    const response = await (await serve())('/mcp/ab', await standIn.sign({ aud: 'https://mcp.example.org/mcp/ab' }))
    expect(await response.text()).toContain('"https://mcp.example.org/mcp/ab" is not accepted')
  })

  it('says that an opaque token is not a signed JWT, and quotes a foreign issuer', async () => {
    const { standIn, serve } = await setUp('Keycloak')
    const get = await serve()
    for (const token of ['opaque', 'a.b.c', 'a.b.c.d.e'])
      expect(await (await get('/mcp', token)).text()).toContain('not a signed JWT')
    expect(await (await get('/mcp', await standIn.sign({ iss: 'inner' }))).text()).toContain('"iss" claim "inner"')
  })

  it('answers 503 while the keys cannot be fetched', async () => {
    const { standIn, serve } = await setUp('Keycloak')
    standIn.stop()
    expect((await (await serve())('/v1/status', await standIn.sign({}))).status).toBe(503)
  })
})
