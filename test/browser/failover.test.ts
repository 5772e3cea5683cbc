/** Each case kills nodes or cuts links, so it has a cluster of its own. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { Links } from '../../scripts/partition/links.ts'
import { setWays } from '../../scripts/partition/step-links.ts'
import { connectClient, fixture, textOf } from '../e2e/mcp-client.ts'
import { act, card, expectAccessible, expectText, link, open, row, stat } from './browser.ts'
import { keyOf, request, sandbox, serversReady, sql } from './cluster.ts'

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

it('runs a held call once after its node is killed and it is approved on another, and replaces that node', async () => {
  const ledger = path.join(sandbox, 'ledger')
  const cluster = await startLocalCluster({
    nodes: 3,
    servers: { pay: { command: process.execPath, args: [fixture('ledger')], env: { LEDGER: ledger } } },
    config: { policies: [{ name: 'big', tools: ['pay__refund'], when: 'arguments.amount > 100', approval: {} }] },
  })
  onTestFinished(() => cluster.stop())
  const victim = cluster.node(await cluster.leader())
  const [serving, other] = cluster.nodes.filter((node) => node !== victim)
  await serversReady(victim.url, 1)
  const page = await open(`${serving.url}/#/approvals`)
  await expectText(page.locator('main'), 'Nothing waits for approval')

  const refund = { name: 'pay__refund', arguments: { amount: 250, note: '<b>order\u202E7</b>' } }
  const client = await connectClient(victim.mcpUrl)
  const lost = client.callTool(refund).catch(() => 'lost')
  await expectText(row(page, 'pay__refund'), /pending.*250.*big/)
  await expectAccessible(page, 'approvals')
  await victim.kill('SIGKILL')
  await client.close()
  expect(await lost).toBe('lost')
  await expect.poll(() => request(`${serving.url}/v1/approvals`).then(Boolean, () => false)).toBe(true)

  await link(page, 'pay__refund').click()
  await expectText(card(page, 'Request'), String.raw`<b>order\u202e7</b>`)
  await expectText(card(page, 'Request'), 'Nobody waits')
  await act(page, 'Approve', { Comment: 'checked the order' })
  await expectText(card(page, 'Decisions'), 'checked the order')
  await expectText(page.locator('main'), 'executed')
  await expectAccessible(page, 'approval')

  const retrying = await connectClient(other.mcpUrl)
  expect(JSON.parse(textOf(await retrying.callTool(refund)))).toEqual(refund.arguments)
  await retrying.close()
  expect(readFileSync(ledger, 'utf8').trim().split('\n')).toHaveLength(1)

  await page.goto(`${serving.url}/#/nodes/${victim.id}`)
  await act(page, 'Replace')
  await expect.poll(async () => (await request(`${serving.url}/v1/raft`)).promotable).toEqual([victim.id])
})

it('shows a relayed link at both of its ends, until it is direct again', async () => {
  const links = new Links(1)
  onTestFinished(() => links.close())
  const cluster = await startLocalCluster({
    nodes: 3,
    config: { alerts: { resolveAfterMs: 0, rules: { link_down: { forMs: 0 } } } },
    fronted: (plans) => Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts))),
  })
  onTestFinished(() => cluster.stop())
  const page = await open(cluster.node('n1').url)
  await expectText(stat(page, 'Failure tolerance'), '1 node')
  const between = (pair) => card(page, 'Topology').getByLabel(`Link ${pair}`)
  await expectText(between('n2 to n3'), /\d ms/)
  setWays(links, { from: ['n2'], to: ['n3'], isBothWays: true }, { isCut: true })
  for (const id of ['n2', 'n3'])
    await expectText(page.getByLabel(`Node ${id}`), /n2 cannot reach n3 on its peer port; n1 relays.*Raft port/)
  await expectText(stat(page, 'Failure tolerance'), '0 nodes')
  await expectText(between('n2 to n3'), 'via n1')
  const { y, height } = await card(page, 'Topology').boundingBox()
  expect(y + height, 'the topology is on the first screen').toBeLessThan(page.viewportSize().height)
  await expectText(card(page, 'Needs attention'), /n2\/n3\/peer n2 cannot reach n3.*Check the firewall/)
  await expectAccessible(page, 'relayed-link')
  links.heal()
  await expectText(stat(page, 'Failure tolerance'), '1 node')
  await expect.poll(() => page.innerText('main')).not.toContain('cannot reach')
})
