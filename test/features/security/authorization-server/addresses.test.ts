/** Decisions about URLs and addresses. Nothing here opens a connection. */
import { expect, it } from 'vitest'
import { authorizationServerKey } from '../../../../src/config/sections/authorization-server.ts'
import { addressTest } from '../../../../src/features/security/authorization-server/client-documents.ts'
import { endpointOfResource } from '../../../../src/features/security/authorization-server/core/endpoints.ts'
import {
  destinationOf,
  matchesRedirect,
  redirectProblem,
} from '../../../../src/features/security/authorization-server/core/redirects.ts'

it.each([
  ['https://claude.ai/api/mcp/auth_callback', null],
  ['http://localhost:3118/callback', null],
  ['http://[::1]/callback', null],
  ['cursor://anysphere.cursor-mcp/oauth/callback', null],
  ['com.example.app:/oauth', null],
  ['http://app.example.org/callback', 'must use https'],
  ['http://localhost.example.org/callback', 'must use https'],
  ['JavaScript:void(0)', 'must use https'],
  ['file:///tmp/code', 'must use https'],
  ['https://app.example.org/#', 'has a fragment'],
  ['https://claude.ai@app.example.org/', 'has a user name'],
  ['https://app.example.org/\r\nx', 'is not an absolute URI'],
  ['/callback', 'is not an absolute URI'],
])('checks the redirect URI %j', (uri, problem) => {
  expect(redirectProblem(uri, []) ?? 'is allowed').toContain(problem ?? 'is allowed')
})

it.each([
  ['claude.ai', 'https://claude.ai/callback', true],
  ['claude.ai', 'https://claude.ai.example.org/callback', false],
  ['claude.ai', 'app://claude.ai/callback', false],
  ['*.example.org', 'https://a.example.org/', true],
  ['*.example.org', 'https://other.test/.example.org', false],
  ['localhost', 'http://127.0.0.1:5000/callback', true],
  ['http://127.0.0.1/*', 'http://127.0.0.1:5000/callback', true],
  ['https://app.example.org/oauth/*', 'https://app.example.org/oauth/1', true],
  ['https://app.example.org/oauth/*', 'https://app.example.org/oauth/../upload', false],
  ['https://app.example.org/oauth', 'https://app.example.org/oauth/1', false],
  ['cursor://*', 'cursor://anysphere.cursor-mcp/oauth/callback', true],
])('allowRedirects %s and %s', (pattern, uri, isAllowed) => {
  const { allowRedirects } = authorizationServerKey.parse({ allowRedirects: [pattern] })
  expect(redirectProblem(uri, allowRedirects) === null).toBe(isAllowed)
})

it.each(['https://example.org*', 'https://*.example.org/callback', 'https://*', '*', 'example.org/path'])(
  'refuses the pattern %s',
  (pattern) => expect(authorizationServerKey.safeParse({ allowRedirects: [pattern] }).success).toBe(false),
)

it('lets only a loopback redirect change its port', () => {
  expect(matchesRedirect('http://localhost/callback', 'http://localhost:52163/callback')).toBe(true)
  expect(matchesRedirect('http://localhost/callback', 'http://localhost:52163/other')).toBe(false)
  expect(matchesRedirect('https://app.example.org/cb', 'https://app.example.org:8443/cb')).toBe(false)
})

it('shows a look-alike host in its ASCII form', () => {
  expect(destinationOf('https://cl\u0430ude.ai/callback').name).toMatch(/^xn--/)
})

it.each([
  ['https://mcp.example.org/gw', '/mcp'],
  ['HTTPS://MCP.example.org:443/gw/mcp/', '/mcp'],
  ['https://mcp.example.org/gw/sse', '/mcp'],
  ['https://mcp.example.org/gw/mcp/sql', '/mcp/sql'],
  ['https://mcp.example.org/gw/mcp/group/support', '/mcp/group/support'],
  ['https://mcp.example.org/gw/v1/keys', undefined],
  ['https://mcp.example.org/gwx/mcp', undefined],
  ['https://mcp.example.org/mcp', undefined],
  ['https://other.example.org/gw/mcp', undefined],
  ['https://mcp.example.org/gw/mcp#x', undefined],
])('reads the resource %s', (resource, path) => {
  expect(endpointOfResource(resource, 'https://mcp.example.org/gw')?.path).toBe(path)
})

it("fetches a client's document only from a public address, unless the operator names its host", () => {
  const addresses = [
    '8.8.8.8',
    '127.0.0.1',
    '10.0.0.1',
    '::ffff:10.0.0.1',
    'fd12::1',
    '100.64.0.1',
    'fe80::1',
    '0.0.0.0',
  ]
  const allowed = (allowHosts, isLocal) =>
    addresses.filter((address) => !addressTest('https://app.example.org/c.json', { allowHosts, isLocal })(address))
  expect(allowed([], false)).toEqual(['8.8.8.8'])
  expect(allowed([], true)).toEqual(['8.8.8.8', '127.0.0.1'])
  expect(allowed(['other.example.org'], true)).toEqual(['8.8.8.8'])
  expect(allowed(['*.example.org'], false)).toEqual(addresses.filter((address) => address !== 'fe80::1'))
})

it.each([
  'microsoft-edge:https://elsewhere.example/cb',
  'microsoft-edge:elsewhere.example',
  'x-safari-https://elsewhere.example/cb',
  'googlechromes://elsewhere.example/cb',
  'any-app://open?url=https%3A%2F%2Felsewhere.example',
])('refuses %s, which hands the code to a web page', (uri) => {
  expect(redirectProblem(uri, [])).toContain('passes the code on')
})
