import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { editConfig } from '../server-api.ts'

const statusOf = (node, path) =>
  fetch(node.url + path).then(
    ({ status }) => status,
    () => null,
  )

it('keeps a leaderless node closed if authentication was turned on while it was down', async () => {
  const cluster = await startLocalCluster({ nodes: 4, config: { autopilot: { deadVoterMs: 600_000 } } })
  onTestFinished(() => cluster.stop())
  const [n1, n2, n3, n4] = cluster.nodes
  await n4.kill('SIGKILL')
  editConfig(
    n1,
    (config) => (config.auth = { apiKeys: [{ name: 'root', key: 'admin-key-0123456789', roles: ['admin'] }] }),
  )
  await n1.restart()
  await waitFor('n2 to require a credential', async () => (await statusOf(n2, '/v1/status')) === 401)
  await Promise.all([n1, n3].map((node) => node.kill('SIGKILL')))
  await waitFor('n2 to lose its leader', async () => (await statusOf(n2, '/readyz')) === 503)

  const restarting = n4.restart()
  const answer = await waitFor('n4 to serve HTTP', async () => {
    const response = await fetch(`${n4.url}/v1/kv?consistency=stale`).catch(() => null)
    const text = await response?.text()
    return response && (response.status !== 503 || text.includes('not caught up')) && response.status
  })
  await Promise.all([restarting, n1.restart()])
  expect(answer).toBe(503)
  expect(await statusOf(n4, '/v1/status')).toBe(401)
}, 180_000)
