/** At feature level 12, checkpoints hold a server's code, so its size decides whether it lives in the volume. */
import { expect, it } from 'vitest'
import { directoryWith } from '../../features/servers/packages/archives.ts'
import { hostsOf } from '../server-api.ts'
import { quorate, running, usePackageCluster } from './package-bed.ts'
import { add, code, quick, read, setLimit, update, warningsOf, write } from './upload-bed.ts'

usePackageCluster(() => ({ config: { registry: { allowCommands: true }, cluster: { featureLevelMax: 12 } } }))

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
  await quorate('server', 'rollback', name, '--yes')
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
  await quorate('server', 'rollback', name, '1', '--yes')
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
  await quorate('node', 'drain', host, '--force', '--yes')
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
  expect((await quorate('server', 'rollback', 'paused', '--yes')).stderr).not.toContain('no longer sees')
  expect(await read('paused', `'notes.db'`)).toBe('mine')
  expect(await warningsOf('paused')).not.toContain('no longer sees')
})
