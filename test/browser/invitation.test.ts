import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { fixture } from '../e2e/server-api.ts'
import { waitFor } from '../wait.ts'
import { act, button, card, expectAccessible, expectText, open, row } from './browser.ts'
import { keyOf } from './cluster.ts'

let cluster, url

beforeAll(async () => {
  const auth = { apiKeys: [{ name: 'admin', key: keyOf('admin'), roles: ['admin'] }], authorizationServer: true }
  cluster = await startLocalCluster({ nodes: 1, servers: { echo: fixture('echo') }, config: { auth } })
  url = cluster.nodes[0].url
  const headers = { authorization: `Bearer ${keyOf('admin')}` }
  const isOffered = async () => (await (await fetch(`${url}/v1/offer`, { headers })).text()).includes('echo')
  await waitFor('the server', isOffered, 60_000, 300)
})
afterAll(() => cluster?.stop())

it('leads from an invitation to a key and the steps for each client, once', async () => {
  const admin = await open(`${url}/#/keys`, keyOf('admin'))
  await act(admin, 'Invite', { Name: 'ada', Roles: 'client' })
  const link = await admin.getByLabel('Link', { exact: true }).inputValue()
  await expectText(card(admin, 'Invitations'), /ada pending/)

  const page = await open(link)
  await expectText(page.locator('main'), 'invites you as ada (client)')
  await expectAccessible(page, 'invitation')
  await button(page, 'Get my key').click()
  const first = await page.getByLabel('Secret').inputValue()
  await page.getByLabel('Client', { exact: true }).selectOption('Codex')
  await expectText(card(page, 'By hand'), `url = "${url}/mcp"`)
  await page.getByRole('checkbox', { name: 'echo' }).check()
  await page.getByRole('checkbox', { name: 'Tool search' }).check()
  await expectText(card(page, 'With the quorate command'), '--servers echo --search')
  await expectText(card(page, 'By hand'), `url = "${url}/mcp?servers=echo&discovery=search"`)
  await expectAccessible(page, 'setup')
  await expectText((await open(link)).getByRole('alert'), 'has been used')

  await button(page, 'Rotate my key').click()
  await button(page.getByRole('dialog'), 'Rotate').click()
  await expect.poll(() => page.getByLabel('Secret').inputValue()).not.toBe(first)
  await page.goto(url)
  await expectText(page.locator('h1'), 'Set up a client')

  await button(row(admin, 'in a file'), 'Revoke').click()
  await expectText(admin.getByRole('dialog'), /This deletes.*last admin key/)
})

it('shows a person, changes their roles and removes them', async () => {
  const page = await open(`${url}/#/keys`, keyOf('admin'))
  await act(page, 'Create key', { Name: 'bob', Roles: 'client' })
  await page.getByLabel('Secret').waitFor()
  await page.goto(`${url}/#/people`)
  await expectText(card(page, 'Keys and users'), /key:bob bob active client/)
  await expectAccessible(page, 'people')
  await page.getByRole('link', { name: 'key:bob' }).click()
  await act(page, 'Change roles', { Roles: 'viewer' })
  await expectText(card(page, 'Person'), /Roles viewer/i)
  await expectAccessible(page, 'person')
  await act(page, 'Remove')
  await expectText(card(page, 'Person'), /by key:admin/)
})
