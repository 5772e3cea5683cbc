/** What a person on call looks at: ranges of time, changed tools, lost triggers and webhooks. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { act, button, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { files, keyOf, request, serversReady, sql } from './cluster.ts'

let cluster, url

function cli(...words: string[]) {
  const env = { ...process.env, QUORATE_URL: url, QUORATE_API_KEY: keyOf('admin') }
  return promisify(execFile)(process.execPath, ['dist/cli/main.js', ...words], { env })
}

beforeAll(async () => {
  const apiKeys = ['admin', 'viewer', 'client'].map((role) => ({ name: role, key: keyOf(role), roles: [role] }))
  const config = { auth: { apiKeys }, registry: { allowCommands: true } }
  cluster = await startLocalCluster({ nodes: 1, servers: {}, config })
  url = cluster.nodes[0].url
  await request(`${url}/v1/servers`, 'POST', { name: 'data', command: sql.command, args: sql.args })
  await serversReady(url, 1)
  await request(`${url}/v1/tools/data__query/call`, 'POST', { arguments: { sql: 'SELECT * FROM nowhere' } })
  const steps = { one: { tool: 'data__query', arguments: { sql: 'SELECT 1' } } }
  await request(`${url}/v1/workflows/job`, 'PUT', { name: 'job', schedule: { cron: '0 2 * * *', paused: true }, steps })
})
afterAll(() => cluster?.stop())

it('leads from a point in a chart to its calls', async () => {
  const [{ time }] = (await request(`${url}/v1/calls?outcome=failed`)).calls
  const end = Math.floor(time / 2000) * 2000 + 2000
  await expect.poll(async () => (await request(`${url}/v1/history`)).to, { timeout: 20_000 }).toBeGreaterThan(end)
  const range = `since=${new Date(end - 20_000).toISOString()}&until=${new Date(end).toISOString()}`
  const page = await open(`${url}/#/history?by=server&${range}`, keyOf('admin'))
  const plot = card(page, 'Error rate').locator('.u-over')
  await plot.waitFor()
  await expectAccessible(page, 'history-range')
  const { width, height } = await plot.boundingBox()
  await plot.click({ position: { x: width - 3, y: height / 11 } })
  await expectText(page.getByRole('main'), 'nowhere')
  expect(page.url()).toMatch(/#\/calls\?since=.*&until=.*&outcome=failed&server=data$/)
  await page.goBack()
  await button(card(page, 'Error rate'), 'Table').click()
  await card(page, 'Error rate').getByRole('table').getByRole('link').click()
  await expectText(page.getByRole('main'), 'nowhere')
})

it.each([
  ['runs', 'job', 'No run matches'],
  ['audit', 'workflow.run', 'No records found'],
])('limits the page %s to a range', async (section, found, empty) => {
  await request(`${url}/v1/workflows/job/runs?wait=true`, 'POST', {})
  const page = await open(`${url}/#/${section}?since=2020-01-01T00:00Z&until=2020-01-02T00:00Z`, keyOf('admin'))
  await expectText(page.getByRole('main'), empty)
  await expectAccessible(page, `${section}-range`)
  await page.getByLabel('Time range').selectOption('Last hour')
  await expectText(page.getByRole('table'), found)
})

it('explains a missing run, a denied tool and a routing figure', async () => {
  expect((await cli('run', 'list', '--workflow', 'job', '--until', 'yesterday')).stderr).toContain('workflow show job')
  expect((await cli('workflow', 'show', 'job')).stderr).toContain('schedule: paused')
  expect((await cli('policy', 'test', 'data__query', '--principal', 'viewer')).stderr).toContain('role viewer denies')
  expect((await cli('routing', 'show', 'data')).stdout).toMatch(/\tn1\t\d.*\n$/)
})

it('names the tools that an update, a rollback and a forced update remove', async () => {
  await request(`${url}/v1/servers`, 'POST', { name: 'changed', ...sql })
  await serversReady(url, 2)
  await request(`${url}/v1/tools/changed__query/call`, 'POST', { arguments: { sql: 'SELECT 1' } })
  const target = ['--', files.command, ...files.args]
  const removal = /removed .*query.*\s+used in the 30 days before by key:admin/
  expect((await cli('server', 'update', 'changed', ...target)).stderr).toMatch(removal)
  expect((await cli('server', 'rollback', 'changed')).stderr).toMatch(/with version 3[^]*added .*query/)
  expect((await cli('server', 'update', 'changed', '--force', ...target)).stderr).toMatch(removal)
  expect((await cli('server', 'history', 'changed')).stderr).toMatch(/version 2[^]*version 3[^]*version 4/)
  const page = await open(`${url}/#/servers/changed`, keyOf('admin'))
  await expectText(card(page, 'Versions'), removal)
  await expectAccessible(page, 'changed-tools')
})

it('shows what workflows have not done', async () => {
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
  await request(`${url}/v1/workflows/blocked`, 'PUT', { steps: { wait: { signal: {} } } })
})

it('sets the secret of a webhook, shows its deliveries, and lets an approver decide without the run', async () => {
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
