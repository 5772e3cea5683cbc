import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { button, expectAccessible, expectText, open, stat } from './browser.ts'
import { request, serversReady } from './cluster.ts'

const echo = { command: process.execPath, args: [path.resolve(import.meta.dirname, '../fixtures/echo.mjs')] }

it('shows the plan before a drain, and afterwards why a server does not serve', async () => {
  const cluster = await startLocalCluster({
    nodes: 2,
    servers: { pinned: { ...echo, placement: { where: { node: 'n2' } } } },
    config: { registry: { allowCommands: true } },
  })
  onTestFinished(() => cluster.stop())
  const { url } = cluster.node('n1')
  await serversReady(url, 1)
  const page = await open(`${url}/#/nodes/n2`)
  const dialog = page.getByRole('dialog')
  await button(page, 'Drain').click()
  await expectText(dialog, 'pinned becomes unavailable: it can run only on n2')
  await expectAccessible(page, 'drain')
  expect((await request(`${url}/v1/members`)).members[1].draining).toBe('no')
  await button(dialog, 'Drain').click()
  await expectText(page.locator('.page-header'), 'drained')

  await page.goto(`${url}/#/servers/pinned`)
  await expectText(page.locator('main'), /Not serving: on n2: its node is drained.*Serving 0 \/ 1/)
  await page.goto(`${url}/#/`)
  await expectText(stat(page, 'Failure tolerance'), '2 of 2 voters alive, 1 drained')
  await expectText(page.locator('.page-header'), `${url}/mcp`)

  await page.goto(`${url}/#/servers`)
  await button(page, 'Add server').click()
  await button(dialog, 'stdio').click()
  const fields = { Name: 'stored', Command: echo.command, Arguments: echo.args[0] }
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value)
  await dialog.getByText('Advanced').click()
  await dialog.getByLabel('Volume', { exact: true }).selectOption('true')
  await button(dialog, 'Add server').click()
  await page.waitForURL(/servers\/stored/)
  expect((await (await fetch(`${url}/v1/servers/stored`)).json()).definition.volume).toEqual({ home: true })
})
