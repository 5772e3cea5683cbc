/** What a new user does in the dashboard of a cluster without authentication. */
import type { Page } from 'playwright-core'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { clientNames } from '../../src/cli/client-install/clients.ts'
import { clientSteps } from '../../src/dashboard/core/client-steps.ts'
import { fixture } from '../e2e/server-api.ts'
import { act, button, card, expectAccessible, expectText, link, open, row, stat } from './browser.ts'
import { request, serversReady, sql } from './cluster.ts'

let cluster, url

beforeAll(async () => {
  const servers = { sql: { ...sql, placement: { where: { node: 'n2' } } } }
  cluster = await startLocalCluster({ nodes: 2, servers, config: { registry: { allowCommands: true } } })
  url = cluster.node('n1').url
  await serversReady(url, 1)
})
afterAll(() => cluster?.stop())

const visit = (route: string) => open(`${url}/#/${route}`)
const api = (route: string, method = 'GET', body?: unknown) => request(`${url}/v1/${route}`, method, body)
const field = (page: Page, label: string) => page.getByLabel(label, { exact: true })
const echo = fixture('echo')

async function beginCommand(name: string): Promise<Page> {
  const page = await visit('servers')
  await button(page, 'Add server').click()
  await button(page, 'stdio').click()
  await field(page, 'Name').fill(name)
  await field(page, 'Command').fill(echo.command)
  await field(page, 'Arguments').fill(`--no-warnings "${echo.args[0]}"`)
  return page
}

const home = { home: true, bytesMax: '1GiB', exclude: ['.cache'] }

it.each([
  ['personal', { isolation: 'principal', lostState: 'notify', volume: { ...home, per: 'principal' } }],
  ['team', { volume: home }],
  ['none', { isolation: 'shared' }],
])('adds a command whose data is "%s" with the documented keys', async (choice, keys) => {
  const page = await beginCommand(choice)
  await field(page, 'Whose data does the command keep?').selectOption(choice)
  await button(page.getByRole('dialog'), 'Add server').click()
  await expectText(card(page, 'Replicas'), /n\d ready/)
  const { args, isolation, lostState, volume } = (await api(`servers/${choice}`)).definition
  expect({ args, isolation, lostState, volume }).toEqual({ args: ['--no-warnings', echo.args[0]], ...keys })
  await api(`servers/${choice}`, 'DELETE')
})

it("keeps a new server's input after Escape and in both views, with the buttons in sight", async () => {
  const page = await beginCommand('kept')
  const dialog = page.getByRole('dialog')
  await page.setViewportSize({ width: 1280, height: 800 })
  await expectAccessible(page, 'add-command')
  await dialog.getByText('Advanced').click()
  await dialog.getByText('Sandbox and network').click()
  await field(page, 'Name').focus()
  expect(await button(dialog, 'Add server').evaluate((each) => each.getBoundingClientRect().bottom)).toBeLessThan(780)
  await expectAccessible(page, 'add-command-advanced')
  // Playwright declines the question.
  for (let presses = 0; presses < 3; presses += 1) await page.keyboard.press('Escape')
  await button(dialog, 'JSON').click()
  expect(JSON.parse(await field(page, 'Entry').inputValue())).toMatchObject({ command: echo.command })
  await field(page, 'Entry').fill('{"mcpServers": {"a": {"command": "npx", "args": ["-y", "a"], "timeoutMs": 5}}}')
  await button(dialog, 'stdio').click()
  await expect.poll(() => field(page, 'Arguments').inputValue()).toBe('-y\na')
  await field(page, 'Command').fill('bunx')
  await button(dialog, 'JSON').click()
  expect(JSON.parse(await field(page, 'Entry').inputValue())).toEqual({
    command: 'bunx',
    args: ['-y', 'a'],
    timeoutMs: 5,
  })
  page.once('dialog', (question) => question.accept())
  await page.keyboard.press('Escape')
  await dialog.waitFor({ state: 'detached' })
})

it("carries a tool's arguments from the JSON to the form, and says if some do not fit", async () => {
  const page = await visit('tools/sql__query')
  await button(page, 'JSON').click()
  await field(page, 'JSON input').fill('{"sql": "SELECT 1", "limit": 2}')
  await button(page, 'Form').click()
  expect([await field(page, 'sql').inputValue(), await field(page, 'limit').inputValue()]).toEqual(['SELECT 1', '2'])
  expect(await page.getByText('cannot show all').count()).toBe(0)
  await button(page, 'JSON').click()
  await field(page, 'JSON input').fill('{"sql": "SELECT 2", "undeclared": true}')
  await button(page, 'Form').click()
  await expectText(card(page, 'Arguments'), 'cannot show all')
  await expectAccessible(page, 'tool-from-json')
})

it('gives the command for the chosen client, and copies it', async () => {
  expect(clientNames).toEqual(expect.arrayContaining(Object.values(clientSteps).map(({ id }) => id)))
  const page = await visit('setup')
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write'])
  await field(page, 'Client').selectOption('Cursor')
  await button(card(page, 'With the quorate command'), 'Copy').click()
  await expectText(page.locator('.toast'), 'Copied')
  expect(await page.evaluate('navigator.clipboard.readText()')).toMatch(/^quorate client install cursor --url /)
  await expectAccessible(page, 'setup-cursor')
})

it('shows why a server does not start, leads to its page, and keeps that version as failed', async () => {
  // After three failures it would move, and a version that is just starting on another node stays unverified.
  const placement = { where: { node: 'n1' } }
  await api('servers', 'POST', { name: 'mistyped', command: echo.command, args: ['/no/such/server.js'], placement })
  const page = await visit('')
  await expectText(row(page, /is down/), 'Cannot find module')
  expect(
    await row(page, /is down/)
      .locator('.clamp')
      .count(),
  ).toBe(0)
  await expectAccessible(page, 'overview-failed')
  await link(page, 'the server’s page').click()
  await expectText(page.locator('h1'), 'mistyped')
  await button(page, 'Edit').click()
  await field(page, 'Arguments').fill(echo.args.join('\n'))
  await button(page, 'Preview').click()
  await button(page, 'Apply').waitFor()
  expect(await card(page, 'Preview').evaluate((each) => each.getBoundingClientRect().bottom)).toBeLessThan(750)
  await button(page, 'Apply').click()
  await expectText(card(page, 'Replicas'), /n\d ready/)
  await expectText(card(page, 'Versions'), /1 failed on n\d: .*Cannot find module/)
  expect(await button(page, 'Roll back').count()).toBe(0)
  await expectAccessible(page, 'versions-failed')
  await api('servers/mistyped', 'DELETE')
})

it('does not show the items of a step as its attempts', async () => {
  const each = { forEach: '${{ [1, 2, 3] }}', tool: 'sql__query', arguments: { sql: 'SELECT 1' } }
  await api('workflows/three', 'PUT', { steps: { each } })
  const { id } = await api('workflows/three/runs?wait=true', 'POST', {})
  const page = await visit(`runs/${id}?step=each`)
  await expectText(card(page, 'Step each'), 'Show 3 in the timeline')
  expect(await card(page, 'Step each').innerText()).not.toContain('Attempts')
  await expectAccessible(page, 'step-of-three')
})

it('gives a new server a volume under Advanced', async () => {
  const page = await beginCommand('stored')
  const dialog = page.getByRole('dialog')
  await dialog.getByText('Advanced').click()
  await field(page, 'Volume').selectOption('true')
  await button(dialog, 'Add server').click()
  await page.waitForURL(/servers\/stored/)
  expect((await api('servers/stored')).definition.volume).toEqual({ home: true })
  await api('servers/stored', 'DELETE')
})

it('warns before it drains its own node, links to another one, and shows what then fails', async () => {
  const page = await open(`${cluster.node('n2').url}/#/nodes/n2`)
  const dialog = page.getByRole('dialog')
  await button(page, 'Drain').click()
  await expectText(dialog, /This page is served by n2.*Open n1.*sql becomes unavailable: it can run only on n2/)
  await expectAccessible(page, 'drain-own')
  expect((await api('members')).members[1].draining).toBe('no')
  await button(dialog, 'Drain').click()
  await expectText(page.locator('.page-header'), 'drained')
  expect(await link(page, 'Open n1').getAttribute('href')).toBe(`${url}/#/nodes/n2`)
  await expectAccessible(page, 'drained-own')

  for (let sent = 0; sent < 10; sent += 1)
    await expect(api('tools/sql__sales_report/call', 'POST', {})).rejects.toThrow(/drain/)
  const other = await visit('usage?by=tool')
  await expectText(row(other, 'sql__sales_report'), /^sql__sales_report 10 10 /)
  await expectAccessible(other, 'usage-drained')
  await other.goto(`${url}/#/servers/sql`)
  await expectText(other.locator('main'), /Not serving: on n2: its node is drained.*Serving 0 \/ 1/)
  await other.goto(`${url}/#/`)
  await expectText(stat(other, 'Failure tolerance'), '2 of 2 voters alive, 1 drained')
  await expectText(other.locator('.page-header'), `${url}/mcp`)

  await act(page, 'Undrain')
  await link(page, 'Open n1').waitFor({ state: 'detached' })
  await expect.poll(async () => (await api('servers/sql')).isServing).toBe(true)
})
