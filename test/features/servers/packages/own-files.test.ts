import fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeEach, expect, it, vi } from 'vitest'
import {
  isNewIn,
  placeInVolume,
  putInVolume,
  setAside,
  takeEarlierFiles,
  writtenFiles,
} from '../../../../src/features/servers/packages/own-files.ts'

type Files = Record<string, string>

const scratch = fs.mkdtempSync(path.join(fs.realpathSync(tmpdir()), 'quorate-own-files-'))
let volume: string
let main: string

beforeEach(() => {
  volume = fs.mkdtempSync(`${scratch}/volume-`)
  main = placeInVolume(volume)
  vi.restoreAllMocks()
})
afterAll(() => fs.rmSync(scratch, { recursive: true }))

function write(directory: string, files: Files): void {
  fs.mkdirSync(directory, { recursive: true })
  for (const [file, text] of Object.entries(files))
    if (file.endsWith('/')) fs.mkdirSync(path.join(directory, file))
    else fs.writeFileSync(path.join(directory, file), text)
}

function copyOf(files: Files, place: string) {
  const copy = fs.mkdtempSync(`${scratch}/copy-`)
  write(`${copy}/${place}`, files)
  write(copy, { 'notes.json': '{}' })
  return { copy, own: { directory: '', paths: Object.keys(files), bytes: 0, isMovable: true } }
}

async function start(files: Files, { isRepair = false } = {}) {
  const { copy, own } = copyOf(files, 'own')
  return putInVolume({ copy }, own, volume, JSON.stringify(files), isRepair)
}

const content = (): Files =>
  Object.fromEntries(
    fs
      .readdirSync(main, { recursive: true, encoding: 'utf8' })
      .filter((file) => fs.statSync(`${main}/${file}`).isFile())
      .map((file) => [file, fs.readFileSync(`${main}/${file}`, 'utf8')]),
  )

it('replaces the code, and keeps a shipped file that only the server has changed', async () => {
  const first = { main: '1', data: 'seed', old: 'seed', 'lib/': '', 'lib/gone': '1' }
  await start(first)
  write(main, { data: 'mine', old: 'mine too', created: 'new' })
  expect(await start({ main: '2', data: 'seed' })).toEqual([])
  expect(content()).toEqual({ main: '2', data: 'mine', old: 'mine too', created: 'new' })
  expect(fs.existsSync(`${main}/lib`)).toBe(false)
  await start(first)
  expect(content()).toEqual({ main: '1', data: 'mine', old: 'mine too', created: 'new', 'lib/gone': '1' })
})

it("keeps the server's file when a version brings one of that name, and through the rollback", async () => {
  await start({ main: '1' })
  write(main, { data: 'production' })
  expect(await start({ main: '2', data: 'from a test run' })).toEqual([{ file: 'data' }])
  await start({ main: '1' })
  expect(content()).toEqual({ main: '1', data: 'production' })
})

it("keeps the server's file if both have changed it, also after a version that ships the same content", async () => {
  await start({ notes: '1' })
  write(main, { notes: 'mine' })
  expect(await start({ notes: '2' })).toEqual([{ file: 'notes' }])
  expect(await start({ notes: 'mine' })).toEqual([])
  for (const version of [{ notes: '3' }, { other: '' }, { notes: '1' }]) await start(version)
  expect(content()).toEqual({ notes: 'mine' })
})

it('does not bring back a shipped file that the server has deleted, except for a repair', async () => {
  await start({ main: '1', job: '1' })
  fs.rmSync(`${main}/job`)
  await start({ main: '2', job: '2' })
  expect(content()).toEqual({ main: '2' })
  await start({ main: '2', job: '2' }, { isRepair: true })
  expect(content()).toEqual({ main: '2', job: '2' })
})

it('gives back a file that release 0.12.0 has renamed, with a rollback', async () => {
  const stamp = () => JSON.parse(fs.readFileSync(`${main}/../code.json`, 'utf8'))
  await start({ notes: '1' })
  const [[, over]] = stamp().shipped
  await start({ notes: '2' })
  const savedAs = 'notes.replaced-0123abcd'
  write(main, {
    [savedAs]: 'mine',
    '../code.json': JSON.stringify({ ...stamp(), setAside: [{ file: 'notes', savedAs, over }] }),
  })
  await start({ notes: '1' })
  expect(content()).toEqual({ notes: 'mine' })
})

it.each([
  ['a file where the server has made a directory', {}, { 'data/': '', 'data/a': 'mine' }, { data: '2' }],
  ['a directory where the server has made a file', {}, { data: 'mine' }, { 'data/': '', 'data/a': '2' }],
  ['a file in place of a directory with data', { 'data/': '', 'data/code': '1' }, { 'data/a': 'mine' }, { data: '2' }],
  ["the server's own new file", {}, { data: 'mine' }, { data: 'mine' }],
  ["the server's own changed file", { data: '1' }, { data: 'mine' }, { data: 'mine' }],
])('changes nothing if it returns from a version that ships %s', async (_, first, written, second) => {
  await start({ main: '1', ...first })
  write(main, written)
  const before = content()
  await start({ main: '2', ...second })
  await start({ main: '1', ...first })
  expect(content()).toEqual(before)
})

it('turns a file into a directory and back, without losing what the server has put there', async () => {
  await start({ part: '1' })
  await start({ 'part/': '', 'part/index': '2' })
  write(main, { 'part/data': 'mine' })
  await start({ part: '1' })
  expect(Object.values(content()).toSorted()).toEqual(['1', 'mine'])
})

it("does not take the files of an interrupted update for the server's", async () => {
  await start({ a: '1', z: '1' })
  const { copyFile } = fs.promises
  vi.spyOn(fs.promises, 'copyFile').mockImplementation((from, to) =>
    String(from).endsWith('/z') ? Promise.reject(new Error('ENOSPC')) : copyFile(from, to),
  )
  await expect(start({ a: '2', b: '2', z: '2' })).rejects.toThrow('ENOSPC')
  vi.restoreAllMocks()
  expect(await start({ a: '1', z: '1' })).toEqual([])
  expect(content()).toEqual({ a: '1', z: '1' })
})

it('reports a shipped file that the server has changed in its copy, and brings it into a new volume', async () => {
  const { copy, own } = copyOf({ main: '1', data: 'seed' }, 'code')
  expect(writtenFiles(copy, own, 3)).toEqual([])
  write(`${copy}/code`, { data: 'mine' })
  fs.utimesSync(`${copy}/code/data`, new Date(), new Date(Date.now() + 1000))
  expect(writtenFiles(copy, own, 3)).toEqual(['data'])
  await start({ main: '2', data: 'seed' })
  await setAside(`${copy}/code`, ['data'], volume)
  await takeEarlierFiles(volume)
  expect(content()).toEqual({ main: '2', data: 'mine' })
})

it('does not take a volume for new, and so due for older data, when only its list of files is lost', async () => {
  const { copy, own } = copyOf({ main: '1' }, 'own')
  expect(isNewIn(volume)).toBe(true)
  await putInVolume({ copy }, own, volume, '1')
  fs.rmSync(`${volume}/.package/code.json`)
  expect(isNewIn(volume)).toBe(false)
})
