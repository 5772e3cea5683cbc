import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { act, button, card, expectAccessible, expectText, link, open, row } from './browser.ts'
import { keyOf, request, sandbox, serversReady } from './cluster.ts'
import { execCliSync } from '../e2e/built-cli.ts'

const published = (name) => ({
  command: process.execPath,
  args: [path.resolve(import.meta.dirname, `../../node_modules/@modelcontextprotocol/server-${name}/dist/index.js`)],
  env: { MEMORY_FILE_PATH: path.join(sandbox, 'memory.jsonl') },
  placement: { where: { node: 'n1' } },
})
let cluster, url

beforeAll(async () => {
  const apiKeys = ['admin', 'operator', 'viewer'].map((role) => ({ name: role, key: keyOf(role), roles: [role] }))
  const servers = { everything: published('everything'), memory: published('memory') }
  cluster = await startLocalCluster({ nodes: 3, servers, config: { auth: { apiKeys } } })
  url = cluster.nodes[0].url
  await serversReady(url, 2)
})
afterAll(() => cluster?.stop())

const visit = (route, role = 'admin') => open(`${url}/#/${route}`, keyOf(role))
const api = (route, method = 'GET', body?: unknown) => request(`${url}/v1/${route}`, method, body)
const as = (key, route) => fetch(`${url}/v1/${route}`, { headers: { authorization: `Bearer ${key}` } })

describe('access', () => {
  it('creates a key that works, shows it once and revokes it', async () => {
    const page = await visit('keys')
    await act(page, 'Create key', { Name: 'ci/deploy', Roles: 'veiwer' })
    const dialog = page.getByRole('dialog')
    await expectText(dialog.getByRole('alert'), /unknown role.*viewer/)
    await dialog.getByLabel('Roles').fill('viewer, client')
    await dialog.getByLabel('Expires after').selectOption('7 days')
    await button(dialog, 'Create key').click()
    const key = await page.getByLabel('Secret').inputValue()
    expect(await (await as(key, 'whoami')).json()).toMatchObject({
      principal: 'key:ci/deploy',
      roles: ['viewer', 'client'],
    })
    const { createdAt, expiresAt } = (await api('keys')).keys.find(({ name }) => name === 'ci/deploy')
    expect(expiresAt - createdAt).toBe(7 * 86_400_000)
    await expectAccessible(page, 'keys')
    await button(page, 'Done').click()
    expect(await page.getByLabel('Secret').count()).toBe(0)
    await act(row(page, 'ci/deploy'), 'Revoke')
    await expect.poll(async () => (await as(key, 'whoami')).status).toBe(401)
  })

  it('creates and revokes a join token', async () => {
    const page = await visit('nodes')
    await link(page, 'Add a node').click()
    await act(page, 'Create token', { Note: 'rack 7', Uses: '2' })
    const secret = await page.getByLabel('Secret').inputValue()
    const [token] = (await api('tokens')).tokens
    expect(token).toMatchObject({ note: 'rack 7', usesMax: 2, status: 'usable' })
    expect(secret).toContain(token.id)
    await expectText(page.locator('pre'), /--join '127.0.0.1:\d+/)
    await expectAccessible(page, 'tokens')
    await act(row(page, 'rack 7'), 'Revoke')
    await expect.poll(async () => (await api('tokens')).tokens[0].status).toBe('revoked')
  })
})

describe('what clients see', () => {
  it('reads a resource and a template, and renders a prompt', async () => {
    const page = await visit('resources?q=architecture')
    await page.locator('tbody a').first().click()
    await expectText(card(page, 'Contents'), '# Everything Server')
    await expectAccessible(page, 'resource')
    await link(page, '‹ All resources').click()
    await expectAccessible(page, 'resources')
    await row(page, 'dynamic/text').getByRole('link').click()
    await button(page, 'Read').click()
    await expectText(page.getByRole('alert'), 'Replace each part')
    await page.getByLabel('URI').fill('demo://resource/dynamic/text/7')
    await button(page, 'Read').click()
    await expectText(card(page, 'Contents'), 'Resource 7')

    await link(page, 'Prompts').click()
    await expectAccessible(page, 'prompts')
    await link(page, 'everything__args-prompt').click()
    await page.getByLabel('city', { exact: true }).fill('<b>Oslo</b>')
    await button(page, 'Render prompt').click()
    await expectText(card(page, 'Messages'), /user.*<b>Oslo<\/b>/)
    await expectAccessible(page, 'prompt')
  })

  it('starts an array argument with a skeleton that only needs its values', async () => {
    const page = await visit('tools/memory__create_entities')
    const entities = page.getByLabel('entities', { exact: true })
    expect(JSON.parse(await entities.inputValue())).toEqual([{ name: '', entityType: '', observations: [''] }])
    await entities.fill((await entities.inputValue()).replace('""', '"Ada"'))
    await button(page, 'Call tool').click()
    await expectText(card(page, 'Result'), 'Ada')
    await expectAccessible(page, 'skeleton')
  })

  it('ends a session', async () => {
    const client = new Client({ name: 'desk-agent', version: '2.0' })
    const requestInit = { headers: { authorization: `Bearer ${keyOf('operator')}` } }
    await client.connect(new StreamableHTTPClientTransport(new URL(`${url}/mcp`), { requestInit }))
    onTestFinished(() => client.close())
    const page = await visit('sessions', 'operator')
    await expectAccessible(page, 'sessions')
    await act(row(page, 'desk-agent'), 'End session')
    await expectText(page.locator('main'), 'No sessions')
    await expect(client.listTools()).rejects.toThrow(/session/i)
  })

  it('adds, edits and deletes a value, keeps its digits, and notices a concurrent change', async () => {
    const [key, value] = ['team/ü?#%', '{"id":9007199254740993,"rate":0.1234567890123456789,"on":true}']
    const route = `kv/${encodeURIComponent(key)}`
    const stored = async () => (await as(keyOf('admin'), route)).text()
    const page = await visit('kv', 'operator')
    const dialog = page.getByRole('dialog')
    await button(page, 'Add entry').click()
    await dialog.getByLabel('Key').fill(key)
    await dialog.getByLabel('Value').fill(value)
    await button(dialog, 'Save').click()
    await button(row(page, key), 'Edit').click()
    await dialog.getByLabel('Value').fill((await dialog.getByLabel('Value').inputValue()).replace('true', 'false'))
    await api(route, 'PUT', 'theirs')
    await button(dialog, 'Save').click()
    await expectText(dialog, /Current value "theirs".*nothing was saved/)
    await expectAccessible(page, 'kv-conflict')
    expect(await stored()).toContain('theirs')
    await button(dialog, 'Overwrite').click()
    await expect.poll(stored).toContain(value.replace('true', 'false'))
    await expectText(page.locator('tbody'), '"on":false')
    await expectAccessible(page, 'kv')
    await act(row(page, key), 'Delete')
    await expect.poll(stored).toContain('not-found')
  })
})

describe('nodes', () => {
  const members = async () => (await api('raft')).voters

  it('are managed by the roles that may, from a transfer of leadership to their removal', async () => {
    await expectActionsByRole()
    await expectTransfer()
    await expectRemovals()
  })

  /** Offers each role only what it may do. */
  async function expectActionsByRole() {
    await api('kv/seen', 'PUT', 1)
    const operator = await visit('nodes/n3', 'operator')
    await button(operator, 'Drain').waitFor()
    expect(await button(operator, 'Remove').count()).toBe(0)
    const viewer = await visit('', 'viewer')
    for (const [route, text] of Object.entries({
      nodes: '3 nodes',
      'nodes/n3': 'Free disk',
      kv: 'seen',
      keys: 'Not permitted',
      tokens: 'Not permitted',
      'prompts/everything__args-prompt': 'does not allow',
      'resources/demo%3A%2F%2Fx': 'does not allow',
    })) {
      await viewer.goto(`${url}/#/${route}`)
      await expectText(viewer.locator('main'), text)
      expect(await viewer.locator('main :is(button:not(.link), .button)').allInnerTexts(), route).toEqual([])
    }
  }

  /** Transfers leadership from a page that a follower serves. */
  async function expectTransfer() {
    await api('raft/transfer', 'POST', { to: 'n2', forward: true })
    const page = await visit('nodes/n3', 'operator')
    await act(page, 'Transfer leadership')
    await expect.poll(async () => (await api('raft')).leader).toBe('n3')
    await api('raft/transfer', 'POST', { to: 'n1', forward: true })
  }

  /** Removes a dead node and a running one. */
  async function expectRemovals() {
    await cluster.node('n3').kill('SIGKILL')
    const page = await visit('nodes/n3')
    await expectText(page.locator('.page-header'), 'down')
    await act(page, 'Remove')
    await expect.poll(members).toEqual(['n1', 'n2'])
    await link(page, 'n2').click()
    await act(page, 'Remove')
    await expect.poll(members).toEqual(['n1'])
  }

  it('downloads a backup that is whole', async () => {
    const page = await visit('nodes')
    const [download] = await Promise.all([page.waitForEvent('download'), act(page, 'Download backup')])
    expect(download.suggestedFilename()).toMatch(/^quorate-.*\.snapshot$/)
    const facts = execCliSync(['snapshot', 'inspect', await download.path(), '--json'])
    expect(String(facts)).toContain((await api('raft')).clusterId)
  })
})
