import { expect, it } from 'vitest'
import { adminKey, restoreBackup } from '../world/cluster.ts'
import { analyst, apiKeys, jwt, login, noDrop, play } from './team.ts'

const declare = (file) => Object.assign(file, { auth: { apiKeys, roles: { analyst }, jwt, login }, policies: [noDrop] })
const asInitWroteIt = (file) => (delete file.policies, (file.auth = { apiKeys }))
const onlyInN1 = { configure: ({ id, config }) => id === 'n1' && declare(config) }
const keys = ['auth.jwt', 'auth.login', 'auth.roles.analyst', 'policies.no-drop']
const all = (origin) => Object.fromEntries(keys.map((key) => [key, origin]))

async function expectInForce(cluster, { allowed }) {
  expect(await allowed()).toBe('ada read, bob read')
  for (const { parts } of cluster.machines) expect(parts.access.policies.loginSettings()).toMatchObject({ jwt, login })
}

it.each([
  ['its disk is replaced', (cluster, { replace }) => replace(cluster.machine('n1'), asInitWroteIt)],
  ['a backup is restored', (cluster) => (asInitWroteIt(cluster.machine('n1').config), restoreBackup(cluster))],
  ['a backup is restored without it', (cluster) => (cluster.machines.shift().kill(), restoreBackup(cluster))],
])("keeps what only a node's file has declared when %s, until that is adopted", (_, lose) =>
  play(async (cluster, team) => {
    await cluster.time.sleep(2000)
    await lose(cluster, team)
    await cluster.time.sleep(3000)
    await expectInForce(cluster, team)
    expect(await team.origins()).toEqual(all('lost-file n1'))
    await team.warned(
      /only the lost file of n1 has .*auth\.roles\.analyst.*policies\.no-drop.*"quorate config adopt --node n1"/,
    )
    await team.reload(cluster.machine('n2'), (file) => (file.policies = []))
    await cluster.machines[0].terminate()
    await cluster.start()
    await expectInForce(cluster, team)

    const other = await cluster.admin('PUT /settings/auth.roles?dryRun=true', { analyst: {} })
    expect(other.overridden).toEqual([{ key: 'auth.roles.analyst', files: ['n1 (lost)'] }])
    expect(await cluster.admin('POST /settings/adopt', { node: 'n1' })).toMatchObject({ warnings: [], overridden: [] })
    expect(await team.origins()).toEqual(all('stored'))
    await expectInForce(cluster, team)
    expect(await team.warnings()).not.toMatch(/lost|polic|role/)
    await cluster.admin('DELETE /settings/policies')
    expect(await team.allowed()).toBe('ada read, bob read, bob drop')
  }, onlyInN1),
)

it('keeps what all files have declared when all are lost at once', () =>
  play(
    async (cluster, team) => {
      await cluster.time.sleep(2000)
      for (const { config } of cluster.machines) asInitWroteIt(config)
      await restoreBackup(cluster)
      await cluster.time.sleep(5000)
      await expectInForce(cluster, team)
      await team.warned(/only the lost file of n\d/)
    },
    { configure: ({ config }) => declare(config) },
  ))

it.each([
  ['the node returns with its file', onlyInN1, () => undefined],
  ['the other files have the same', { configure: ({ config }) => declare(config) }, asInitWroteIt],
])('keeps no lost file if %s, so that an edit still removes a setting', (_, options, edit) =>
  play(async (cluster, team) => {
    await cluster.time.sleep(2000)
    await team.replace(cluster.machine('n1'), edit)
    await cluster.time.sleep(3000)
    await team.quiet()
    await expectInForce(cluster, team)
    for (const machine of cluster.machines) await team.reload(machine, asInitWroteIt)
    expect([await team.origins(), await team.allowed()]).toEqual([{}, 'bob read, bob drop'])
  }, options),
)

it('does not call a setting lost that other files have, while the replaced node is awaited', () =>
  play(
    async (cluster, team) => {
      const n1 = cluster.machine('n1')
      await cluster.time.sleep(2000)
      await team.reload(n1, (file) => (file.auth.roles = { analyst, guest: {} }))
      n1.cutPower()
      const replace = () => cluster.send(adminKey, 'POST /nodes/n1/replace', {})
      await cluster.waitFor('the replacement', async () => (await replace()).status === 200)
      expect(await team.warnings()).toMatch(/lost file of n1 has these settings, which still apply: auth.roles.guest;/)
    },
    { configure: ({ config }) => declare(config) },
  ))

it('adopts the file of a node that is down, and discards a lost one on request', () =>
  play(async (cluster, team) => {
    await cluster.time.sleep(2000)
    const n1 = cluster.machine('n1')
    expect(await team.refusal('POST /settings/adopt', { node: 'n1', discard: true })).toMatch(/^404 .*no lost file/)
    expect(await team.refusal('POST /settings/adopt', { node: 'n9' })).toMatch(/^404 .*not a member/)
    await team.replace(n1, asInitWroteIt)
    const { changes } = await cluster.admin('POST /settings/adopt', { node: 'n1', discard: true })
    expect(changes.map(({ action }) => action)).toEqual(Array(4).fill('remove'))
    expect([await team.origins(), await team.allowed()]).toEqual([{}, 'bob read, bob drop'])

    await team.reload(n1, declare)
    n1.kill()
    await cluster.time.sleep(5000)
    const { warnings } = await cluster.admin('POST /settings/adopt', { node: 'n1' })
    expect(warnings).toEqual(['node n1 does not answer, so its alerts, llm and audit.arguments were not adopted'])
    expect([await team.origins(), await team.allowed()]).toEqual([all('stored'), 'ada read, bob read'])
  }, onlyInN1))

it("does not warn of a former member's policy that is stored too", () =>
  play(async (cluster, team) => {
    await cluster.time.sleep(2000)
    await cluster.admin('POST /settings/adopt', { node: 'n1' })
    cluster.machines.shift().kill()
    await cluster.waitFor('the removal', async () => (await cluster.send(adminKey, 'DELETE /nodes/n1')).status === 200)
    await cluster.time.sleep(3000)
    expect(await team.warnings()).not.toMatch(/polic|role/)
    await expectInForce(cluster, team)
  }, onlyInN1))

it("names what a node's removal takes away, and then the keys whose role is gone", () =>
  play(
    async (cluster, team) => {
      await cluster.time.sleep(2000)
      const { departures } = await cluster.admin('GET /settings')
      const expected = [...keys, 'auth.apiKeys.ci', 'mcpServers.spare', 'groups.reports']
      expect(departures.map(({ settings }) => settings.toSorted())).toEqual([expected.toSorted(), [], []])
      cluster.machines.shift().kill()
      await cluster.waitFor(
        'the removal',
        async () => (await cluster.send(adminKey, 'DELETE /nodes/n1')).status === 200,
      )
      await team.warned(/the role "analyst" is not defined, so it grants nothing to key "ada"/)
      await team.warned(/policy "no-drop" comes from the former member n1.*config adopt --node n1/)
      await cluster.admin('POST /settings/adopt', { node: 'n1' })
      expect(await team.origins()).toEqual({ 'policies.no-drop': 'stored' })
    },
    {
      configure({ id, config }) {
        if (id !== 'n1') return
        declare(config).auth.apiKeys = [...apiKeys, { name: 'ci', key: 'the-key-of-the-pipeline', roles: ['viewer'] }]
        config.mcpServers.spare = { command: 'sql' }
        config.groups = { reports: { include: ['sql__read'] } }
      },
    },
  ))
