import { it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { card, expectAccessible, expectText, open } from './browser.ts'
import { keyOf, request } from './cluster.ts'

it('shows what workflows have not done', async () => {
  const auth = { apiKeys: [{ name: 'admin', key: keyOf('admin'), roles: ['admin'] }] }
  const cluster = await startLocalCluster({ nodes: 1, servers: {}, config: { auth } })
  onTestFinished(() => cluster.stop())
  const { url } = cluster.nodes[0]
  await request(`${url}/v1/workflows/blocked`, 'PUT', {
    schedule: { cron: '* * * * * *', overlap: 'skip' },
    steps: { wait: { signal: {} } },
  })
  await request(`${url}/v1/workflows/orders`, 'PUT', {
    description: 'Books each order of the shop',
    webhook: { verify: 'token', inputs: { order: '${{ body.order }}' } },
    steps: {
      lines: { value: '${{ inputs.order.lines }}' },
      book: { forEach: 'steps.lines.output', value: '${{ item.id }}', continueOnError: true },
    },
  })
  const { secret } = await request(`${url}/v1/workflows/orders/webhook-secret`, 'POST', {})
  const headers = { authorization: `Bearer ${secret}`, 'content-type': 'application/json' }
  for (const body of [{}, { order: {} }, { order: { lines: [{}, {}] } }])
    await fetch(`${url}/v1/hooks/orders`, { method: 'POST', headers, body: JSON.stringify(body) })

  const page = await open(`${url}/#/workflows`, keyOf('admin'))
  for (const [route, title, text] of [
    ['workflows', 'Definitions', 'schedule stalled'],
    ['workflows/orders', 'Record', 'Delivery lost (bad-request)'],
    ['workflows/blocked', 'Record', 'the previous run had not ended'],
    ['runs', 'Recent runs', '2 failures'],
  ]) {
    await page.goto(`${url}/#/${route}`)
    await expectText(card(page, title), text)
    await expectAccessible(page, `record-${route.replace('/', '-')}`)
  }
})
