import 'reflect-metadata'
import { KeyObject, createPrivateKey, webcrypto } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import * as x509 from '@peculiar/x509'
import { afterAll, expect, it, onTestFinished, vi } from 'vitest'
import { parseServerEntry } from '../../../../../src/config/server-entry.ts'
import { targetOf } from '../../../../../src/features/security/credentials/grant.ts'
import { fetchFor } from '../../../../../src/features/security/credentials/target-fetch.ts'
import { createAuthority } from '../../../../../src/features/security/tls/authority.ts'
import { waitFor } from '../../../../wait.ts'
import { listen, readMessage, sendEvent } from '../raw-http-server.ts'
import { resultOf, startUpstreams } from '../upstreams-under-test.ts'

// Requests to 127.0.0.1 always bypass a proxy, and macOS has no other loopback address.
const canProxy = process.platform !== 'darwin'
const host = canProxy ? '127.0.0.2' : '127.0.0.1'

const [corp, stranger] = [await createAuthority('corp', Date.now()), await createAuthority('stranger', Date.now())]
const directory = mkdtempSync(`${tmpdir()}/quorate-tls-`)
afterAll(() => rmSync(directory, { recursive: true }))

async function clientOf(name: string, authority = corp, notAfter = new Date(Date.now() + 86_400_000)) {
  const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
  const der = createPrivateKey(authority.key).export({ type: 'pkcs8', format: 'der' })
  const { publicKey, privateKey } = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])
  const cert = await x509.X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: new x509.X509Certificate(authority.cert).subjectName,
    notBefore: new Date(0),
    notAfter,
    publicKey,
    signingKey: await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign']),
    signingAlgorithm: algorithm,
  })
  return { cert: cert.toString('pem'), key: KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }) }
}

let sets = 0
function filesOf(texts: Record<string, string | Buffer>, set = (sets += 1)) {
  const files = Object.entries(texts).map(([part, text]) => {
    writeFileSync(`${directory}/${set}.${part}`, text)
    return [`${part}File`, `${directory}/${set}.${part}`]
  })
  return Object.fromEntries(files)
}

/** Speaks both transports, and tells each caller the name in its certificate. */
async function serve(options = {}) {
  let stream
  const tls = { ...(await corp.issue('erp', [host])), ca: corp.cert, requestCert: true, ...options }
  const server = createServer(tls, (request, response) => void answer(request, response))
  async function answer(request, response) {
    const name = request.socket.getPeerCertificate().subject?.CN ?? 'nobody'
    if (request.url === '/who') return void response.end(name)
    if (request.url === '/moved') return void response.writeHead(307, { location: '/mcp' }).end()
    if (request.url === '/sse')
      return void (sendEvent((stream = response)), response.write('event: endpoint\ndata: /to\n\n'))
    const { id, method } = await readMessage(request)
    const result =
      method === 'initialize'
        ? { protocolVersion: '2025-06-18', capabilities: {}, serverInfo: { name: 'erp', version: '1' } }
        : { content: [{ type: 'text', text: name }] }
    if (id !== undefined) sendEvent(request.url === '/to' ? stream : response, { id, result })
    if (!response.headersSent) response.writeHead(request.method === 'POST' ? 202 : 405)
    response.end()
  }
  await once(server.listen(0, host), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return `https://${host}:${server.address().port}`
}

const definitionOf = (entry, name = 'erp') => parseServerEntry(name, entry, { mayNameFiles: true }).server

async function start(...servers) {
  const test = await startUpstreams(servers)
  onTestFinished(() => test.stop())
  const who = async (name = 'erp') => (await test.ready(name), resultOf(await test.call(name, 'who')).content[0].text)
  const failure = async () =>
    (await waitFor('a failure', () => test.statuses.find((each) => each.status === 'failed'))).reason
  return { who, failure, log: test.log, statuses: test.statuses }
}

async function useProxy(skip) {
  skip(!canProxy)
  const [proxy, tunnels] = [await listen(() => undefined), []]
  proxy.server.on('connect', (request, socket) => {
    const target = connect(Number(request.url.split(':')[1]), host, () => socket.write('HTTP/1.1 200 OK\r\n\r\n'))
    for (const [from, to] of [
      [socket, target],
      [target, socket],
    ])
      from.on('error', () => to.destroy()).pipe(to)
    tunnels.push(socket)
  })
  for (const name of ['https_proxy', 'HTTPS_PROXY']) vi.stubEnv(name, new URL(proxy.url).origin)
  for (const name of ['no_proxy', 'NO_PROXY']) vi.stubEnv(name, '')
  onTestFinished(() => (vi.unstubAllEnvs(), tunnels.forEach((each) => each.destroy()), proxy.close()))
  return tunnels
}

const ann = { ...(await clientOf('ann')), ca: corp.cert }
const bob = { ...(await clientOf('bob')), ca: corp.cert }

it.for([
  ['/mcp', 'http', false],
  ['/moved', 'http', false],
  ['/sse', 'sse', false],
  ['/mcp', 'http', true],
])('presents the certificate at %s over %s, with a proxy: %s', async ([path, type, isProxied], { skip }) => {
  const tunnels = isProxied ? await useProxy(skip) : []
  const { who } = await start(definitionOf({ url: (await serve()) + path, type, tls: filesOf(ann) }))
  expect([await who(), tunnels.length > 0]).toEqual(['ann', isProxied])
})

it("gives no server another's connections, and takes stored credentials in place of files", async () => {
  const url = `${await serve({ rejectUnauthorized: false })}/mcp`
  const secrets = { both: [bob.cert, bob.key].join('\n'), corp: corp.cert }
  const { who } = await start(
    definitionOf({ url, tls: filesOf(ann) }),
    { ...definitionOf({ url, tls: { cert: 'both', key: 'both', ca: '${credential:corp}' } }, 'stored'), secrets },
    definitionOf({ url, tls: filesOf({ ca: corp.cert }) }, 'plain'),
  )
  expect([await who(), await who('stored'), await who('plain')]).toEqual(['ann', 'bob', 'nobody'])
})

it('follows a renewal, and keeps the old pair while the files are half replaced', async () => {
  const { who, log } = await start(definitionOf({ url: `${await serve()}/mcp`, tls: filesOf(ann, 0) }))
  expect(await who()).toBe('ann')
  filesOf({ cert: bob.cert }, 0)
  await waitFor('the warning', async () => {
    expect(await who()).toBe('ann')
    return log.lines.some(({ event }) => event === 'upstream-certificate-reload-failed')
  })
  filesOf({ key: bob.key }, 0)
  await waitFor('the new certificate', async () => (await who()) === 'bob')
})

it('names the fault of a renewal once the old certificate has expired', async () => {
  const tls = filesOf({ ...ann, ...(await clientOf('old', corp, new Date('2020-01-02'))) }, -1)
  const { failure, statuses } = await start(definitionOf({ url: `${await serve()}/mcp`, tls }))
  expect(await failure()).toContain('renew it')
  filesOf({ cert: bob.cert }, -1)
  const cause = 'expired on 2020-01-02, and the node cannot use the new files: tls.keyFile does not match'
  await waitFor('the cause', () => statuses.some(({ reason }) => reason?.includes(cause)))
})

const failures = [
  ['no CA', undefined, {}, "for a private CA, set tls.ca (in a node's file, tls.caFile)"],
  ['another CA', { ...ann, ca: stranger.cert }, {}, 'not from a CA in tls.caFile'],
  ['no certificate', { ca: corp.cert }, {}, 'demands a client certificate; set tls.certFile and tls.keyFile'],
  ['no certificate in TLS 1.2', { ca: corp.cert }, { maxVersion: 'TLSv1.2' }, 'set tls.certFile and tls.keyFile'],
  [
    "a stranger's",
    { ...ann, ...(await clientOf('eve', stranger)) },
    {},
    'accept the client certificate in tls.certFile',
  ],
  ['an expired one', { ...ann, ...(await clientOf('old', corp, new Date('2020-01-02'))) }, {}, 'expired on 2020-01-02'],
  ["another's key", { ...ann, key: bob.key }, {}, 'tls.keyFile does not match the first certificate in tls.certFile'],
  ['another name', ann, await corp.issue('other', ['other.test']), 'use a host name that its certificate lists'],
].flatMap((row) => [false, true].map((isProxied) => [row[0], isProxied, ...row.slice(1)]))

it.for(failures)(
  'names the cause with %s, with a proxy: %s',
  async ([, isProxied, texts, options, reason], { skip }) => {
    if (isProxied) await useProxy(skip)
    const { failure } = await start(
      definitionOf({ url: `${await serve(options)}/mcp`, tls: texts ? filesOf(texts) : null }),
    )
    expect(await failure()).toContain(reason)
  },
)

it('presents the certificate only to the OAuth endpoints that the entry names', async () => {
  const [own, issuer, other] = await Promise.all([1, 2, 3].map(() => serve({ rejectUnauthorized: false })))
  const target = targetOf(definitionOf({ url: `${own}/mcp`, oauth: { issuer }, tls: filesOf(ann) }), false)
  const who = async (origin) =>
    (await fetchFor(target, new URL(`${origin}/who`), { purpose: 'OAuth', timeoutMs: 30_000 })).text()
  expect(await Promise.all([own, issuer, other].map(who))).toEqual(['ann', 'ann', 'nobody'])
})
