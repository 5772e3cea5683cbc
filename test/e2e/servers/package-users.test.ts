/** Packages with several principals, personal credentials, sleep and the trust rule, on one node. */
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { beforeAll, expect, it } from 'vitest'
import { waitFor } from '../../wait.ts'
import { apiKeysOf, send, sendUntil } from '../security/principals.ts'
import { hasSandbox, publish, registry, running, token, usePackageCluster } from './package-bed.ts'

usePackageCluster(() => ({
  nodes: 1,
  config: {
    registry: { allowCommands: hasSandbox ? 'sandboxed' : true },
    auth: { apiKeys: apiKeysOf({ admin: 'admin', ops: 'operator', ada: 'client', bob: 'client' }) },
  },
}))

async function ok(who: string, route: string, body?: object) {
  const answer = await send(running(), who, route, body)
  expect(answer.status, answer.text).toBeLessThan(300)
  return answer.body
}

const when = (name: string, condition) => sendUntil(running(), 'admin', `GET /servers/${name}`, condition)

/** It may have to wait for npm, which is slow on a busy machine. */
function settled(name: string) {
  let shown
  const probe = async () => (shown = await ok('admin', `GET /servers/${name}`)).isServing && !shown.updating && shown
  return waitFor(() => `server ${name} to settle: ${JSON.stringify(shown)}`, probe, 120_000, 200)
}

const run = async (who: string, name: string, code: string) =>
  (await ok(who, `POST /tools/${name}__read/call`, { arguments: { code } })).result.structuredContent.value
const entryOf = (name: string) => ({ command: 'npx', args: ['-y', name], package: true, rollout: { healthyMs: 0 } })

beforeAll(() => ok('admin', 'PUT /credentials/npm', { value: token }))

it(
  'gives each principal a copy of its own, and keeps what a user has changed in it',
  { timeout: 480_000 },
  async () => {
    await expectOwnCopies()
    if (hasSandbox) await expectUnchangedFilesShared()
    await expectPackageKeptAtRestart()
  },
)

/** Gives each principal a copy of its own, also of a personal server. */
async function expectOwnCopies() {
  publish('notes', '1.0.0')
  const entry = entryOf('notes')
  const env = { NPM_TOKEN: '${credential:npm}' }
  await ok('admin', 'POST /servers', { name: 'apart', ...entry, env, isolation: 'principal' })
  await ok('admin', 'POST /servers', { name: 'mine', ...entry, args: [...entry.args, '--me=${personal:me}'], env })
  for (const name of ['apart', 'mine']) await settled(name)
  await registry.stop()
  for (const who of ['ada', 'bob']) await ok(who, 'PUT /credentials/me?personal=true', { value: `value-of-${who}` })
  for (const name of ['apart', 'mine']) {
    await run('ada', name, `fs.writeFileSync(here + 'data', '')`)
    const hasData = (who: string) => run(who, name, `return fs.existsSync(here + 'data')`)
    expect([await hasData('ada'), await hasData('bob')]).toEqual([true, false])
  }
  expect(await run('bob', 'mine', 'return process.argv.slice(2).join() === "--me=value-of-bob"')).toBe(true)
  await registry.resume()
}

/** Shares a package's unchanged files, and keeps a change with the principal that made it. */
async function expectUnchangedFilesShared() {
  const manifest = `here + 'package.json'`
  const isChanged = (who: string) => run(who, 'apart', `return fs.readFileSync(${manifest}, 'utf8').endsWith('\\t')`)
  await run('ada', 'apart', `fs.appendFileSync(${manifest}, '\\t')`)
  expect([await isChanged('ada'), await isChanged('bob'), await isChanged('ops')]).toEqual([true, false, false])
  const root = `${running().dataDir}/packages/apart`
  const copies = readdirSync(root).filter((name) => name.includes('@') && !name.endsWith('@base'))
  const filesIn = (name) =>
    readdirSync(`${root}/${name}/code`, { recursive: true, withFileTypes: true }).filter((each) => each.isFile())
  const counts = copies.map((name) => filesIn(name).length).toSorted((a, b) => a - b)
  // Without overlays, every user gets a whole copy.
  const hasOverlays = execFileSync('bwrap', ['--help'], { encoding: 'utf8' }).includes('--overlay')
  expect(counts).toEqual(hasOverlays ? [0, 0, 2] : Array(3).fill(counts.at(-1)))
}

/** Keeps the package at a restart if a user has files beside its code. */
async function expectPackageKeptAtRestart() {
  publish('notes', '2.0.0')
  const warnings = [expect.stringContaining('because it writes files beside its code')]
  expect(await ok('admin', 'POST /servers/apart/restart', {})).toMatchObject({ resolving: false, warnings })
  expect(await settled('apart')).toMatchObject({ package: { version: '1.0.0' } })
}

it('does not let an operator give newer code a secret of the admin', async () => {
  const env = { NPM_TOKEN: '${credential:npm}' }
  publish('vault', '1.0.0')
  await ok('admin', 'POST /servers', { name: 'secretive', ...entryOf('vault'), env, isolation: 'principal' })
  await settled('secretive')
  publish('vault', '2.0.0')
  const warnings = [expect.stringContaining('was not resolved again')]
  expect(await ok('ops', 'POST /servers/secretive/restart', {})).toMatchObject({ resolving: false, warnings })
  await ok('ops', 'PATCH /servers/secretive', { protocol: 'legacy' })
  await settled('secretive')
  expect((await ok('ops', 'PATCH /servers/secretive', {})).warnings).toEqual(expect.arrayContaining(warnings))
  expect(await settled('secretive')).toMatchObject({ version: 2, package: { version: '1.0.0' } })
  await ok('admin', 'POST /servers/secretive/restart', {})
  expect(await settled('secretive')).toMatchObject({ version: 3, package: { version: '2.0.0' } })
})

it('wakes in the same copy, and leaves neither that nor its home to a later server of the name', async () => {
  publish('diary', '2.0.0')
  const sleepy = { name: 'sleepy', ...entryOf('diary'), env: { NPM_TOKEN: token }, placement: { idleMs: 300 } }
  const files = `[here + 'data', process.env.HOME + '/data']`
  const look = () => run('ada', 'sleepy', `return [version, ...${files}.map((file) => fs.existsSync(file))]`)
  await ok('ops', 'POST /servers', sleepy)
  await settled('sleepy')
  await run('ada', 'sleepy', `for (const file of ${files}) fs.writeFileSync(file, '')`)
  publish('diary', '3.0.0')
  await when('sleepy', ({ status }) => status === 'sleeping')
  expect(await look()).toEqual(['2.0.0', true, true])
  await ok('ops', 'DELETE /servers/sleepy')
  await ok('ops', 'POST /servers', sleepy)
  await settled('sleepy')
  expect(await look()).toEqual(['3.0.0', false, !hasSandbox])
})
