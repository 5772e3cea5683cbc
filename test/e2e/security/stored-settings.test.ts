/** Stored settings where they leave the node: the issuer, the webhook, the model, and the CLI. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { startReceiver } from '../post-receiver.ts'
import { storedText } from '../stored-text.ts'
import { answers, apiKeysOf, keyOf, send, sendUntil } from './principals.ts'
import { execCli } from '../built-cli.ts'

let cluster, receiver, issuer, keys, n1, n2
const asked = []

/** Under `/moved`, the issuer names keys on a host that is not allowed. */
async function startIssuer() {
  const jwk = await exportJWK(keys.publicKey)
  const server = createServer((req, res) => {
    asked.push(`${req.headers.host.split(':')[0]}${req.url}`)
    const isMoved = req.url.startsWith('/moved')
    const metadata = {
      issuer: url + (isMoved ? '/moved' : ''),
      jwks_uri: `${isMoved ? url.replace('127.0.0.1', 'localhost') : url}/keys`,
      token_endpoint: `${url}/token`,
    }
    res.writeHead(200, { 'content-type': 'application/json' })
    res.end(JSON.stringify(req.url === '/keys' ? { keys: [jwk] } : metadata))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${server.address().port}`
  return { url, stop: () => server.close().closeAllConnections() }
}

const tokenFrom = (iss) =>
  new SignJWT({ sub: 'ada', roles: ['reader'], iss, aud: 'quorate' })
    .setProtectedHeader({ alg: 'ES256' })
    .setExpirationTime('10m')
    .sign(keys.privateKey)

async function cli(...args) {
  const env = { ...process.env, QUORATE_URL: n2.url, QUORATE_API_KEY: keyOf('admin') }
  const { stdout, stderr } = await execCli(args, { env })
  return stdout + stderr
}

beforeAll(async () => {
  keys = await generateKeyPair('ES256')
  ;[receiver, issuer] = [await startReceiver(), await startIssuer()]
  cluster = await startLocalCluster({
    nodes: 2,
    config: { auth: { apiKeys: apiKeysOf({ admin: 'admin' }) }, registry: { allowHosts: ['127.0.0.1'] } },
    envOf: (id) => (id === 'n1' ? { QUORATE_ALERTS_WEBHOOK_URL: `${receiver.url}/planted-hook` } : {}),
  })
  ;[n1, n2] = cluster.nodes
})
afterAll(async () => {
  await cluster?.stop()
  receiver.stop()
  issuer.stop()
})

it('stores an issuer, a model and a webhook, which outlives its node', async () => {
  // Accepts a stored issuer's tokens on every node, and fetches its keys only from allowed hosts.
  const jwt = { issuer: issuer.url, audience: 'quorate' }
  const sections = { 'auth.jwt': jwt, 'auth.roles': { reader: { operations: ['kv.list'] } } }
  expect((await send(n1, 'admin', 'PATCH /settings', { sections })).status).toBe(200)
  const token = await tokenFrom(issuer.url)
  for (const node of cluster.nodes) expect((await send(node, token, 'GET /kv')).status).toBe(200)

  const moved = await send(n1, 'admin', 'PUT /settings/auth.jwt', { ...jwt, issuer: `${issuer.url}/moved` })
  expect([moved.status, moved.text]).toEqual([400, expect.stringContaining('registry.allowHosts')])
  expect((await send(n2, token, 'GET /kv')).status).toBe(200)
  expect(asked.filter((each) => each.startsWith('localhost'))).toEqual([])
  await send(n1, 'admin', 'DELETE /settings/auth.jwt')
  expect((await send(n2, token, 'GET /kv')).status).toBe(401)

  // Sends a query to the stored model with its key.
  const llm = { baseUrl: `${receiver.url}/v1`, model: 'small', apiKey: 'planted-model-key', maxAttempts: 1 }
  await send(n1, 'admin', 'PUT /settings/llm', llm)
  await send(n2, 'admin', 'POST /query/check', {})
  expect(receiver.posts).toContainEqual(
    expect.objectContaining({
      path: '/v1/chat/completions',
      headers: expect.objectContaining({ authorization: 'Bearer planted-model-key' }),
    }),
  )

  // Tells of a node's death through the webhook that was adopted from it.
  await sendUntil(n2, 'admin', 'GET /status', ({ warnings }) =>
    /only the file of n1 has an alert/.test(warnings.join()),
  )
  expect(await cli('node', 'remove', 'n1', '--dry-run')).toMatch(/only the file of n1 .* end with it: alerts/)
  expect(await cli('config', 'adopt', '--node', 'n1')).toMatch(/add\s+alerts[^]*so remove alerts from it and reload/)
  const shown = await cli('config', 'show', '--cluster')
  expect(shown).toMatch(/auth\.roles\.reader\s+stored\s+\{"operations":\["kv\.list"\]\}/)
  expect(shown).toMatch(/alerts\s+file of n1, also stored/)
  expect([shown, ...answers, storedText(n2.dataDir)].join()).not.toContain('planted')

  await n1.kill('SIGKILL')
  const isTold = ({ path, body }) => path === '/planted-hook' && /node_down|no_quorum/.test(body.toString())
  await waitFor('the alert', () => receiver.posts.some(isTold), 60_000)
})
