import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'

let cluster
let restarting
const request = (method, path) => fetch(`${cluster.node('n1').url}${path}`, { method })

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 2 })
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')))
  // Without its peer, the node never becomes ready.
  restarting = Promise.allSettled([cluster.node('n1').restart()])
  await waitFor('the API', () =>
    request('GET', '/v1/status').then(
      ({ ok }) => ok,
      () => false,
    ),
  )
}, 120_000)

afterAll(async () => {
  await cluster?.node('n1').kill('SIGKILL')
  await cluster?.stop()
  await restarting
})

it.each([
  ['POST', '/v1/nodes/absent/drain', 404, 'not-found'],
  ['DELETE', '/v1/nodes/absent/drain', 404, 'not-found'],
  ['POST', '/v1/nodes/absent/leave', 404, 'not-found'],
  ['DELETE', '/v1/nodes/absent', 404, 'not-found'],
  ['DELETE', '/v1/sessions/malformed', 404, 'not-found'],
  ['DELETE', '/v1/nodes/n1', 409, 'change-refused'],
  ['DELETE', '/v1/nodes/n2', 409, 'change-refused'],
  ['DELETE', '/v1/nodes/n2?force=true', 503, 'no-quorum'],
  ['DELETE', '/v1/raft/members/n2', 503, 'no-quorum'],
  ['POST', '/v1/nodes/n1/leave', 503, 'no-quorum'],
  ['POST', '/v1/nodes/n1/drain', 503, 'no-leader'],
])('before catching up, answers %s %s with %i %s like the first release', async (method, path, status, code) => {
  const response = await request(method, path)
  expect([response.status, (await response.json()).error.code]).toEqual([status, code])
})
