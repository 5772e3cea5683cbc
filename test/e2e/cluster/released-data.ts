/**
 * Tests that open the frozen data of a release with this build. released-data.test.ts runs them for the first and the
 * last release, and the file of that name in test/upgrades for the others.
 */
/* oxlint-disable vitest/no-standalone-expect -- Tests call these functions. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { planCluster } from '../../../scripts/lib/cluster-plan.ts'
import { LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { Checkout } from '../../../scripts/lib/released/checkout.ts'
import { SavedLogins } from '../../../src/cli/saved-logins.ts'
import { parseLink } from '../../../src/model/cluster/cluster-link.ts'
import { directoryWith } from '../../features/servers/packages/archives.ts'
import { frozenApi, frozenCliEnv, frozenConfig, startWebhook } from '../../fixtures/releases/frozen-node.ts'
import { call, notes, payment, served } from '../../fixtures/releases/level-3.ts'
import { askGroup, entry, ownServer } from '../../fixtures/releases/level-5.ts'
import { storedModel } from '../../fixtures/releases/level-6.ts'
import { deliver, review, runWhen } from '../../fixtures/releases/level-7.ts'
import { pinnedServers, poll, startShop } from '../../fixtures/releases/level-8.ts'
import { bankSettings, repeatedEffects, startBank } from '../../fixtures/releases/level-9.ts'
import { confirm, readLevel12 } from '../../fixtures/releases/level-12.ts'
import {
  anonymousConfig,
  filesBesideCode,
  homeServer,
  readFile,
  shippedFiles,
  shippedFlags,
} from '../../fixtures/releases/level-13.ts'
import { releasedBackup, releasedReport, unpackReleasedData } from '../../fixtures/releases/read.ts'
import { waitFor } from '../../wait.ts'
import { execCliSync, tryCli } from '../built-cli.ts'
import { getJson } from '../http-json.ts'
import { oauthClient } from '../security/oauth-client.ts'

type Release = { commit: string; version: string; featureLevel: number }

/** A node that has no data directory yet, and does not run. It ends with the test. */
export async function plannedNode({ config = {}, env = {}, nodeArgs = [] as string[], secret = '' } = {}) {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-frozen-'))
  const [plan] = await planCluster({ dir, nodes: 1, servers: {}, config })
  if (secret !== '') writeFileSync(path.join(dir, 'secret'), secret)
  const node = new LocalNode(plan, { cli: builtCli, env, nodeArgs, detached: false })
  onTestFinished(async () => {
    await node.end()
    rmSync(dir, { recursive: true, force: true })
  })
  return node
}

export function restore({ dataDir }, backup: string): void {
  execCliSync(['snapshot', 'restore', backup, '--data-dir', dataDir, '--node-id', 'n1'], { stdio: 'pipe' })
}

type Source = 'directory' | 'backup'

/** Starts a node on the release's data, a minute after it was written, so that nothing has expired. */
async function open({ commit, featureLevel }: Release, source: Source) {
  const frozen = releasedReport(commit)
  const webhook = await startWebhook(200)
  onTestFinished(webhook.close)
  const shift = `const now = Date.now; Date.now = () => now() + ${frozen.time + 60_000 - Date.now()}`
  const node = await plannedNode({
    config: frozenConfig(webhook.url, featureLevel),
    nodeArgs: ['--import', `data:text/javascript,${encodeURIComponent(shift)}`],
    // No package may be installed again, and no attempt may leave this machine.
    env: { npm_config_registry: webhook.url },
    secret: frozen.secret,
  })
  if (source === 'backup') restore(node, releasedBackup(commit))
  else unpackReleasedData(commit, node.dataDir)
  await node.restart()
  return { frozen, webhook, node, api: frozenApi(node), featureLevel }
}

/** Prepares a node with one of the further directories of a release, or with its backup. */
export async function prepareNode(commit: string, fixture: string, config: object, source: Source = 'directory') {
  const frozen = releasedReport(commit, fixture)
  const node = await plannedNode({ config, secret: frozen.secret })
  if (source === 'directory') unpackReleasedData(commit, node.dataDir, fixture)
  else {
    const backup = path.join(node.dataDir, '../backup.snap')
    writeFileSync(backup, frozen.backup, 'hex')
    restore(node, backup)
  }
  return { frozen, node }
}

async function expectLevel3(node, { key, run, paid, pending, group }, { isRestored }) {
  const [api, agent] = [frozenApi(node), frozenApi(node, key)]
  expect(await served(api, 'store__read', { arguments: { file: 'notes.txt' } })).toBe(notes.join(''))
  // The tool returns its credential, so its result is blocked until the entry allows that.
  await api('PATCH /servers/licensed?quick=true', { publicValues: ['licence'] })
  expect(await served(api, 'licensed__whoami')).toBe('frozen-named-value')
  expect(await served(agent, 'personal__whoami')).toBe('frozen-personal-value')
  expect(await api('GET /groups/desk')).toMatchObject({ definition: group.definition })
  await api('POST /servers/licensed/rollback', { version: 1 })

  if (isRestored) await api(`POST /runs/${run}/resume`, {})
  await api(`POST /runs/${run}/signal`, { step: 'go' })
  await waitFor('the run', async () => (await api(`GET /runs/${run}`)).finishedAt)
  expect(await api(`GET /runs/${run}`)).toMatchObject({
    inputs: { token: '[redacted]' },
    outputs: { text: 'in a file', isSecretIntact: true },
  })

  expect(await call(agent, 'store__pay', payment(1, { idempotencyKey: 'paid-once' }))).toBe(paid)
  const held = await api(`GET /approvals/${pending}`)
  expect(held).toMatchObject({ principal: 'key:agent', arguments: { amount: 2 } })
  // The call may have run after the backup was taken, so a restore ends it.
  expect(held.status === 'pending').toBe(!isRestored)
  if (isRestored) return
  await api(`POST /approvals/${pending}/approve`, {})
  expect(await call(agent, 'store__pay', payment(2))).toMatch(/^paid 2 /)
}

const hasSandbox = spawnSync('bwrap', ['--unshare-all', '--ro-bind', '/', '/', 'true']).status === 0

async function expectLevel4(node, { key, client_id, access_token, refresh_token, retired }, { isRestored, hasGrace }) {
  const api = frozenApi(node)
  // The package's registry no longer exists. A backup does not hold the home of a sandbox.
  for (const name of ['packaged', 'housed', ...(hasSandbox && !isRestored ? ['boxed'] : [])])
    expect(await served(api, `${name}__read`)).toBe(`written by ${name}`)
  expect(await api('GET /servers/packaged')).toMatchObject({ package: { name: 'frozen-package', version: '1.2.3' } })
  expect(await served(api, 'uploaded__read')).toBe('in the upload')

  const client = oauthClient(() => [node])
  const initialize = async (token) => {
    const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
    const accept = 'application/json, text/event-stream'
    const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json', accept }
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })
    return (await client.request('/mcp', { method: 'POST', headers, body })).status
  }
  const refresh = async (token) =>
    (await client.post('/oauth/token', { grant_type: 'refresh_token', client_id, refresh_token: token })).body
  expect(await initialize(access_token)).toBe(200)
  expect(await initialize((await refresh(refresh_token)).access_token)).toBe(200)
  expect((await refresh(retired)).error).toBe(hasGrace ? undefined : 'invalid_grant')
  expect(await initialize((await client.connect({ key }, { client_id })).access_token)).toBe(200)
}

async function expectPeople(node, { suffix, links, ca, pin, valid, ended, fresh }, { isRestored }) {
  const api = frozenApi(node)
  const principalOf = async (key) => (await frozenApi(node, key)('GET /whoami')).principal
  for (const [name, key] of valid)
    expect(await principalOf(key)).toMatch(new RegExp(`^key:${name}${suffix}${name === 'fresh' ? '#\\w+' : ''}$`))
  for (const key of ended) await expect(principalOf(key)).rejects.toThrow('401')
  await expect(frozenApi(node, fresh)(`PUT /credentials/left${suffix}`, { value: 'taken' })).rejects.toThrow('403')

  const accept = (link) => api('POST /invitation/accept', { token: parseLink(link).token })
  const refusals = { pending: null, accepted: 'has been used', revoked: 'does not know', expired: 'expired' }
  for (const [name, refusal] of Object.entries(refusals))
    if (isRestored || refusal) await expect(accept(links[name])).rejects.toThrow(isRestored ? 'does not know' : refusal)
  if (isRestored) return
  expect(await api(`GET /invitation/ca/${pin}`)).toEqual({ ca })
  const { key, createdAt, expiresAt } = await accept(links.pending)
  expect([await principalOf(key), expiresAt - createdAt]).toEqual([`key:pending${suffix}`, 3_600_000])
}

async function expectLevel5(node, frozen, { isRestored }) {
  const [api, user] = [frozenApi(node), frozenApi(node, frozen.user)]
  for (const people of frozen.people) await expectPeople(node, people, { isRestored })

  expect((await api('GET /servers/diary')).definition).toMatchObject({
    lostState: 'fail',
    placement: { users: 'spread' },
  })
  expect(await call(user, 'diary__write', entry('once', { idempotencyKey: 'charged' }))).toBe(frozen.keyed)
  await served(api, 'diary__write', entry('ready'))
  expect(await call(user, 'diary__write', entry('next')).catch(String)).toMatch(/lost .*state/)
  expect(await call(user, 'diary__write', entry('next'))).toContain('noted next')
  if (!isRestored) expect((await askGroup(node, frozen, 'tools/list', {})).text).toContain('"call_tool"')

  await served(api, 'opened__write', entry('ready'))
  const stepFor = async (reader) => JSON.stringify(await reader(`GET /runs/${frozen.privateRun}/steps/write`))
  expect(await stepFor(api)).toContain('noted privately')
  expect(await stepFor(frozenApi(node, frozen.viewer))).not.toContain('noted privately')

  const ending = async (id) => {
    if (isRestored) await api(`POST /runs/${id}/resume`, {}).catch(String)
    await api(`POST /runs/${id}/signal`, { step: 'go' }).catch(String)
    await waitFor('the run', async () => (await api(`GET /runs/${id}`)).finishedAt)
    return JSON.stringify(await api(`GET /runs/${id}`))
  }
  expect(await ending(frozen.confinedRun)).toContain('with a token for group front')
  await api('DELETE /keys/leaver')
  expect(await ending(frozen.oneOffRun)).toContain('the key that started this run')

  const add = (key, name, more) => frozenApi(node, key)('POST /servers', { name, ...ownServer, ...more })
  await expect(add(frozen.operator, 'vault', {})).rejects.toThrow('choose another name, or ask an admin')
  await expect(add(frozen.stranger, 'taken', { package: frozen.sent })).rejects.toThrow('another principal sent')
  await add(frozen.operator, 'again', { package: frozen.sent })
}

async function expectLevel6(node, { keys, stored, claims, usage }, { isRestored }) {
  const api = frozenApi(node)
  expect((await api('GET /settings')).stored).toEqual(stored)
  // An equal value is no change, which shows that the sealed key is intact.
  expect((await api('PUT /settings/llm', storedModel)).changes).toEqual([])
  expect(claims).toHaveLength(5)
  expect((await api('GET /managed')).objects).toMatchObject(claims)
  if (!isRestored) expect((await api('GET /usage?server=locker')).rows).toMatchObject(usage)
  for (const name of ['first', 'second'])
    expect(await served(frozenApi(node, keys[name]), 'locker__read')).toBe(`note of ${name}`)
  expect(await call(frozenApi(node, keys.first), 'locker__wipe').catch(String)).toContain('never wiped')
  await expect(frozenApi(node, keys.removed)('GET /whoami')).rejects.toThrow('401')
  for (const id of ['key:removed', 'jwt:barred'])
    expect(await api(`GET /people/${id}`)).toMatchObject({ status: 'removed', removedBy: 'key:admin' })
}

async function expectLevel7(node, { heir, secret, deliveredRun, history, failed, unfinishedRun }, { isRestored }) {
  const api = frozenApi(node)
  expect(await api('POST /servers/attic/restore', {})).toMatchObject({ isComplete: true })
  expect(await served(frozenApi(node, heir), 'attic__read')).toBe('heirloom ')

  expect(await api('GET /workflows/hooked/history')).toMatchObject(history)
  expect(await api('GET /workflows/hooked')).toMatchObject({ schedule: { paused: true } })
  if (isRestored) await api('POST /workflows/hooked/resume', {})
  expect(await deliver(node, secret, 'frozen')).toEqual({ id: deliveredRun, repeated: true })
  await api('POST /workflows/hooked/rollback', {})
  const { id } = await deliver(node, secret, 'new')
  expect((await runWhen(api, id, 'succeeded')).outputs).toEqual({ edition: 'first' })

  expect(await api(`GET /runs/${failed.id}`)).toMatchObject(failed)
  await api(`POST /runs/${failed.id}/retry`, {})
  expect((await review(api, failed.id, 'approve')).outputs).toEqual({ added: ['c', 'd'] })
  if (isRestored) await api(`POST /runs/${unfinishedRun}/resume`, {})
  expect((await review(api, unfinishedRun, 'approve')).outputs).toEqual({ added: ['e', 'f', 'g'] })
  expect(await served(api, 'journal__read')).toBe('start a b c d e f g ')
}

async function expectLevel8(node, { unfinishedRun, memory, record, history, calls }, { isRestored }) {
  const api = frozenApi(node)
  // The API's document can no longer be downloaded.
  for (const [name, { tools }] of Object.entries(pinnedServers)) {
    await waitFor(name, async () => (await api(`GET /servers/${name}`)).status === 'ready', 90_000)
    expect(await api(`GET /servers/${name}/pins`)).toMatchObject({ pinned: tools, changes: [], unreachable: [] })
    expect(await api(`GET /servers/${name}`)).toMatchObject({ tools })
  }
  // A backup holds neither usage nor calls.
  if (isRestored) delete history.toolChanges[0].usedBy
  expect(await api('GET /servers/renamed/versions')).toMatchObject(history)
  expect(await api('GET /workflows/poller/memory')).toMatchObject(memory)
  expect((await api('GET /workflows/poller')).record).toMatchObject(record)
  const failed = calls.find(({ outcome }) => outcome === 'error')
  if (!isRestored)
    expect((await api('GET /calls?server=bare&outcome=error')).calls).toMatchObject([
      { id: failed.id, run: failed.run, error: expect.stringContaining('404') },
    ])

  const shop = await startShop()
  onTestFinished(shop.close)
  await api('PATCH /servers/shop?quick=true', { url: shop.url, headers: shop.headers })
  expect(await served(api, 'shop__listOrders')).toContain('open')
  if (isRestored) await api(`POST /runs/${unfinishedRun}/resume`, {})
  await api(`POST /runs/${unfinishedRun}/signal`, { step: 'each[0].go' })
  await runWhen(api, unfinishedRun, 'succeeded')
  await poll(api, ['a', 'b', 'c', 'bad', 'slow', 'd', 'e'])
  expect(shop.orders).toEqual(['d', 'e'])
  expect((await api('GET /workflows/poller/memory')).values).toEqual({ polls: 3 })
}

async function expectLevel9(
  node,
  { possibleRun, refusedRun, waitingRun, maskedRun, calls, memories },
  { isRestored, isDeclared },
) {
  const api = frozenApi(node)
  for (const [name, memory] of Object.entries(memories))
    expect(await api(`GET /workflows/${name}/memory`)).toMatchObject(memory)
  expect(await repeatedEffects(api, possibleRun)).toEqual(['possible'])
  expect(await repeatedEffects(api, refusedRun)).toEqual([])
  // Of the two terminated runs, only the items that have paid keep their keys.
  await api(`POST /runs/${waitingRun}/terminate`, {})
  expect((await api('GET /workflows/payroll/memory')).keys).toBe(2)
  if (!isRestored) {
    const routeOf = ({ id, attempts }) => ({ id, reason: attempts.at(-1).reason })
    expect(calls.map(routeOf)[0].reason).toBe('the workflow run placed the step on this node')
    expect((await api('GET /calls?server=bank&outcome=error')).calls.map(routeOf)).toEqual(calls.map(routeOf))
  }

  const bank = await startBank()
  onTestFinished(bank.close)
  const { statuses, files, description } = bankSettings
  expect((await api('GET /servers/bank')).definition.api).toMatchObject({ statuses, files, description })
  await api('PATCH /servers/bank?quick=true', { url: isDeclared ? bank.declaredUrl : bank.url })
  expect(await served(api, 'bank__get', { arguments: { path: '/303' } })).toContain(bankSettings.public[0])
  if (isRestored) await api(`POST /runs/${maskedRun}/resume`, {})
  await api(`POST /runs/${maskedRun}/signal`, { step: 'go' })
  // A write of the placeholder fails if the secret was only guessed. For a declared one, the run warns.
  const { error, warning } = await runWhen(api, maskedRun, isDeclared ? 'succeeded' : 'failed')
  expect(isDeclared ? warning : error.message).toContain('api.public')
}

async function expectLevel12(node, { dependent }) {
  const api = frozenApi(node)
  // The dependency's registry no longer exists.
  expect(await served(api, 'dependent__read')).toBe('installed')
  expect((await api('GET /servers/dependent')).definition).toMatchObject(dependent)
  expect((await api('GET /servers/asker')).definition).toMatchObject({ isolation: 'shared', questions: true })
  expect(await confirm(node)).toBe('accept')
}

export async function expectFilesBesideCode(node, key: string, files: object = filesBesideCode) {
  for (const server of ['team', 'each'])
    for (const [file, text] of Object.entries(files))
      expect(await readFile(frozenApi(node, key), server, file), `${file} of ${server}`).toBe(text)
}

async function expectLevel13(node, { writer, operator, team, versions }) {
  const api = frozenApi(node)
  await expectFilesBesideCode(node, writer)
  expect(await api('GET /servers/team')).toMatchObject(team)
  // The same folder must still have the stored fingerprint, or `apply` would upload it again.
  const upload = ['--upload', directoryWith(shippedFiles), ...shippedFlags, '--volume', '--no-wait', '--url', node.url]
  execCliSync(['server', 'add', 'twin', ...upload, '--', 'node', 'main.cjs'], { env: frozenCliEnv, stdio: 'pipe' })
  expect((await api('GET /servers/twin')).uploadFingerprint).toBe(team.uploadFingerprint)

  expect(JSON.stringify(versions)).toContain('"failed"')
  expect(await api('GET /servers/mended/versions')).toMatchObject({ versions })

  const { key: successor } = await api('POST /keys', { name: 'successor', roles: ['client'] })
  await api('POST /people/transfer', { from: 'key:gone', to: 'key:successor' })
  expect(await readFile(frozenApi(node, successor), 'each', 'created.txt')).toBe('of a revoked key')
  if (!hasSandbox) return
  await frozenApi(node, operator)('POST /servers', { name: 'workshop', ...homeServer })
  expect(await readFile(frozenApi(node, operator), 'workshop', 'note')).toBe('of the operator')
}

async function expectState({ frozen, node, api, featureLevel }, { isRestored = false } = {}) {
  for (const [route, answer] of Object.entries(frozen.state))
    expect(await api(`GET ${route}`), route).toMatchObject(answer)
  expect(await frozenApi(node, frozen.key)('GET /whoami')).toMatchObject({
    principal: 'key:reader',
    roles: ['viewer'],
  })
  // The server receives its sealed environment.
  await waitFor('the registered server', async () => (await api('GET /servers/notes')).tools > 0)
  const { result } = await api('POST /tools/notes__make/call', { arguments: { times: 1 } })
  expect(result.content[0].text).toContain('sealed-value')
  // The waiting run continues, and reads a blob that the release wrote.
  await api(`POST /runs/${frozen.waitingRun}/approve`, { step: 'review' })
  const finished = await waitFor('the run', async () => {
    const run = await api(`GET /runs/${frozen.waitingRun}`)
    return run.finishedAt && run
  })
  expect(finished).toMatchObject({ status: 'succeeded', outputs: frozen.outputs })
  if (featureLevel >= 3) await expectLevel3(node, frozen.level3, { isRestored })
  if (featureLevel >= 4) await expectLevel4(node, frozen.level4, { isRestored, hasGrace: featureLevel >= 5 })
  if (featureLevel >= 5) await expectLevel5(node, { ...frozen.level5, viewer: frozen.key }, { isRestored })
  if (featureLevel >= 6) await expectLevel6(node, frozen.level6, { isRestored })
  if (featureLevel >= 7) await expectLevel7(node, frozen.level7, { isRestored })
  if (featureLevel >= 8) await expectLevel8(node, frozen.level8, { isRestored })
  if (featureLevel >= 9) await expectLevel9(node, frozen.level9, { isRestored, isDeclared: featureLevel >= 13 })
  if (featureLevel >= 12) await expectLevel12(node, frozen.level12)
  if (featureLevel >= 13) await expectLevel13(node, frozen.level13)
  // The rollback of `expectLevel3` takes five seconds, which the other levels have used.
  const isRolledBack = async () => (await served(api, 'licensed__whoami')) === 'version one'
  if (featureLevel >= 3) await waitFor('the first version', isRolledBack, 90_000, 200)
}

/** For 0.2.0 and later. Each level adds fixtures to those of the earlier ones. */
export function describeReleasedData(release: Release): void {
  const { commit, version, featureLevel } = release
  const fileOf = (name: string) => path.join(path.dirname(releasedBackup(commit)), name)

  describe(`the data of ${version}`, () => {
    it('opens as a data directory, with its answers, audit log, history, alerts and rotated secret', async () => {
      const opened = await open(release, 'directory')
      const { frozen, webhook, api } = opened
      for (const [route, answer] of Object.entries(frozen.local))
        expect(await api(`GET ${route}`), route).toMatchObject(answer)
      expect(await api('POST /tools/notes__make/call', frozen.keyedCall.request)).toEqual(frozen.keyedCall.answer)
      await expectState(opened)
      expect(await api('GET /audit/verify')).toMatchObject({ nodes: [{ status: 'ok' }] })
      await waitFor('the undelivered alert', () => webhook.bodies.includes(frozen.notification))
    })

    it('restores from a backup', async () => {
      const opened = await open(release, 'backup')
      // A restore starts a new cluster, which the old join tokens must not open. Nor must its invitations.
      delete opened.frozen.state['/invitations']
      delete opened.frozen.state['/tokens']
      // A restore pauses unfinished runs.
      await opened.api(`POST /runs/${opened.frozen.waitingRun}/resume`, {})
      await expectState(opened, { isRestored: true })
    })

    if (featureLevel < 3) return

    it('has a sign-in file that this build reads', () => {
      const file = fileOf('logins.json')
      const [login] = JSON.parse(readFileSync(file, 'utf8')).logins
      expect(login.principal).toBe('jwt:ada')
      const store = new SavedLogins(file)
      expect({ ...store.find(login.urls[0]), ...store.secretsFor({ urls: login.urls, ca: null }) }).toEqual(login)
    })

    if (featureLevel < 5) return

    it('has a key that "connect" has saved, and that this build reads', () => {
      const file = fileOf('connected.json')
      const [login] = JSON.parse(readFileSync(file, 'utf8')).logins
      expect(login).toMatchObject({ principal: 'key:ada', isKey: true, isDefault: true })
      const saved = new SavedLogins(file)
      const secrets = saved.secretsFor({ urls: [...login.urls, ...login.members], isPrinted: true })
      for (const found of [saved.default, ...login.members.map((url) => saved.find(url))])
        expect({ ...found, ...secrets }).toEqual(login)
    })

    if (featureLevel < 7) return

    it('has a recorded workflow test that passes', async () => {
      const { code, stdout, stderr } = await tryCli(['workflow', 'test', fileOf('batch.test.yaml')])
      expect(code, stdout + stderr).toBe(0)
    })

    if (featureLevel < 12) return

    it("has leaders' ids, starts and asking servers that this build reads", async () => {
      const dataDir = directoryWith({})
      const { stored } = unpackReleasedData(commit, dataDir).level12
      expect(await readLevel12(new Checkout(), dataDir)).toEqual(stored)
      // No later release records the servers that have asked a question.
      expect(stored).toMatchObject({ starts: [['n1', {}]], askingServers: version === '0.12.0' ? [['asker', {}]] : [] })
      expect(stored.terms).not.toHaveLength(0)
    })

    it('has a file "refused" that keeps the node stopped, and pauses that a restore has made', async () => {
      const { node } = await prepareNode(commit, 'restored-directory', {})
      await expect(node.restart()).rejects.toThrow('node n1 was replaced; this node stays stopped until you delete')
      rmSync(path.join(node.dataDir, 'refused'))
      await node.restart()
      // An operator had paused the other workflow before the backup.
      const status = JSON.stringify(await getJson(`${node.url}/v1/status`))
      expect(new Set(status.match(/\w+(?= has been paused since a restore)/g))).toEqual(new Set(['running']))
    })

    if (featureLevel < 13) return

    it.each(['directory', 'backup'] as const)("has the anonymous user's volume in its %s", async (source) => {
      const { node } = await prepareNode(commit, 'anonymous-directory', anonymousConfig, source)
      await node.restart()
      expect(await readFile(frozenApi(node), 'home', 'note')).toBe('of the anonymous user')
    })

    it('has a file "backup-mount" that keeps backups off the local disk', async () => {
      const { frozen, node } = await prepareNode(commit, 'anonymous-directory', anonymousConfig)
      const file = path.join(node.dataDir, '../cluster.yaml')
      const config = { ...JSON.parse(readFileSync(file, 'utf8')), backup: { dir: frozen.backupDir } }
      writeFileSync(file, JSON.stringify(config))
      await node.restart()
      await expect.poll(() => readFileSync(node.logFile, 'utf8')).toContain(`${frozen.backupDir} is not mounted`)
      expect(existsSync(frozen.backupDir)).toBe(false)
    })
  })
}
