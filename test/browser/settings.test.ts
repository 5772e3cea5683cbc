import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { button, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { keyOf, request, sandbox, sql } from './cluster.ts'
import { execCli } from '../e2e/built-cli.ts'

const markup = '<img src="x" onerror="document.title=1"><b>bold</b>'
let cluster, url

beforeAll(async () => {
  const apiKeys = ['admin', 'operator'].map((role) => ({ name: role, key: keyOf(role), roles: [role] }))
  const roles = { analyst: { tools: ['sql__*'], rateLimit: { requests: 100 } }, support: { prompts: ['*'] } }
  const policies = [{ name: 'review', tools: ['sql__*'], when: 'has(arguments.sql)', approval: { roles: ['admin'] } }]
  const config = { auth: { apiKeys, roles }, policies, registry: { allowCommands: true } }
  cluster = await startLocalCluster({ nodes: 1, servers: { sql }, config })
  url = cluster.nodes[0].url
})
afterAll(() => cluster?.stop())

const visit = (route, role = 'admin') => open(`${url}/#/${route}`, keyOf(role))
const api = (route, method = 'GET', body?: unknown) => request(`${url}/v1/${route}`, method, body)

it('shows admins the settings in force with their sources, and follows changes', async () => {
  const page = await visit('settings')
  const roles = card(page, 'Roles')
  await expectText(roles, /analyst Tools sql__\* Rate limit 100 in 1m 0s file of n1; not stored/i)
  await expectText(card(page, 'Policies'), /review sql__\* .*has\(arguments.sql\) Needs approval by admin file of n1/)
  await expectText(card(page, 'What would leave with a node'), 'auth.roles.analyst')

  const sections = {
    'auth.roles': { analyst: { tools: ['*'] }, support: { prompts: ['*'] }, reader: { resources: [markup] } },
    policies: [{ name: 'freeze', tools: ['sql__query'], deny: markup, mode: 'report' }],
    alerts: { webhook: { url: 'http://127.0.0.1:9/hook', headers: { Authorization: 'Bearer the-secret' } } },
  }
  await api('settings', 'PATCH', { sections })
  await expectText(row(page, /^analyst/), 'overrides another stored value')
  await expectText(row(page, /^support/), 'also stored')
  await expectText(row(page, /^reader/), `${markup} stored`)
  await expectText(row(page, /^freeze/), `Denies: ${markup} Only reported`)
  await expectText(row(page, /^alerts/), 'webhook')
  await expectText(page.locator('.notice'), 'analyst')
  expect(await page.innerText('main')).not.toContain('the-secret')
  expect(await page.locator('main img, main b').count()).toBe(0)
  await expectAccessible(page, 'settings')

  const operator = await visit('settings', 'operator')
  await expectText(operator.locator('main'), 'Not permitted')
})

it('lists what the rotation of a leaked key has ended', async () => {
  const { key } = await api('keys', 'POST', { name: 'ada', roles: ['admin'] })
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  await fetch(`${url}/v1/invitations`, { method: 'POST', headers, body: '{"name":"eve","roles":["client"]}' })
  const page = await open(`${url}/#/setup`, key)
  await button(page, 'Rotate my key').click()
  await page.getByLabel('The key has leaked').check()
  await button(page.getByRole('dialog'), 'Rotate').click()
  await expectText(page.locator('main'), /Ended: .*eve/)
})

it('warns before each change of what apply manages, and of nothing else', async () => {
  const files = {
    'team.json': {
      mcpServers: { orders: { ...sql, state: 'stateless' } },
      groups: { support: { instructions: 'Orders' } },
    },
    'nightly.json': { name: 'nightly', steps: { sales: { tool: 'sql__sales_report' } } },
  }
  for (const [name, content] of Object.entries(files)) writeFileSync(path.join(sandbox, name), JSON.stringify(content))
  const env = { QUORATE_URL: url, QUORATE_API_KEY: keyOf('admin') }
  await execCli(['apply', ...Object.keys(files), '--owner', markup], {
    cwd: sandbox,
    env,
  })
  const page = await visit('servers', 'operator')
  const dialog = page.getByRole('dialog')
  const warning = (kind: string) => `manages this ${kind} for the owner ${markup}. The next apply will undo`
  const changes = [
    ['server', 'orders', ['Edit', 'Scale', 'Disable', 'Remove']],
    ['group', 'support', ['Edit', 'Delete']],
    ['workflow', 'nightly', ['Delete']],
  ] as const
  for (const [kind, name, labels] of changes) {
    await page.goto(`${url}/#/${kind}s/${name}`)
    await expectText(page.locator('h1'), name)
    for (const label of labels) {
      await button(page, label).click()
      await expectText(dialog, warning(kind))
      if (label === 'Remove') await expectAccessible(page, 'managed')
      await button(dialog, 'Close').click()
    }
  }
  await link(page, 'Edit').click()
  await expectText(page.locator('main'), warning('workflow'))

  await api('groups/by-hand', 'PUT', { instructions: 'Orders' })
  await page.goto(`${url}/#/groups/by-hand`)
  await Promise.all([page.waitForResponse(/v1\/managed/), button(page, 'Delete').click()])
  await expectText(dialog, 'cannot be undone')
  expect(await dialog.innerText()).not.toContain('manages')
})
