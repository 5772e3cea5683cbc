/** The clients of the official SDKs and of the conformance suite sign in through the browser. */
import * as modern from '@modelcontextprotocol/client'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { expect, it, onTestFinished } from 'vitest'
import { keyOf } from '../e2e/security/principals.ts'
import { runAuthorizationSuite } from '../mcp-conformance/official-suite.ts'
import { waitFor } from '../wait.ts'
import { act, card, expectAccessible, expectText, open, row } from './browser.ts'
import { allow, expectSignInAndRefresh, listen, url } from './signing-clients-in.ts'

/** Returns a function that asks the server whose account the client uses. */
async function connectSdk(makeClient, Transport, user) {
  const callback = await listen((_, response) => response.end('done'))
  onTestFinished(callback.close)
  const redirectUrl = `${callback.url}/callback`
  const saved = { client: undefined, tokens: undefined, verifier: '', discovery: undefined, address: '' }
  const authProvider = {
    redirectUrl,
    clientMetadata: {
      client_name: 'SDK',
      redirect_uris: [redirectUrl],
      grant_types: ['authorization_code', 'refresh_token'],
    },
    clientInformation: () => saved.client,
    saveClientInformation: (client) => void (saved.client = client),
    tokens: () => saved.tokens,
    saveTokens: (tokens) => void (saved.tokens = tokens),
    codeVerifier: () => saved.verifier,
    saveCodeVerifier: (verifier) => void (saved.verifier = verifier),
    discoveryState: () => saved.discovery,
    saveDiscoveryState: (discovery) => void (saved.discovery = discovery),
    redirectToAuthorization: (address) => void (saved.address = address.href),
  }
  const transport = () => new Transport(new URL(`${url}/mcp`), { authProvider })
  const first = transport()
  await expect(makeClient().connect(first)).rejects.toThrow(/unauthorized/i)
  const query = await allow(saved.address, user)
  await first.finishAuth(Transport === StreamableHTTPClientTransport ? query.get('code') : query)
  const client = makeClient()
  await client.connect(transport())
  onTestFinished(() => client.close())
  return async () => (await client.callTool({ name: 'search__whoami', arguments: {} })).content[0].text
}

const info = { name: 'test', version: '1' }
const modernClient = () => new modern.Client(info, { versionNegotiation: { mode: { pin: '2026-07-28' } } })
const clients = {
  'the SDK of 2025-11-25': (user) => connectSdk(() => new Client(info), StreamableHTTPClientTransport, user),
  'the SDK of 2026-07-28': (user) => connectSdk(modernClient, modern.StreamableHTTPClientTransport, user),
}

it.each(Object.entries(clients))('signs %s in both ways, and refreshes while the leader is killed', (_name, connect) =>
  expectSignInAndRefresh(connect),
)

async function register(client_name: string, redirect: string) {
  const body = JSON.stringify({ client_name, redirect_uris: [redirect], token_endpoint_auth_method: 'none' })
  return (await (await fetch(`${url}/oauth/register`, { method: 'POST', body })).json()).client_id
}

it('passes the authorization-server scenarios of the conformance suite, and revokes that grant on the dashboard', async () => {
  const clientId = await register('<b>Conformance</b>', 'http://127.0.0.1/callback')
  const findings = await runAuthorizationSuite({ issuer: url, clientId, visit: (address) => allow(address, 'ada') })
  expect(findings).toEqual({ scenarios: expect.objectContaining({ length: 2 }), wrong: [], passed: 3 })

  const page = await open(`${url}/#/connections`, keyOf('ada'))
  await expectText(row(page, '<b>Conformance</b>'), /key:ada 127\.0\.0\.1:\d+ \/mcp/)
  await expectAccessible(page, 'grants')
  expect(await card(page, 'Authorized clients').innerText()).not.toContain('jwt:bob')
  await act(row(page, 'Conformance'), 'Revoke')
  await waitFor('the row to go', async () => (await row(page, 'Conformance').count()) === 0, 30_000, 200)
})

it('names the client as text, with its host and its reach, on a page that cannot be framed', async () => {
  const client_id = await register('<img src=x>\u202e Helper', 'https://app.example.org/callback')
  const fields = {
    response_type: 'code',
    code_challenge: 'c'.repeat(43),
    code_challenge_method: 'S256',
    prompt: 'none',
  }
  const address = `${url}/oauth/authorize?${new URLSearchParams({ client_id, resource: `${url}/mcp/search`, ...fields }).toString()}`
  const page = await open(address)
  await expectText(page.locator('h1'), 'Allow <img src=x> Helper to act as you?')
  await expectText(page.locator('dl'), /sent to app\.example\.org It will reach The server search/)
  await expectAccessible(page, 'consent')
  const { headers } = await fetch(address)
  expect(headers.get('content-security-policy')).toContain("frame-ancestors 'none'")
})
