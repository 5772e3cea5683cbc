/** What an operator sees of the files that an uploaded server with a volume writes, on real nodes. */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { directoryWith } from '../../features/servers/packages/archives.ts'
import { api, hostsOf } from '../server-api.ts'
import { cluster, hasSandbox, quorate, run, running, usePackageCluster } from './package-bed.ts'

usePackageCluster(() => ({ config: { registry: { allowCommands: true } } }))

const fixture = path.resolve(import.meta.dirname, '../../fixtures/volume-server.mjs')
const code = `globalThis.here = new URL('.', import.meta.url).pathname\n${readFileSync(fixture, 'utf8')}`
const quick = ['--set', 'rollout.healthyMs=0', '--set', 'placement.leaseMs=3000']
const add = async (name: string, files: Record<string, string>, script: string, ...flags: string[]) => {
  const upload = ['--upload', directoryWith(files), ...quick, ...flags]
  expect(await quorate('server', 'add', name, '--volume', ...upload, '--', 'node', script)).toMatchObject({ code: 0 })
}
const update = (name: string, files: Record<string, string>, ...flags: string[]) =>
  quorate('server', 'update', name, '--upload', directoryWith(files), ...flags)
const write = (name: string, file: string) => run(name, `fs.writeFileSync(${file}, 'mine')`, { tool: 'write' })
const read = (name: string, file: string) =>
  run(name, `return fs.existsSync(${file}) && fs.readFileSync(${file}, 'utf8')`)
const setLimit = (name: string, limit: string, ...flags: string[]) =>
  quorate('server', 'update', name, '--set', `volume.bytesMax=${limit}`, ...flags)
const warningsOf = async (name: string) => (await api(running(), `GET /servers/${name}`)).body.warnings.join('\n')

it('stores what a server below node_modules writes beside its script, and reports what a dependency writes', async () => {
  const files = { 'node_modules/memory/index.mjs': code, 'node_modules/store/index.js': '' }
  await add('memory', files, 'node_modules/memory/index.mjs', ...(hasSandbox ? ['--sandbox'] : []))
  await write('memory', `here + 'memory.jsonl'`)
  expect(await warningsOf('memory')).not.toContain('writes files')
  await write('memory', `'node_modules/store/db'`)
  const [host] = await hostsOf(running(), 'memory')
  expect(await warningsOf('memory')).toContain('(node_modules/store/db)')
  expect((await quorate('node', 'drain', host, '--dry-run')).stdout).toContain('node_modules/store/db')
  const other = cluster.nodes.find(({ id }) => id !== host)
  const verdict = async () => (await api(other, 'GET /status')).body.verdict
  const problems = [
    { severity: 'warning', message: expect.stringContaining(`Server memory has written files on ${host}`) },
  ]
  await expect.poll(verdict, { timeout: 120_000 }).toMatchObject({ state: 'healthy', problems })
  await cluster.node(host).kill('SIGKILL')
  expect(await read('memory', `here + 'memory.jsonl'`)).toBe('mine')
  await cluster.node(host).restart()
})

it('gives a shipped file back after a failed update and a rollback, and names it in between', async () => {
  await add('team', { 'main.mjs': code, 'notes.json': '1' }, 'main.mjs')
  await write('team', `'notes.json'`)
  const failed = await update('team', { 'main.mjs': 'process.exit(1)', 'notes.json': '2' })
  expect(failed.stderr).toContain('back at version 1')
  expect(await read('team', `'notes.json'`)).toBe('mine')
  expect(await warningsOf('team')).not.toContain('replaced')
  const updated = await update('team', { 'main.mjs': code, 'notes.json': '2' })
  for (const text of [updated.stderr, await warningsOf('team')]) expect(text).toContain('main/notes.json.replaced-')
  expect(await quorate('server', 'rollback', 'team', '1')).toMatchObject({ code: 0 })
  expect(await read('team', `'notes.json'`)).toBe('mine')
})

it('finds its data after an update, or says beforehand that it will not', async () => {
  await add('notes', { 'main.mjs': code }, 'main.mjs')
  await write('notes', `'notes.db'`)
  expect(await quorate('server', 'update', 'notes', '-e', 'CACHE_DIR=${QUORATE_VOLUME}/cache')).toMatchObject({
    code: 0,
  })
  expect(await read('notes', `'notes.db'`)).toBe('mine')
  const many = Object.fromEntries(Array.from({ length: 5100 }, (_, at) => [`assets/${at}`, '']))
  expect(await update('notes', { 'main.mjs': code, ...many })).toMatchObject({ code: 0 })
  expect(await read('notes', `'notes.db'`)).toBe('mine')
  const planned = await update('notes', { 'main.mjs': code, 'node_modules/self': '-> ../main.mjs' }, '--dry-run')
  expect(planned.stderr).toContain('does not use files in its volume (.package/main/notes.db)')
})

it.runIf(hasSandbox)("reports a file in a sandbox's working directory below /tmp", async ({ skip }) => {
  const flags = ['--volume', '--sandbox', ...quick]
  expect(await quorate('server', 'add', 'script', ...flags, '--', 'node', fixture)).toMatchObject({ code: 0 })
  const cwd = await run('script', 'return process.cwd()')
  skip(!cwd.startsWith('/tmp/'), 'the nodes do not run below /tmp')
  expect(await warningsOf('script')).not.toContain('writes files')
  await write('script', `'notes.db'`)
  expect(await warningsOf('script')).toContain(`${cwd}/notes.db`)
})

it('says that an upload is too large for its volume before the server has written anything', async () => {
  const large = directoryWith({ 'main.mjs': code, 'model.bin': 'x'.repeat(300_000) })
  const flags = ['--volume', '--set', 'volume.bytesMax=1MiB', '--upload', large, ...quick]
  const added = await quorate('server', 'add', 'large', ...flags, '--', 'node', 'main.mjs')
  expect(added.stderr).toContain('not in its volume; if it saves there, raise volume.bytesMax to at least 2MiB')
  await write('large', `'notes.db'`)
  const { stderr } = await setLimit('large', '2MiB')
  for (const text of [stderr, await warningsOf('large')]) {
    expect(text).toContain('enters its volume at the next start; restart the server')
    expect(text).not.toMatch(/a quarter|does not use/)
  }
  // Until the restart, the file is still in the first copy.
  expect((await setLimit('large', '1MiB', '--dry-run')).stderr).not.toContain('does not use')
  expect((await setLimit('large', '1100KiB', '--dry-run')).stderr).toContain('does not use the files')
  const told = await quorate('server', 'update', 'large', '-e', 'DATA=${QUORATE_VOLUME}', '--dry-run')
  expect(told.stderr).toContain('warning: this version of server large does not use the files')
  await quorate('server', 'restart', 'large')
  expect(await warningsOf('large')).not.toContain('beside its code')
  expect(await read('large', `'notes.db'`)).toBe('mine')
})

it.each([
  ['tight', '1MiB', '1100KiB', 'notes.db', "the files of all users beside the package's code"],
  ['stray', '1MiB', '16MiB', 'node_modules/store/db', "the files of all users beside the package's code"],
  ['lower', '16MiB', '500KiB', 'notes.db', 'files in its volume (.package/main/notes.db)'],
])('warns if a new limit hides a file at the next start: %s, from %s to %s', async (name, from, to, file, what) => {
  const files = { 'main.mjs': code, 'model.bin': 'x'.repeat(300_000), 'node_modules/store/index.js': '' }
  await add(name, files, 'main.mjs', '--set', `volume.bytesMax=${from}`)
  await write(name, `'${file}'`)
  const { stderr } = await setLimit(name, to)
  expect(stderr).toContain(`from its next start, this version of server ${name} does not use ${what}`)
  expect(stderr).toContain(`"quorate server rollback ${name}" and a restart return to them`)
  expect(await read(name, `'${file}'`)).toBe('mine')
  await quorate('server', 'restart', name)
  expect(await read(name, `'${file}'`)).toBe(false)
  await quorate('server', 'rollback', name)
  await quorate('server', 'restart', name)
  expect(await read(name, `'${file}'`)).toBe('mine')
})

it.each([
  ['raised', '1MiB', ['1100KiB', '1150KiB']],
  ['lowered', '16MiB', ['500KiB', '400KiB']],
])('names the version that has the files, if the limit was %s twice before a restart', async (name, from, limits) => {
  const files = { 'main.mjs': code, 'model.bin': 'x'.repeat(300_000) }
  await add(name, files, 'main.mjs', '--set', `volume.bytesMax=${from}`)
  await write(name, `'notes.db'`)
  await setLimit(name, limits[0])
  expect((await setLimit(name, limits[1])).stderr).toContain(`"quorate server rollback ${name} 1" and a restart`)
  expect((await update(name, { ...files, other: '' })).stderr).toContain(`"quorate server rollback ${name} 1" returns`)
  expect(await read(name, `'notes.db'`)).toBe(false)
  await quorate('server', 'rollback', name, '1')
  expect(await read(name, `'notes.db'`)).toBe('mine')
})

it('does not blame a new limit for files that a move has left on another node', async () => {
  await add(
    'moved',
    { 'main.mjs': code, 'model.bin': 'x'.repeat(300_000) },
    'main.mjs',
    '--set',
    'volume.bytesMax=1MiB',
  )
  await write('moved', `'notes.db'`)
  const [host] = await hostsOf(running(), 'moved')
  await quorate('node', 'drain', host, '--force')
  await quorate('node', 'drain', host, '--cancel')
  expect(await read('moved', `'notes.db'`)).toBe(false)
  expect((await setLimit('moved', '16MiB')).stderr).not.toContain('does not use')
  await quorate('server', 'disable', 'moved')
  expect((await setLimit('moved', '1MiB')).stderr).not.toContain("beside the package's code")
})

it('says that files follow an upload that fits, if the limit was raised without a restart', async () => {
  const files = { 'main.mjs': code, 'model.bin': 'x'.repeat(300_000) }
  await add('fits', files, 'main.mjs', '--set', 'volume.bytesMax=1MiB')
  await write('fits', `'notes.db'`)
  await setLimit('fits', '16MiB')
  const { stderr } = await update('fits', { ...files, other: '' })
  expect(stderr).toContain('only if its code is too large for its volume, this version of server fits does not use')
  expect(await read('fits', `'notes.db'`)).toBe('mine')
})

it('names the files that an update leaves behind, if the server was disabled after its limit was raised', async () => {
  const files = { 'main.mjs': code, 'model.bin': 'x'.repeat(300_000) }
  await add('paused', files, 'main.mjs', '--set', 'volume.bytesMax=1MiB')
  await write('paused', `'notes.db'`)
  await setLimit('paused', '2MiB')
  await quorate('server', 'disable', 'paused')
  expect((await setLimit('paused', '4MiB', '--dry-run')).stderr).not.toContain('does not use')
  const { stderr } = await update('paused', { ...files, 'model.bin': 'x'.repeat(900_000) })
  expect(stderr).toContain('does not use the files')
  await quorate('server', 'enable', 'paused')
  expect(await read('paused', `'notes.db'`)).toBe(false)
  expect(await warningsOf('paused')).toContain('no longer sees files that it saved outside its volume (notes.db)')
  expect((await quorate('server', 'rollback', 'paused')).stderr).not.toContain('no longer sees')
  expect(await read('paused', `'notes.db'`)).toBe('mine')
  expect(await warningsOf('paused')).not.toContain('no longer sees')
})
