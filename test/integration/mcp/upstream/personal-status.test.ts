/** A personal server has no connection of the node's own, and its status must still follow what its callers see. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { waitFor } from '../../../wait.ts'
import { messageOf, startUpstreams, stdioServer } from './upstreams-under-test.ts'

async function run(change: object) {
  const t = await startUpstreams([])
  onTestFinished(() => t.stop())
  const { link, ...settings } = stdioServer('s', {}, 'echo')
  const server = { ...settings, credentials: { named: [], personal: ['key'] }, link: { ...link, ...change } }
  const broken = { ...server, link: { ...link, args: ['-e', 'console.error("bad key"); process.exit(1)'] } }
  let user = ''
  const find = () => {
    const open = () => ({ server: user.startsWith('bad') ? broken : server, secrets: [] })
    return { id: user, principal: { id: `key:${user}` }, version: '1', open }
  }
  Object.assign(t.providers, { accounts: { find, onChanged: () => () => undefined } })
  t.run(server)
  await waitFor('its start', () => t.statuses.find(({ status }) => status !== 'starting'))
  const callAs = (name: string) => ((user = name), t.call('s', 'pid'))
  return { t, callAs, status: () => t.upstreams.get('s').state.published }
}

it.each([
  [{ command: 'nodee' }, 'command "nodee" not found in PATH'],
  [{ command: import.meta.filename }, `command "${import.meta.filename}" is not an executable file`],
  [{ args: ['gone.mjs'] }, 'script "gone.mjs" does not exist'],
  [{ cwd: '/no/such/directory' }, 'working directory (cwd) "/no/such/directory" does not exist'],
])('fails without any call if its program is missing: %j', async (link, cause) => {
  const { status } = await run(link)
  expect(status()).toMatchObject({ status: 'failed', reason: `server s cannot be started: ${cause}` })
})

it('fails when its script disappears, and recovers when it returns', async () => {
  const directory = mkdtempSync(path.join(tmpdir(), 'personal-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const script = path.join(directory, 'server.mjs')
  writeFileSync(script, '')
  const { callAs, status } = await run({ args: [script] })
  expect(status().status).toBe('ready')
  rmSync(script)
  await callAs('ada')
  expect(status()).toMatchObject({ status: 'failed', reason: expect.stringContaining('does not exist') })
  writeFileSync(script, '')
  await waitFor('its recovery', () => status().status === 'ready')
})

it('is unhealthy while several principals fail to connect and nobody succeeds', async () => {
  const { t, callAs, status } = await run({})
  for (const user of ['bad-ada', 'bad-ada']) expect(messageOf(await callAs(user))).toContain('bad key')
  expect(status()).toMatchObject({ status: 'ready', reason: '' })
  expect(t.upstreams.listProblems('s')).toEqual([expect.stringContaining('no account is connected')])

  await callAs('bad-bob')
  expect(status()).toMatchObject({ status: 'ready', reason: expect.stringContaining('for several principals') })
  expect(status().reason).not.toMatch(/bad key|ada|bob/)

  expect((await callAs('eve')).kind).toBe('result')
  for (const user of ['bad-ada', 'bad-bob']) await callAs(user)
  expect([status().reason, t.upstreams.listProblems('s')]).toEqual(['', []])
})
