import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { firstRelease, releasedBuild } from '../../../scripts/lib/released-build.ts'
import { waitFor } from '../../wait.ts'
import { editConfig, fixture } from '../server-api.ts'

const key = 'admin-key-0123456789'
const send = (node, path, body?) =>
  fetch(node.url + path, {
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
    headers: { 'x-api-key': key, 'content-type': 'application/json' },
  }).then((response) => response.json())
const anonymousStatus = async (node) => (await fetch(`${node.url}/v1/status`)).status

it('enforces authentication on one node during a rolling upgrade, and on all afterwards', async () => {
  const servers = { echo: { ...fixture('echo'), placement: { where: { node: 'n3' } } } }
  const cluster = await startLocalCluster({ nodes: 3, servers, cli: (await releasedBuild(firstRelease)).cli })
  onTestFinished(() => cluster.stop())
  const [n1, n2, n3] = cluster.nodes
  editConfig(n1, (config) => (config.auth = { apiKeys: [{ name: 'root', key, roles: ['admin'] }] }))
  await n1.restart(builtCli)
  expect(await Promise.all(cluster.nodes.map(anonymousStatus))).toEqual([401, 200, 200])
  await waitFor('a call to an old node', async () => (await send(n1, '/v1/tools/echo__echo/call', {})).result)
  expect(JSON.stringify(await send(n1, '/v1/status'))).toContain('authentication binds only')
  expect((await send(n1, '/v1/keys', { name: 'k', roles: ['client'] })).error.code).toBe('upgrade-required')

  await n2.restart(builtCli)
  const stream = (await fetch(`${n2.url}/v1/events`)).text().catch(() => 'closed')
  await n3.restart(builtCli)
  await waitFor('n3 to require a credential', async () => (await anonymousStatus(n3)) === 401)
  expect(await stream).toBe('closed')
  await waitFor('all logs to verify', async () => (await send(n3, '/v1/audit/verify')).ok)

  // Without a quorum, a restarted node enforces its stored rules.
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')))
  const restarting = n2.restart()
  const status = await waitFor('n2', () =>
    anonymousStatus(n2).then(
      (code) => code !== 503 && code,
      () => null,
    ),
  )
  await Promise.all([restarting, n1.restart()])
  expect(status).toBe(401)
}, 300_000)
