import { readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { connectClient, fixture, textOf } from '../e2e/mcp-client.ts'
import { act, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { request, sandbox, serversReady } from './cluster.ts'

it('runs a held call exactly once after its node is killed and it is approved on another', async () => {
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
})
