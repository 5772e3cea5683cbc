import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { act, card, expectAccessible, expectText, link, open, stat } from './browser.ts'
import { keyOf, request, serversReady, sql } from './cluster.ts'

it('follows a failover, a lost quorum, a lost connection and the recovery without a reload', async () => {
  const cluster = await startLocalCluster({
    nodes: 3,
    servers: { sql: { ...sql, placement: { replicas: 1 } } },
    config: { alerts: { resolveAfterMs: 0, rules: { node_down: { forMs: 0 }, no_quorum: { forMs: 0 } } } },
  })
  onTestFinished(() => cluster.stop())
  const { url } = cluster.nodes[0]
  await serversReady(url, 1)
  // The victim both leads and runs the server.
  const victim = cluster.node((await request(`${url}/v1/servers/sql`)).replicas[0].node)
  const leader = cluster.node(await cluster.leader())
  if (leader !== victim) await request(`${leader.url}/v1/raft/transfer`, 'POST', { to: victim.id })
  const [serving, other] = cluster.nodes.filter((node) => node !== victim)
  const page = await open(serving.url)
  await expectText(stat(page, 'Leader'), victim.id)
  await expectText(stat(page, 'Failure tolerance'), '1 node')
  await expectText(page.getByLabel(`Node ${victim.id}`), /leader.*alive.*sql/)

  await victim.kill('SIGKILL')
  const survivor = new RegExp(`${serving.id}|${other.id}`)
  await expectText(stat(page, 'Leader'), survivor)
  await expectText(stat(page, 'Failure tolerance'), '0 nodes')
  await expectText(page.getByLabel(`Node ${victim.id}`), 'down')
  await expectText(page.getByRole('listitem').filter({ has: link(page, 'sql: ready') }), survivor)
  const outage = `${victim.id} has been down for \\d+ \\w+\\.`
  await expectText(card(page, 'Health'), new RegExp(`^ ?Degraded: ${outage} One more failure stops writes`))
  await expectText(card(page, 'Needs attention').getByRole('row').nth(1), new RegExp(`${outage} Start Quorate on`))
  await expectAccessible(page, 'failover')

  await link(card(page, 'Needs attention'), victim.id).click()
  await expectText(page.locator('main'), /Replace.*quorate node replace.*Last contact/)
  await expectText(card(page, 'Servers that ran here'), /sql ready n\d Its replica has moved/)
  await expectAccessible(page, 'dead-node')
  await link(page, 'Capacity').click()
  await expectText(
    card(page, 'If one node is lost'),
    new RegExp(`${other.id} \\d placed replicas? The cluster would lose its majority`),
  )
  await expectAccessible(page, 'capacity-without-majority')
  await link(page, 'Overview').click()

  await other.kill('SIGKILL')
  await expectText(card(page, 'Health'), /Unavailable.*cannot tell whether/)
  await expectAccessible(page, 'no-quorum')
  await link(page, 'Runs').click()
  await expectText(page.locator('main'), 'No runs yet')
  await expectText(page.getByRole('alert'), /No quorum.*1 of 3 voters/)
  await link(page, 'Overview').click()
  await expectText(stat(page, 'Servers up'), '/ 1')

  await serving.kill('SIGKILL')
  await expectText(page.getByRole('alert'), /Disconnected.*Showing data from/)
  expect(await card(page, 'Health').count()).toBe(0)
  await expectAccessible(page, 'disconnected')

  await Promise.all(cluster.nodes.map((node) => node.restart()))
  await expectText(stat(page, 'Failure tolerance'), '1 node')
  await expectText(card(page, 'Health'), 'Healthy: all 3 nodes are up')
  await expect.poll(() => page.innerText('main')).not.toMatch(/Disconnected|been down|no contact/)

  await link(card(page, 'Topology'), other.id).click()
  await act(page, 'Drain')
  await expectText(page.locator('.page-header'), 'drained')
  await act(page, 'Undrain')
  await expectText(page.locator('.page-header'), 'alive')
})

it('tells someone who may not read the status that the node is not ready, until it is', async () => {
  const apiKeys = ['admin', 'client'].map((role) => ({ name: role, key: keyOf(role), roles: [role] }))
  const cluster = await startLocalCluster({ nodes: 2, config: { auth: { apiKeys } } })
  onTestFinished(() => cluster.stop())
  const [serving, other] = cluster.nodes
  const page = await open(serving.url, keyOf('client'))
  await expectText(page.locator('.account'), 'Live')

  await other.kill('SIGKILL')
  await expectText(page.locator('.account'), 'Not ready')
  await expectText(page.getByRole('alert'), /Not ready\..*tell an admin\. no other voter/)
  await expectAccessible(page, 'client-no-quorum')

  await other.restart()
  await expectText(page.locator('.account'), 'Live')
  expect(await page.getByRole('alert').count()).toBe(0)
})

it('replaces a node that has lost its disk', async () => {
  const cluster = await startLocalCluster({ nodes: 3 })
  onTestFinished(() => cluster.stop())
  const leader = cluster.node(await cluster.leader())
  const lost = cluster.nodes.find((node) => node !== leader)
  const page = await open(`${leader.url}/#/nodes/${lost.id}`)
  await expectText(page.locator('.page-header'), 'alive')
  await lost.kill('SIGKILL')
  await act(page, 'Replace')
  await expect.poll(async () => (await request(`${leader.url}/v1/raft`)).promotable).toEqual([lost.id])
})
