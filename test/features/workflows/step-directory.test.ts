import fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { fileLimits } from '../../../src/features/workflows/base/file-names.ts'
import { StepDirectories } from '../../../src/features/workflows/runtime/files/directory.ts'
import { realFiles } from '../../../src/std/os/files.ts'

let dataDir, outside, directory
beforeEach(async () => {
  dataDir = fs.mkdtempSync(path.join(tmpdir(), 'quorate-steps-'))
  outside = path.join(dataDir, 'outside')
  fs.mkdirSync(outside)
  fs.writeFileSync(`${outside}/secret`, 'secret')
  directory = await new StepDirectories(realFiles, dataDir).create('first', 'server')
  return () => fs.rmSync(dataDir, { recursive: true })
})

async function read(name, onPart = () => undefined) {
  let text = ''
  for await (const part of directory.read(name)) {
    text += Buffer.from(part).toString()
    onPart()
  }
  return text
}

it('reads what was written, including an empty file', async () => {
  await directory.write('a', [Buffer.alloc(300_000, 'a'), Buffer.from('b')])
  await directory.write('empty', [])
  expect([await read('a'), await read('empty')]).toEqual([`${'a'.repeat(300_000)}b`, ''])
})

it('neither reads, writes nor deletes through a link to a file or a directory', async () => {
  fs.symlinkSync(`${outside}/secret`, `${directory.path}/file`)
  fs.symlinkSync(outside, `${directory.path}/folder`)
  await expect(read('file')).rejects.toMatchObject({ code: 'file-unreadable' })
  await expect(directory.write('file', [Buffer.from('changed')])).rejects.toThrow('EEXIST')
  await directory.remove()
  expect(fs.existsSync(directory.path)).toBe(false)

  fs.symlinkSync(outside, directory.path)
  await expect(read('secret')).rejects.toMatchObject({ code: 'file-unreadable' })
  await expect(directory.write('new', [])).rejects.toThrow(/ENOTDIR|ELOOP/)
  expect(await directory.names()).toEqual([])
  await directory.remove()
  expect([fs.readdirSync(outside), fs.readFileSync(`${outside}/secret`, 'utf8')]).toEqual([['secret'], 'secret'])
})

it('refuses an output that is missing, a directory, too large or still being written', async () => {
  fs.mkdirSync(`${directory.path}/folder`)
  for (const name of ['huge', 'growing']) await directory.write(name, [Buffer.from('a')])
  fs.truncateSync(`${directory.path}/huge`, fileLimits.bytes + 1)
  await expect(read('absent')).rejects.toMatchObject({ code: 'file-missing' })
  await expect(read('folder')).rejects.toThrow('not a regular file')
  await expect(read('huge')).rejects.toMatchObject({ code: 'file-too-large' })
  await expect(read('growing', () => fs.appendFileSync(`${directory.path}/growing`, 'b'))).rejects.toThrow(
    'changed while',
  )
})

it('deletes the directories of an earlier process', async () => {
  await directory.write('a', [])
  const next = await new StepDirectories(realFiles, dataDir).create('next', 'server')
  expect(fs.readdirSync(path.dirname(next.path))).toEqual([path.basename(next.path)])
})
