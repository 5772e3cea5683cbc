import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { fixture } from '../e2e/server-api.ts'
import { act, button, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { keyOf, request, sandbox, serversReady, sql } from './cluster.ts'

/** The server writes two of its variables here when it starts. */
const startFile = path.join(sandbox, 'started')
let cluster, url

beforeAll(async () => {
  const apiKeys = ['admin', 'operator', 'viewer'].map((role) => ({ name: role, key: keyOf(role), roles: [role] }))
  cluster = await startLocalCluster({
    nodes: 2,
    servers: { sql: { ...sql, placement: { replicas: 1 } } },
    config: {
      registry: { allowCommands: true },
      auth: { apiKeys },
      policies: [{ name: 'answer', tools: ['sql__query'], when: 'arguments.sql == "SELECT 42"', approval: {} }],
    },
  })
  url = cluster.nodes[0].url
  const env = { API_TOKEN: 'the-real-secret', GREETING: 'first-greeting' }
  const preload = path.join(sandbox, 'preload.cjs')
  writeFileSync(
    preload,
    `require('fs').writeFileSync(${JSON.stringify(startFile)}, process.env.API_TOKEN + ' ' + process.env.GREETING)`,
  )
  const { command, args } = fixture('echo')
  const echo = {
    command,
    args: ['--require', preload, ...args],
    env,
    placement: { replicas: 1 },
    rollout: { healthyMs: 200 },
  }
  await request(`${url}/v1/servers`, 'POST', { name: 'echo', ...echo, volume: false })
  await serversReady(url, 2)
})
afterAll(() => cluster?.stop())

const visit = (route, role = 'admin') => open(`${url}/#/${route}`, keyOf(role))
const api = (route, method = 'GET', body?: unknown) => request(`${url}/v1/${route}`, method, body)
/** A card of the page before has the same label, until the editor's page has replaced it. */
const editorOn = (page) => page.getByRole('textbox', { name: 'Definition', exact: true })
const replaceIn = async (field, from, to) => field.fill((await field.inputValue()).replace(from, to))

describe('a server', () => {
  const environment = () => readFileSync(startFile, 'utf8')
  const rolledOut = async (version) => {
    await expect
      .poll(() => api('servers/echo'))
      .toMatchObject({ version, updating: false, rollout: { status: 'complete' } })
  }

  it('is edited, rolled back, scaled and given a credential', async () => {
    await expectEditAndRollback()
    await expectScaleAfterConflict()
    await expectGuardedEdits()
    await expectCredential()
  })

  /** Is edited after a preview, keeps its secret, and is rolled back. */
  async function expectEditAndRollback() {
    const page = await visit('servers/echo')
    const dialog = page.getByRole('dialog')
    await button(page, 'Edit').click()
    await button(dialog, 'JSON').click()
    const definition = dialog.getByLabel('Definition')
    expect(await definition.inputValue()).not.toContain('the-real-secret')
    await replaceIn(definition, '"GREETING"', '"SALUTATION"')
    await button(dialog, 'Preview').click()
    await expectText(dialog.getByRole('alert'), 'env.SALUTATION was changed but still contains [redacted]')
    await replaceIn(definition, '"SALUTATION": "[redacted]"', '"GREETING": "second-greeting"')
    await button(dialog, 'Preview').click()
    await expectText(card(page, 'Preview'), /env.GREETING.*must be healthy.*Replaced on n\d/)
    await expectAccessible(page, 'server-edit')
    expect((await api('servers/echo')).version).toBe(1)
    await button(dialog, 'Apply').click()
    await rolledOut(2)
    expect(environment()).toBe('the-real-secret second-greeting')

    await button(card(page, 'Versions'), 'Roll back').click()
    await expectText(card(page, 'Preview'), 'env.GREETING')
    await expectAccessible(page, 'server-rollback')
    expect((await api('servers/echo')).version).toBe(2)
    await button(dialog, 'Roll back').click()
    await rolledOut(3)
    expect(environment()).toBe('the-real-secret first-greeting')
    const { records } = await api('audit?action=server.rollback')
    expect(records.map(({ target }) => target)).toEqual(['echo', 'echo (dry run)'])
  }

  /** Is scaled only after a second look if someone else's change came in between. */
  async function expectScaleAfterConflict() {
    const page = await visit('servers/echo')
    const dialog = page.getByRole('dialog')
    await button(page, 'Scale').click()
    await dialog.getByLabel('Replicas').fill('all')
    await button(dialog, 'Preview').click()
    await expectText(card(page, 'Preview'), /placement.replicas 1 not set.*Starts on/)
    await dialog.getByLabel('Replicas').fill('2')
    await button(dialog, 'Preview').click()
    await expectText(card(page, 'Preview'), 'placement.replicas 1 2')
    const { version } = await api('servers/echo', 'PATCH', { domains: ['theirs'] })
    await rolledOut(version)
    await button(dialog, 'Apply').click()
    await expectText(dialog.getByRole('alert'), 'nothing was applied')
    expect((await api('servers/echo')).desiredReplicas).toBe(1)
    await button(dialog, 'Preview').click()
    await button(dialog, 'Apply').click()
    await rolledOut(version + 1)
    await expect
      .poll(() => api('servers/echo'))
      .toMatchObject({ domains: ['theirs'], replicas: [{ status: 'ready' }, { status: 'ready' }] })
  }

  /** Asks before it discards an edit, and offers no edit that would be refused. */
  async function expectGuardedEdits() {
    const page = await visit('servers/echo')
    await button(page, 'Edit').click()
    await button(page, 'JSON').click()
    await page.getByRole('dialog').getByLabel('Definition').fill('{ "unfinished"')
    const asked = page.waitForEvent('dialog').then((question) => question.dismiss())
    await page.keyboard.press('Escape')
    await asked
    expect(await page.getByRole('dialog').getByLabel('Definition').inputValue()).toBe('{ "unfinished"')
    await page.goto(`${url}/#/servers/sql`)
    await expectText(card(page, 'Definition'), 'config reload')
    expect(await page.getByRole('button', { name: /Edit|Scale|Roll back/ }).count()).toBe(0)
    const viewer = await visit('servers/echo', 'viewer')
    await expectText(card(viewer, 'Versions'), 'healthy')
    expect(await viewer.getByRole('button', { name: /Edit|Scale|Roll back/ }).count()).toBe(0)
  }

  /** Gets a credential, which is replaced only knowingly, and is deleted. */
  async function expectCredential() {
    const page = await visit('credentials')
    const dialog = page.getByRole('dialog')
    const save = async (opener, fields: Record<string, string>) => {
      await button(page, opener).click()
      for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value)
      await button(dialog, 'Save').click()
    }
    await save('Add credential', { Name: 'licence', Value: 'first-licence-value' })
    await row(page, 'licence').waitFor()
    await api('servers/echo', 'PATCH', { env: { API_TOKEN: '${credential:licence}' } })
    await expect.poll(() => readFileSync(startFile, 'utf8')).toContain('first-licence-value')
    await expect.poll(async () => (await api('servers/echo')).updating).toBe(false)
    await save('Add credential', { Name: 'licence', Value: 'accidental-value' })
    await expectText(dialog.getByRole('alert'), 'already set')
    await expectAccessible(page, 'credential-add')
    page.once('dialog', (question) => question.accept())
    await button(dialog, 'Close').click()
    await save('Replace', { Value: 'second-licence-value' })
    await expect.poll(() => readFileSync(startFile, 'utf8')).toContain('second-licence-value')
    await expectText(row(page, 'licence'), /set echo key:admin/)
    await expectAccessible(page, 'credentials')

    const operator = await visit('credentials', 'operator')
    await row(operator, 'licence').waitFor()
    expect(await row(operator, 'licence').getByRole('button').count()).toBe(0)
    await act(row(page, 'licence'), 'Delete')
    await expectText(row(page, 'licence'), 'missing')
    await api('servers/echo', 'DELETE')
  }
})

describe('a group', () => {
  it('is created with errors by line, edited over a concurrent change, and deleted', async () => {
    const served = async () => (await api('groups/reports')).tools.map(({ name }) => name)
    const page = await visit('groups', 'operator')
    const dialog = page.getByRole('dialog')
    const definition = dialog.getByLabel('Definition', { exact: true })
    await button(page, 'New group').click()
    await dialog.getByLabel('Name').fill('reports')
    await definition.fill('tools:\n  lookup:\n    tool: sql__query\n    argumnts: { limit: 5 }\n')
    await button(dialog, 'Save').click()
    await expectText(dialog.getByLabel('Findings'), /Line 4 .*argumnts/)
    await expectAccessible(page, 'group-new')
    await replaceIn(definition, 'argumnts', 'arguments')
    await button(dialog, 'Save').click()
    await expectText(card(page, '1 tool'), /lookup.*sql__query limit/)
    await expectAccessible(page, 'group')

    await button(page, 'Edit').click()
    await replaceIn(definition, 'lookup', 'find')
    await api('groups/reports', 'PUT', { tools: { theirs: { tool: 'sql__query' } } })
    await button(dialog, 'Save').click()
    await expectText(dialog, /Current definition.*theirs.*nothing was saved/)
    expect(await served()).toEqual(['theirs'])
    await button(dialog, 'Overwrite').click()
    await expect.poll(served).toEqual(['find'])
    await link(page, '‹ All groups').click()
    await expectAccessible(page, 'groups')
    await link(page, 'reports').click()
    await act(page, 'Delete')
    await expectText(page.locator('main'), 'No groups yet')
  })
})

describe('a workflow', () => {
  const count = (table) => ({
    steps: { count: { tool: 'sql__query', arguments: { sql: `SELECT count(*) FROM ${table}` } } },
  })

  it('that fails is found on the Overview, fixed and run again', async () => {
    await api('workflows/orders', 'PUT', count('ordrs'))
    await api('workflows/orders/runs?wait=true', 'POST', {})
    await api('workflows/release', 'PUT', { steps: { review: { approval: { message: 'Ship it?' } } } })
    await api('workflows/release/runs?wait=true', 'POST', {})
    await api('tools/sql__query/call', 'POST', { arguments: { sql: 'SELECT 42' }, timeoutMs: 200 }).catch(() => 'held')
    await api('servers', 'POST', { name: 'broken', command: 'no-such-program', placement: { replicas: 1 } })
    const page = await visit('overview')
    const attention = card(page, 'Needs attention')
    await expectText(
      attention,
      /broken is down.*sql__query 1 call waiting for approval.*orders 1 run failed.*no such table/,
    )
    await expectText(attention, 'release 1 step waiting for approval')
    await expectAccessible(page, 'attention')
    await api('servers/broken', 'DELETE')
    await link(attention, 'orders').click()
    await expectText(card(page, 'Step count'), 'no such table: ordrs')

    await page.goto(`${url}/#/workflows/orders`)
    await expectText(card(page, 'Definition'), 'steps: count: tool: sql__query')
    await link(page, 'Edit').click()
    const definition = editorOn(page)
    await replaceIn(definition, 'arguments:', 'argumnts:')
    await expectText(page.getByLabel('Findings'), /Line 5 steps.count.argumnts.*did you mean "arguments"/)
    await expectAccessible(page, 'workflow-editor')
    await button(page, 'Line 5').click()
    await page.keyboard.insertText('    arguments:')
    await replaceIn(definition, 'ordrs', 'orders')
    await expectText(card(page, 'Editor').getByRole('status'), /^valid/)
    await button(page, 'Save').click()
    await expectText(page.locator('.page-header'), 'version 2')
    await button(page, 'Start run').click()
    await expectText(page.getByLabel('Run status'), 'succeeded')
    await page.getByTitle('count: succeeded').click()
    await expectText(card(page, 'Step count'), '4000')
  })

  it('is written with warnings by line, keeps its draft, and does not replace one of the same name', async () => {
    await api('workflows/taken', 'PUT', count('orders'))
    const page = await visit('workflows')
    await link(page, 'New workflow').click()
    await expectText(card(page, 'Editor').getByRole('status'), /^valid/)
    const definition = editorOn(page)
    await definition.fill('name: taken\nschedule: "0 3 * * *"\nsteps:\n  one:\n    tool: sql__qeury\n')
    await expectText(page.getByLabel('Findings'), /warning Line 5 .*sql__query/)
    await expectAccessible(page, 'workflow-new')
    await link(page, 'Tools').click()
    await expectText(page.locator('h1'), 'Tools')
    await page.goBack()
    await button(page, 'Save').click()
    await expectText(page.getByRole('alert'), 'already exists')
    expect((await api('workflows/taken')).version).toBe(1)
    await replaceIn(definition, 'taken', 'nightly')
    await button(page, 'Save').click()

    await act(page, 'Pause schedule')
    await expectText(page.locator('.page-header'), 'schedule paused')
    await expectAccessible(page, 'workflow-paused')
    expect((await api('workflows/nightly')).schedule.paused).toBe(true)
    await act(page, 'Resume schedule')
    await button(page, 'Pause schedule').waitFor()
    await expectText(page.locator('.page-header'), 'next run')
    expect((await api('workflows/nightly')).schedule.paused).toBe(false)
    await act(page, 'Delete')
    await row(page, 'taken').waitFor()
    await expect(api('workflows/nightly')).rejects.toThrow('not found')
  })

  it("replaces someone else's change only when told to", async () => {
    await api('workflows/shared', 'PUT', count('orders'))
    const page = await visit('workflows/shared?edit=yes')
    await replaceIn(editorOn(page), 'orders', 'customers')
    await api('workflows/shared', 'PUT', count('products'))
    await button(page, 'Save').click()
    await expectText(page.getByRole('alert'), 'was changed')
    await expectText(card(page, 'Their version'), 'FROM products')
    await expectAccessible(page, 'workflow-conflict')
    expect((await api('workflows/shared')).definition).toMatchObject(count('products'))
    await button(page, 'Keep my text').click()
    await button(page, 'Save').click()
    await expect.poll(async () => (await api('workflows/shared')).definition).toMatchObject(count('customers'))

    const viewer = await visit('workflows/shared?edit=yes', 'viewer')
    await expectText(card(viewer, 'Definition'), 'FROM customers')
    expect(
      await viewer
        .locator('main')
        .getByText(/^(?:Edit|Save|Delete|Start run)$/)
        .count(),
    ).toBe(0)
  })
})
