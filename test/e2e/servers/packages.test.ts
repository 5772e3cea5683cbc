/** A package from `server add` to its backup, with real nodes and npm, in the sandbox where there is one. */
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { api, hostsOf, serverWhen } from '../server-api.ts'
import { cluster, env, hasSandbox, publish, publishPart, quorate, registry, run, running } from './package-bed.ts'
import { scratch, token, usePackageCluster } from './package-bed.ts'

const config = { registry: { allowCommands: hasSandbox ? 'sandboxed' : true } }
usePackageCluster(() => ({ config }))

const server = (...args: string[]) => quorate('server', ...args)
const access = ['-e', `NPM_TOKEN=${token}`]
const quick = [...access, '--set', 'rollout.healthyMs=0', '--set', 'placement.leaseMs=3000']
const withoutVolume = ['--set', 'volume=false', '--set', 'isolation=shared']
const versions = async () => (await api(running(), 'GET /servers/notes/versions')).body.versions
const state = `return [version, dependency, fs.readFileSync(here + 'data', 'utf8')]`

it('a package is installed, updated, repaired, rolled back, restored and removed', { timeout: 600_000 }, async () => {
  await expectOneInstall()
  await expectDataMovedIntoVolume()
  await expectRelativePathInVolume()
  await expectVersionOnlyIfChanged()
  await expectRepair()
  await expectFailedInstallHarmless()
  await expectWorkWithoutRegistry()
  await expectRestoreFromBackup()
  await expectQuestionBeforeRollback()
  await expectNothingInherited()
})

/** Installs once, and has every node fetch the result. */
async function expectOneInstall() {
  publish('notes', '1.0.0', {}, { 'only-in-1': '' })
  const added = await server('add', 'notes', ...quick, ...withoutVolume, '--', 'npx', '-y', 'notes', '--flag')
  expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining('server notes has notes 1.0.0') })
  expect(added.stderr).toMatch(/installing its package on n\d: resolving/)
  expect(await run('notes', 'return [version, process.argv.slice(2)]')).toEqual(['1.0.0', ['--flag']])
  const shown = await serverWhen(running(), 'notes', (each) => each.package.nodes.length === 3)
  expect(shown).toMatchObject({
    definition: { package: true },
    install: null,
    package: { name: 'notes', version: '1.0.0' },
  })
  expect(registry.requests.filter((each) => each.endsWith('.tgz'))).toHaveLength(2)
}

/** Warns of data beside the code, and moves it into a volume that is added. */
async function expectDataMovedIntoVolume() {
  await run('notes', `fs.writeFileSync(here + 'data', 'kept')`, { tool: 'write' })
  expect((await server('show', 'notes')).stdout).toContain('it writes files beside its code (data)')
  expect((await server('restart', 'notes')).stderr).toMatch(/not resolved again, because .* beside its code \(data\)/)
  const { warnings } = (await api(running(), 'PATCH /servers/notes?dryRun=true', {})).body
  expect(warnings.join()).toMatch(/if there is a newer package, this version .* does not use the files/)
  expect(await server('update', 'notes', '--volume', '--yes')).toMatchObject({ code: 0 })
  expect(await run('notes', state)).toEqual(['1.0.0', '1.0.0', 'kept'])
  expect((await api(running(), 'GET /servers/notes')).body.warnings).toEqual([])
}

/** Keeps a file with a relative path in the volume. */
async function expectRelativePathInVolume() {
  await run('notes', `fs.writeFileSync('relative.db', 'rows')`, { tool: 'write' })
  expect(await run('notes', `return fs.readFileSync(process.env.QUORATE_VOLUME + '/relative.db', 'utf8')`)).toBe('rows')
}

/** Makes a version of a restart only if the result differs, and keeps the data. */
async function expectVersionOnlyIfChanged() {
  expect(await server('restart', 'notes')).toMatchObject({ code: 0 })
  expect(await versions()).toHaveLength(2)
  publish('notes', '2.0.0')
  publishPart('1.1.0')
  expect(await server('restart', 'notes')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/part 1\.0\.0 -> 1\.1\.0[^]*notes 2\.0\.0/),
  })
  expect(await run('notes', state)).toEqual(['2.0.0', '1.1.0', 'kept'])
  expect(await run('notes', `return fs.existsSync(here + 'only-in-1')`)).toBe(false)
  expect((await versions()).at(-1)).toMatchObject({ version: 3, changed: ['package'], package: { version: '2.0.0' } })
}

/** Repairs a damaged copy, and keeps the data. */
async function expectRepair() {
  const damage = `fs.rmSync(here + 'main.mjs'); fs.truncateSync(here + '../node_modules/part/index.js')`
  await run('notes', `${damage}; setTimeout(() => process.exit(1), 500)`, { tool: 'write' })
  await waitFor('the repair', () => run('notes', `return fs.existsSync(here + 'main.mjs')`), 60_000, 200)
  expect(await run('notes', state)).toEqual(['2.0.0', '1.1.0', 'kept'])
}

/** Leaves the process alone if an install fails, also with --force. */
async function expectFailedInstallHarmless() {
  const pid = await run('notes', 'return (globalThis.mark ??= Math.random())')
  const failed = await server('update', 'notes', '--force', '--', 'npx', '-y', 'notes@9')
  expect(failed.code).not.toBe(0)
  expect(failed.stderr).toMatch(/back at version 3: its package failed to install on n\d: .*No matching version/)
  expect(await run('notes', 'return globalThis.mark')).toBe(pid)
  const shown = (await api(running(), 'GET /servers/notes')).body
  expect(shown).toMatchObject({ isServing: true, package: { version: '2.0.0' }, install: { status: 'failed' } })
}

/** Rolls back, updates and fails over while the registry is off. */
async function expectWorkWithoutRegistry() {
  await registry.stop()
  expect(await server('rollback', 'notes', '2')).toMatchObject({ code: 0 })
  expect(await run('notes', state)).toEqual(['1.0.0', '1.0.0', 'kept'])
  const updated = await server('update', 'notes', '--set', 'protocol=legacy')
  expect(updated).toMatchObject({ code: 0, stderr: expect.stringContaining('has notes 1.0.0') })
  expect(updated.stderr).not.toContain('the search for a newer one')
  await run('notes', `fs.writeFileSync(here + 'data', 'latest')`, { tool: 'write' })
  const [host] = await hostsOf(running(), 'notes')
  await cluster.node(host).kill('SIGKILL')
  expect(await run('notes', state)).toEqual(['1.0.0', '1.0.0', 'latest'])
  await cluster.node(host).restart()
}

/** Restores the package and the data from a backup. */
async function expectRestoreFromBackup() {
  const [file, dir] = [path.join(scratch, 'backup'), path.join(scratch, 'restored')]
  expect(await quorate('snapshot', 'save', file)).toMatchObject({ code: 0 })
  const restore = await quorate('snapshot', 'restore', file, '--data-dir', `${dir}/n1/data`, '--node-id', 'n1')
  expect(restore).toMatchObject({ code: 0 })
  const secret = { QUORATE_CLUSTER_SECRET_FILE: `${cluster.dir}/secret` }
  const restored = await startLocalCluster({ nodes: 1, dir, env: { ...env, ...secret }, config })
  onTestFinished(() => void restored.stop())
  expect(await run('notes', state, { node: restored.nodes[0] })).toEqual(['1.0.0', '1.0.0', 'latest'])
  await restored.stop()
}

/** Asks before a rollback to another package leaves files beside the code behind. */
async function expectQuestionBeforeRollback() {
  await registry.resume()
  publish('diary', '1.0.0')
  const command = ['--', 'npx', '-y', 'diary']
  expect(await server('add', 'diary', ...quick, ...withoutVolume, ...command)).toMatchObject({ code: 0 })
  publish('diary', '2.0.0')
  expect(await server('update', 'diary', ...command)).toMatchObject({ code: 0 })
  expect(await server('update', 'diary', '--set', 'timeoutMs=50000')).toMatchObject({ code: 0 })
  await run('diary', `fs.writeFileSync(here + 'data', 'live')`, { tool: 'write' })
  expect(await server('rollback', 'diary', '2')).toMatchObject({ code: 0 })
  expect(await server('rollback', 'diary', '1')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('does not use the files'),
  })
  expect(await run('diary', `return [version, fs.readFileSync(here + 'data', 'utf8')]`)).toEqual(['2.0.0', 'live'])
  expect(await server('rollback', 'diary', '1', '--yes')).toMatchObject({ code: 0 })
  expect(await run('diary', 'return version')).toBe('1.0.0')
}

/** Leaves nothing of a removed server to the next one of its name. */
async function expectNothingInherited() {
  expect(await server('remove', 'notes')).toMatchObject({ code: 0 })
  // Its files are kept for `server restore`. The simulator tests their deletion after seven days.
  expect(await server('add', 'notes', ...access, '--', 'npx', '-y', 'notes')).toMatchObject({ code: 0 })
  expect(await run('notes', `return [version, fs.existsSync(here + 'data')]`)).toEqual(['2.0.0', false])
}
