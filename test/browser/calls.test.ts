/** From an error chart to the cause of a failed call, and on to its replay. */
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { button, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { files, keyOf, request, serversReady, sql } from './cluster.ts'
import { openClient } from '../library/helpers.ts'

let cluster, url
const callTool = (name, args) => request(`${url}/v1/tools/${name}/call`, 'POST', { arguments: args })
const latestId = async (query) => (await request(`${url}/v1/calls?${query}`)).calls[0].id

beforeAll(async () => {
  const apiKeys = ['admin', 'operator', 'viewer', 'client'].map((role) => ({
    name: role,
    key: keyOf(role),
    roles: [role],
  }))
  const policies = [{ name: 'ask', tools: ['sql__execute'], approval: {} }]
  const config = { auth: { apiKeys }, policies, calls: { payloads: true, recentMax: 10 } }
  cluster = await startLocalCluster({ nodes: 1, servers: { files, sql }, config })
  url = cluster.nodes[0].url
  await serversReady(url, 2)
  await callTool('files__read', { path: '<b>missing.txt' })
  await callTool('sql__query', { sql: 'SELECT * FROM nowhere' })
  for (let count = 0; count < 20; count++) await callTool('sql__query', { sql: 'SELECT 1' })
})
afterAll(() => cluster?.stop())

it('finds the cause of a failed call from the error chart, and replays the call once that is fixed', async () => {
  const page = await open(`${url}/#/overview`, keyOf('operator'))
  await link(card(page, 'Error rate'), 'Failed calls').click()
  await expectText(card(page, 'Recent calls'), /sql__query error .*nowhere.* files__read error .*<b>missing\.txt/)
  await expectAccessible(page, 'calls')
  await link(row(page, 'missing.txt'), 'files__read').click()
  await expectText(card(page, 'Error'), '<b>missing.txt')
  await expectText(card(page, 'Details'), 'key:admin')
  await expectAccessible(page, 'call')

  await callTool('files__write', { path: '<b>missing.txt', content: 'here now' })
  await link(page, 'Replay').click()
  await expect.poll(() => page.getByLabel('JSON input').inputValue()).toContain('<b>missing.txt')
  await expectAccessible(page, 'replay')
  await button(page, 'Call tool').click()
  await expectText(card(page, 'Result'), 'here now')
})

it("links a server's chart to its own failures, and hides their text from a viewer", async () => {
  const page = await open(`${url}/#/servers/sql`, keyOf('viewer'))
  await link(card(page, 'Error rate'), 'Failed calls').click()
  await expectText(card(page, 'Recent calls'), 'sql__query error tool-error')
  expect(await card(page, 'Recent calls').innerText()).not.toMatch(/files__read|nowhere/)
  await link(page, 'sql__query').click()
  await expectText(card(page, 'Error'), 'needs the operate permission')
})

it('does not replay a masked argument', async () => {
  await callTool('files__write', { path: 'login.txt', content: 'password=hunter2' })
  const id = await latestId('tool=files__write')
  const page = await open(`${url}/#/tools/files__write?replay=${id}`, keyOf('operator'))
  await expect.poll(() => page.getByLabel('JSON input').inputValue()).toContain('password=[redacted]')
  await button(page, 'Call tool').click()
  await expectText(page.getByRole('alert'), 'Replace the masked values first')
  expect(await latestId('tool=files__write')).toBe(id)
})

it("shows a node's log", async () => {
  const page = await open(`${url}/#/nodes/n1?q=node-started`, keyOf('operator'))
  await expectText(card(page, 'Log'), /info node-started/)
})

it('shows a client its own calls in a chosen range, and those that it gave up', async () => {
  const { client } = await openClient(`${url}/mcp`, { user: keyOf('client') })
  await client.callTool({ name: 'files__read', arguments: { path: 'mine.txt' } })
  await expect(client.callTool({ name: 'files__gone' })).rejects.toThrow('Unknown tool')
  const held = client.callTool({ name: 'sql__execute', arguments: { sql: 'SELECT 1' } }, undefined, { timeout: 1000 })
  await expect(held).rejects.toThrow('timed out')
  const page = await open(`${url}/#/calls?outcome=failed`, keyOf('client'))
  await page.getByLabel('Time range').selectOption('Last hour')
  await page.getByLabel('Time range').selectOption('Custom range')
  await expectText(card(page, 'Recent calls'), /Unknown tool: files__gone.*mine\.txt/)
  await expectText(card(page, 'Latest cancelled calls'), /sql__execute cancelled .*timed out/)
  expect(await card(page, 'Recent calls').innerText()).not.toContain('nowhere')
  await expectAccessible(page, 'own-calls')
  await page.getByLabel('From').fill('2099-01-01T14:03')
  await expectText(card(page, 'Recent calls'), 'No calls found')
  expect(decodeURIComponent(page.url())).toContain(`since=${new Date('2099-01-01T14:03').toISOString()}`)
})
