import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { editConfig } from '../server-api.ts'

it('refuses requests on a node that cannot confirm its access rules within auth.staleMaxMs', async () => {
  const key = 'root-0123456789abcdef'
  const auth = { apiKeys: [{ name: 'root', key, roles: ['admin'] }], staleMaxMs: 1000 }
  const cluster = await startLocalCluster({ nodes: 3, config: { auth, node: { watchConfig: true } } })
  onTestFinished(() => cluster.stop())
  const [n1, n2, n3] = cluster.nodes
  const get = (path) => fetch(n1.url + path, { headers: { 'x-api-key': key } })
  const untilStatus = (status) => waitFor(`status ${status}`, async () => (await get('/v1/whoami')).status === status)
  await untilStatus(200)
  const stream = (await get('/v1/events')).text().catch(() => 'closed')

  await Promise.all([n2, n3].map((node) => node.kill('SIGKILL')))
  expect(await stream).toBe('closed')
  for (const path of ['/v1/whoami', '/mcp']) {
    const response = await get(path)
    expect([response.status, await response.text()]).toEqual([503, expect.stringContaining('auth.staleMaxMs')])
  }
  expect((await get('/healthz')).status).toBe(200)

  editConfig(n1, (config) => (config.auth.staleMaxMs = 0))
  await untilStatus(200)
  editConfig(n1, (config) => (config.auth.staleMaxMs = 1000))
  await untilStatus(503)
  await n2.restart()
  await untilStatus(200)
}, 120_000)
