import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { act, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { keyOf } from './cluster.ts'

it('sets the secret of a webhook, shows its deliveries, and lets an approver decide without the run', async () => {
  const apiKeys = ['admin', 'client'].map((role) => ({ name: role, key: keyOf(role), roles: [role] }))
  const cluster = await startLocalCluster({ nodes: 1, config: { auth: { apiKeys } } })
  onTestFinished(() => cluster.stop())
  const [{ url }] = cluster.nodes
  async function send(key, method, path, body = {}) {
    const headers = { authorization: `Bearer ${key}` }
    const request = { method, headers, body: JSON.stringify(body) }
    return (await fetch(`${url}/v1/${path}`, request)).status
  }
  const steps = { review: { approval: { message: 'Ship it?', roles: ['client'] } } }
  await send(keyOf('admin'), 'PUT', 'workflows/ship', { webhook: { verify: 'token' }, steps })

  const page = await open(`${url}/#/workflows/ship`, keyOf('admin'))
  await expectText(page.locator('main'), 'webhook needs a secret')
  await act(page, 'Set secret')
  const secret = await card(page, 'New secret of the webhook').getByRole('textbox').inputValue()
  expect([await send(secret, 'POST', 'hooks/ship'), await send('wrong', 'POST', 'hooks/ship')]).toEqual([202, 401])
  await act(page, 'Pause webhook')
  await expectText(card(page, 'Webhook'), /Resume webhook.*unverified.*bearer token.*started/s)
  await expectAccessible(page, 'webhook')

  const approver = await open(`${url}/#/approvals`, keyOf('client'))
  await row(approver, 'ship / review').getByRole('link').first().click()
  await expectText(card(approver, 'Request'), 'Ship it?')
  await act(approver, 'Approve')
  await expectText(card(approver, 'Decisions'), 'approve key:client')
  await link(approver, 'Runs').click()
  await expectText(approver.locator('main'), 'No runs')
})
