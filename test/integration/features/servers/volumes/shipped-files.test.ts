/** A volume stores what a server has written beside its code, and takes the code from the package. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, it } from 'vitest'
import { placeInVolume, putInVolume } from '../../../../../src/features/servers/packages/own-files.ts'
import { directoryWith } from '../../../../features/servers/packages/archives.ts'
import { contentOf, MiB, result, setUp } from './volume-harness.ts'

const model = randomBytes(MiB).toString('hex')
const first = { 'main.js': 'code 1', 'model.bin': model, 'notes.json': 'seed', 'todo.txt': 'seed', 'run.sh': 'true' }

function setUpWithCode() {
  const bed = setUp()
  /** Starts a process of that version on a node that has never had the volume. */
  async function start(at: number, files: Record<string, string>) {
    const server = await bed.boot(at).attach({ bytesMax: MiB }, undefined, { becomesReady: false })
    const copy = directoryWith(Object.fromEntries(Object.entries(files).map(([name, text]) => [`own/${name}`, text])))
    await putInVolume({ copy }, { directory: '', paths: Object.keys(files) }, server.dir, files['main.js'])
    server.attached.processReady()
    const main = placeInVolume(server.dir)
    const texts = () => Object.fromEntries(Object.entries(contentOf(main)).map(([name, text]) => [name, text.slice(4)]))
    return { ...server, texts, at: (name) => path.join(main, name) }
  }
  async function withWrites() {
    const server = await start(0, first)
    const outcome = await server.call(() => {
      fs.writeFileSync(server.at('notes.json'), 'mine')
      fs.writeFileSync(server.at('created'), 'mine')
      fs.rmSync(server.at('todo.txt'))
      fs.chmodSync(server.at('run.sh'), 0o700)
    })
    expect(outcome).toBe(result)
    return server
  }
  return { ...bed, start, withWrites }
}

const written = { 'main.js': 'code 1', 'model.bin': model, 'notes.json': 'mine', 'run.sh': 'true', created: 'mine' }

it('stores no code, even if that is larger than the volume, and brings back every change', async () => {
  const { start, withWrites, record } = setUpWithCode()
  await withWrites()
  expect(record().layers.reduce((sum, { bytes }) => sum + bytes, 0)).toBeLessThan(10_000)
  const next = await start(1, first)
  expect(next.texts()).toEqual(written)
  expect(fs.statSync(next.at('run.sh')).mode & 0o777).toBe(0o700)
  const { sequence } = record()
  expect([await next.call(() => undefined), record().sequence]).toEqual([result, sequence])
})

it('gives a restored volume the code of another version', async () => {
  const { start, withWrites } = setUpWithCode()
  await withWrites()
  const next = await start(1, { 'main.js': 'code 2', 'notes.json': 'test data', 'todo.txt': 'test data' })
  expect(next.texts()).toEqual({ 'main.js': 'code 2', 'notes.json': 'mine', created: 'mine' })
})

const sqlite = (content) => `SQLite format 3\0${content}`

it.each([
  ['drops it', {}],
  ['ships another', { 'notes.db': sqlite('test data') }],
  [
    'ships another with its journal',
    { 'notes.db': sqlite('test data'), 'notes.db-wal': 'test rows', 'notes.db-shm': 'index' },
  ],
])('keeps a shipped database whose journal the server has written, if the next version %s', async (_, files) => {
  const { start } = setUpWithCode()
  const server = await start(0, { 'main.js': 'code 1', 'notes.db': sqlite('seed'), 'other.db': sqlite('seed') })
  await server.call(() => fs.writeFileSync(server.at('other.db-wal'), ''))
  await server.call(() => fs.writeFileSync(server.at('notes.db-wal'), 'row'))
  const next = await start(1, { 'main.js': 'code 2', 'other.db': 'new seed', ...files })
  const others = { 'main.js': 'code 2', 'other.db': 'new seed', 'other.db-wal': '' }
  expect(next.texts()).toEqual({ ...others, 'notes.db': sqlite('seed'), 'notes.db-wal': 'row' })
})

it("replaces a shipped database with its shipped journal, and puts no journal beside the server's own", async () => {
  const { start } = setUpWithCode()
  const version = (text) => ({
    'main.js': text,
    'a.db': sqlite(text),
    'a.db-wal': text,
    'b.db': sqlite(text),
    'b.db-wal': text,
  })
  const server = await start(0, version('1'))
  await server.call(
    () => (fs.writeFileSync(server.at('b.db'), sqlite('mine')), fs.writeFileSync(server.at('b.db-wal'), '')),
  )
  expect((await start(1, version('2'))).texts()).toEqual({ ...version('2'), 'b.db': sqlite('mine'), 'b.db-wal': '' })
})

it('replaces a program, although the server has written a file with the name of its journal', async () => {
  const { start } = setUpWithCode()
  const server = await start(0, { 'main.js': '1', kv: 'program 1' })
  await server.call(() => fs.writeFileSync(server.at('kv.wal'), 'mine'))
  const next = { 'main.js': '2', kv: 'program 2' }
  expect((await start(1, next)).texts()).toEqual({ ...next, 'kv.wal': 'mine' })
})

it('counts a shipped file toward the limit once the server has changed it', async () => {
  const server = await setUpWithCode().withWrites()
  const { error } = await server.call(() => fs.appendFileSync(server.at('model.bin'), 'x'))
  expect(error.message).toContain('ask an admin to run `quorate server update s --set volume.bytesMax=5MiB`')
})

it('exports no code, and an import brings back each shipped file that it lacks', async () => {
  const { start, withWrites, download, upload } = setUpWithCode()
  await withWrites()
  const archive = await buffer((await download()).parts)
  const names = execFileSync('tar', ['-t'], { input: archive, encoding: 'utf8' }).split('\n')
  expect(names.filter((name) => name.includes('main/')).map((name) => path.basename(name))).toEqual([
    'main',
    'created',
    'notes.json',
  ])
  await upload(archive)
  expect((await start(1, first)).texts()).toEqual({ ...written, 'todo.txt': 'seed' })
})

it('stores a shipped file like any other if the server has damaged the list of them', async () => {
  const { start, moved } = setUpWithCode()
  const server = await start(0, { 'main.js': 'code 1' })
  await server.write('.package/code.json', '{"shipped": 1}')
  expect((await moved())['.package/main/main.js']).toMatch(/ code 1$/)
})
