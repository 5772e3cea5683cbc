/** Ranges of time and changed tools, on the dashboard and in the CLI. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { button, card, expectAccessible, expectText, open } from './browser.ts'
import { files, keyOf, request, serversReady, sql } from './cluster.ts'

let cluster, url

function cli(...words: string[]) {
  const env = { ...process.env, QUORATE_URL: url, QUORATE_API_KEY: keyOf('admin') }
  return promisify(execFile)(process.execPath, ['dist/cli/main.js', ...words], { env })
}

beforeAll(async () => {
  const apiKeys = ['admin', 'viewer'].map((role) => ({ name: role, key: keyOf(role), roles: [role] }))
  const config = { auth: { apiKeys }, registry: { allowCommands: true } }
  cluster = await startLocalCluster({ nodes: 1, servers: {}, config })
  url = cluster.nodes[0].url
  await request(`${url}/v1/servers`, 'POST', { name: 'data', command: sql.command, args: sql.args })
  await serversReady(url, 1)
  await request(`${url}/v1/tools/data__query/call`, 'POST', { arguments: { sql: 'SELECT * FROM nowhere' } })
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
  const steps = { one: { tool: 'data__query', arguments: { sql: 'SELECT 1' } } }
  await request(`${url}/v1/workflows/job`, 'PUT', { name: 'job', schedule: { cron: '0 2 * * *', paused: true }, steps })
  await cli('workflow', 'run', 'job')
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
  const target = ['--', files.command, ...files.args]
  const removal = /removed .*query.*\s+used in the 30 days before by key:admin/
  expect((await cli('server', 'update', 'data', ...target)).stderr).toMatch(removal)
  expect((await cli('server', 'rollback', 'data')).stderr).toMatch(/with version 3[^]*added .*query/)
  expect((await cli('server', 'update', 'data', '--force', ...target)).stderr).toMatch(removal)
  expect((await cli('server', 'history', 'data')).stderr).toMatch(/version 2[^]*version 3[^]*version 4/)
  const page = await open(`${url}/#/servers/data`, keyOf('admin'))
  await expectText(card(page, 'Versions'), removal)
  await expectAccessible(page, 'changed-tools')
})
