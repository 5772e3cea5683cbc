/** What commands say to root on a machine that has an admin key of its own. */
import type * as Fs from 'node:fs'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { joinSteps } from '../../src/cli/commands/cluster/restore-advice.ts'
import type { Terminal } from '../../src/cli/printers/terminal.ts'
import { keyFields, SavedLogins } from '../../src/cli/saved-logins.ts'
import { FakeNode, refuse, runAgainst } from './fake-node.ts'

vi.mock('node:fs', async (original) => {
  const fs = await original<typeof Fs>()
  const onMachine = { '/etc/quorate-admin/key': true, '/etc/quorate/cluster.yaml': false }
  return { ...fs, existsSync: (file: string) => onMachine[file] ?? fs.existsSync(file) }
})

let node: FakeNode
let url = ''
let env = { HOME: '' }
beforeEach(async () => {
  node = new FakeNode()
  url = await node.open()
  node.answers.set('GET /v1/settings', { body: { departures: [] } })
  node.answers.set('POST /v1/changes/preview', refuse(404, 'not-found'))
  env = { HOME: mkdtempSync(path.join(tmpdir(), 'quorate-root-')) }
  vi.spyOn(process, 'geteuid').mockReturnValue(0)
})
afterEach(async () => {
  vi.restoreAllMocks()
  rmSync(env.HOME, { recursive: true })
  await node.close()
})

const withKey = (...args: string[]) => runAgainst(url, args, { env, machineLogin: { url, ca: undefined, key: 'key' } })

async function saveLogin() {
  const store = SavedLogins.require(env)
  const login = { urls: [url], members: [], principal: 'key:admin', isDefault: true, ...keyFields('first') }
  await store.update(url, () => login)
  // Without it, a command that has no URL would go to the default port.
  expect(store.default?.urls).toEqual([url])
}

it('gives the steps after a restore with sudo, unless root has a login', async () => {
  const terminal = { env, self: 'quorate' } as unknown as Terminal
  const command = () => joinSteps(terminal, { others: 2, isService: true, joinsByLink: true })[0][1]
  expect(command()).toBe('sudo quorate token create --uses 2')
  await saveLogin()
  expect(command()).toBe('quorate token create --uses 2')
})

it("reports the removal of this machine's node, which has revoked the key", async () => {
  node.answers.set('DELETE /v1/nodes/n2', { body: { id: 'n2' } })
  node.answers.set('GET /v1/members', refuse(401, 'unauthenticated'))
  expect(await withKey('node', 'remove', 'n2', '--force')).toMatchObject({
    code: 0,
    stderr: "removed n2; this machine's admin key has ended\n",
  })
})

it("names the machine's key when root's saved login is refused", async () => {
  await saveLogin()
  node.answers.set('GET /v1/keys', refuse(401, 'unauthenticated'))
  const { stderr } = await runAgainst(url, ['key', 'list'], { env: { ...env, QUORATE_URL: undefined } })
  expect(stderr).toContain('sudo quorate logout')
})

it('warns that a schedule ends with the machine', async () => {
  const file = path.join(env.HOME, 'tick.yaml')
  writeFileSync(file, "name: tick\nschedule: { cron: '0 6 * * *' }\nsteps: { a: { tool: s__hi } }\n")
  const applied = { name: 'tick', version: 1, steps: [], warnings: [], schedule: { upcoming: [] } }
  node.answers.set('PUT /v1/workflows/tick', { body: applied })
  const args = ['workflow', 'apply', file, '--yes', '--json']
  expect((await withKey(...args)).stderr).toContain('denied once this node is removed or replaced')
  expect(await runAgainst(url, args)).toMatchObject({ code: 0, stderr: '' })
})

it('warns that a run ends with the machine', async () => {
  node.answers.set('POST /v1/workflows/gate/runs', { body: { id: 'r1', status: 'running' } })
  const args = ['workflow', 'run', 'gate', '--detach']
  expect((await withKey(...args)).stderr).toContain('cannot finish if this node is removed or lost')
  expect(await runAgainst(url, args)).toMatchObject({ code: 0, stderr: '' })
})

it.each([['node remove n2 --dry-run'], ['node replace n2'], ['token create --replace n2']])(
  "%s names the work of that machine's key",
  async (command) => {
    const runs = ['n2', 'n3'].map((id) => ({ id: `of-${id}`, startedBy: `key:quorate:root@${id}` }))
    node.answers.set('GET /v1/members', { body: { members: [] } })
    node.answers.set('POST /v1/changes/preview', { body: { consequences: [{ text: 'the schedule of tick fails' }] } })
    for (const route of ['POST /v1/nodes/n2/replace', 'POST /v1/tokens'])
      node.answers.set(route, refuse(409, 'conflict'))
    node.answers.set('GET /v1/runs', { body: { runs } })
    const { stderr } = await runAgainst(url, command.split(' '))
    expect(stderr).toContain('the admin key of n2 ends with that node; the schedule of tick fails')
    expect(stderr).toContain('of-n2')
    expect(stderr).not.toContain('of-n3')
  },
)
