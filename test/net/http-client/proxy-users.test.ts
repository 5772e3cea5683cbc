/** Each user of the HTTP client reaches 127.0.0.2, where nothing listens, through a proxy that maps it to 127.0.0.1. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { ApiClient } from '../../../src/api/client/client.ts'
import { authSection } from '../../../src/config/sections/auth.ts'
import { tracingSection } from '../../../src/config/sections/tracing.ts'
import { startOtlp } from '../../../src/features/observability/tracing/otlp.ts'
import { JwtVerifier } from '../../../src/features/security/access/jwt.ts'
import { keyRevoke } from '../../../src/features/security/access/operations.ts'
import { createAuthority } from '../../../src/features/security/tls/authority.ts'
import { DiscoveryDocumentCache } from '../../../src/library/fastmcp/oauth.ts'
import { proxyFor } from '../../../src/net/http-client/proxy-settings.ts'
import { realClock } from '../../../src/std/clock.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { Metrics } from '../../../src/std/metrics.ts'
import { postWebhook } from '../../../src/features/observability/alerts/webhook.ts'
import { fetchOnce } from '../../../src/net/http-client/fetch-once.ts'
import { proxyAdvice } from '../../../src/net/http-client/proxy-advice.ts'
import { describeError } from '../../../src/model/operating-error.ts'

const authority = await createAuthority('ca', Date.now())
const certificate = await authority.issue('target', ['127.0.0.2'])

async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return server.address().port
}

async function startTarget(scheme, answer = () => ({})) {
  const paths = []
  const handle = (incoming, response) => {
    paths.push(incoming.url)
    incoming.resume()
    response.end(JSON.stringify(answer(incoming.url)))
  }
  const port = await listen(scheme === 'https' ? createSecureServer(certificate, handle) : createServer(handle))
  return { url: `${scheme}://127.0.0.2:${port}`, paths }
}

beforeEach(async () => {
  const proxy = createServer((incoming, outgoing) => {
    const { port, pathname: path } = new URL(incoming.url)
    if (port === '1') return void outgoing.writeHead(403).end()
    const options = { host: '127.0.0.1', port, path, method: incoming.method, headers: incoming.headers }
    incoming.pipe(request(options, (response) => response.pipe(outgoing.writeHead(response.statusCode))))
  }).on('connect', ({ url }, socket) => {
    socket.on('error', () => {})
    if (/:8?1$/.test(url)) return void socket.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    const target = connect(url.split(':')[1], '127.0.0.1', () => socket.write('HTTP/1.1 200 OK\r\n\r\n'))
    target
      .on('error', () => socket.destroy())
      .pipe(socket)
      .pipe(target)
  })
  const url = `http://127.0.0.1:${await listen(proxy)}`
  for (const name of ['http_proxy', 'https_proxy']) vi.stubEnv(name, url)
  vi.stubEnv('no_proxy', 'localhost')
})
afterEach(() => vi.unstubAllEnvs())

it("fetches an issuer's metadata and keys", async () => {
  const { publicKey, privateKey } = await generateKeyPair('ES256')
  const keys = [await exportJWK(publicKey)]
  const { url } = await startTarget('http', () => ({ issuer: url, jwks_uri: `${url}/keys`, keys }))
  const { jwt } = authSection.parse({ jwt: { issuer: url, audience: 'a' } })
  const claims = new SignJWT({ iss: url, aud: 'a', sub: 'ada' }).setProtectedHeader({ alg: 'ES256' })
  const token = await claims.setExpirationTime('1h').sign(privateKey)
  const verifier = new JwtVerifier(jwt, { clock: realClock, log: silentLog })
  expect((await verifier.verify(token, 'hash')).principal.id).toBe('jwt:ada')
})

it("fetches the library's documents", async () => {
  const { url } = await startTarget('http', (path) => ({ path }))
  expect(await new DiscoveryDocumentCache().get(`${url}/document`)).toEqual({ path: '/document' })
})

it.each(['http', 'https'])('exports spans over %s', async (scheme) => {
  const dir = mkdtempSync(join(tmpdir(), 'quorate-ca-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  writeFileSync(join(dir, 'ca.pem'), authority.cert)
  vi.stubEnv('OTEL_EXPORTER_OTLP_CERTIFICATE', join(dir, 'ca.pem'))
  const { url, paths } = await startTarget(scheme)
  const config = tracingSection.parse({ otlp: { url, protocol: 'http/json' } })
  const otlp = startOtlp({ config, cluster: 'c', node: 'n1', version: '1', metrics: new Metrics(), log: silentLog })
  const traceparent = `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`
  const times = { startedAt: Date.now(), durationMs: 1 }
  otlp.exportSpan({
    name: 's',
    kind: 'server',
    traceparent,
    parent: traceparent,
    errorType: null,
    attributes: {},
    ...times,
  })
  await otlp.stop()
  expect(paths).toEqual(['/v1/traces'])
})

it("calls the API with the client's CA, and moves a write to the next node if the tunnel is refused", async () => {
  const { url, paths } = await startTarget('https')
  const client = new ApiClient({ urls: ['https://127.0.0.2:1', url], ca: authority.cert })
  onTestFinished(() => client.close())
  await client.call(keyRevoke, { name: 'old' })
  expect(paths).toEqual(['/v1/keys/old'])
})

it.each([
  ['https://a.example.org', '.example.org', false],
  ['https://example.org', '*.EXAMPLE.org', false],
  ['https://badexample.org', 'example.org', true],
  ['https://a.example.org', 'example.org:443', false],
  ['http://a.example.org', 'example.org:443', true],
  ['http://10.1.2.3', '10.0.0.0/8', false],
  ['http://[::1]:6270', '', false],
])('for %s and NO_PROXY=%s, uses the proxy: %s', (url, exempt, isProxied) => {
  expect(proxyFor(url, { HTTP_PROXY: 'proxy:3128', NO_PROXY: exempt })).toBe(isProxied ? 'http://proxy:3128' : null)
})

describe('a request that the proxy refuses', () => {
  const callApi = (url) => {
    const client = new ApiClient({ urls: [url], connectHint: 'start a node' })
    onTestFinished(() => client.close())
    return client.call(keyRevoke, { name: 'old' })
  }
  const alert = async (url) =>
    (await postWebhook({ url, headers: {}, timeoutMs: 30_000 }, {}, new AbortController().signal)).reason

  it.each([
    ['the API client', 'https', callApi],
    ['the API client', 'http', callApi],
    ['the alert webhook', 'https', alert],
    ['the alert webhook', 'http', alert],
    ['a single request', 'https', (url) => fetchOnce(url, { purpose: 'OAuth', timeoutMs: 30_000 })],
    ['the library', 'https', (url) => new DiscoveryDocumentCache().get(url.replace(/:1$/, ':81'))],
  ])('makes %s name the variables for %s', async (_, scheme, send) => {
    const message = await send(`${scheme}://127.0.0.2:1`).catch(describeError)
    expect(message).toMatch(new RegExp(`the proxy in ${scheme}_proxy.*NO_PROXY`))
    expect(message).not.toMatch(/start a node|is it a Quorate node/)
  })
})

it.each([
  [{ HTTPS_PROXY: 'u:secret@proxy' }, /in HTTPS_PROXY, .* to NO_PROXY$/],
  [{ HTTP_PROXY: 'proxy' }, /in HTTP_PROXY,/],
  [{ HTTPS_PROXY: 'a', https_proxy: 'b', no_proxy: 'c' }, /in https_proxy, .* to no_proxy, which overrides NO_PROXY$/],
  [{ HTTPS_PROXY: 'proxy', NO_PROXY: 'example.org' }, /^$/],
  [{}, /^$/],
])('names the variables that are in force with %j', (env, expected) => {
  expect(proxyAdvice('https://example.org', env)).toMatch(expected)
  expect(proxyAdvice('https://example.org', env)).not.toContain('secret')
})
