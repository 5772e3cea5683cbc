import fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { realFiles } from '../../../src/std/os/files.ts'
import { moveFiles } from '../../../src/std/os/move-files.ts'

/** Each file holds the path at which it was made. */
function rootWith(...files: string[]) {
  const root = fs.mkdtempSync(path.join(tmpdir(), 'quorate-move-'))
  onTestFinished(() => fs.rmSync(root, { recursive: true }))
  for (const file of files) {
    fs.mkdirSync(path.dirname(`${root}/${file}`), { recursive: true })
    fs.writeFileSync(`${root}/${file}`, file)
  }
  return {
    root,
    read: (file) => fs.readFileSync(`${root}/${file}`, 'utf8'),
    list: (folder) => fs.readdirSync(`${root}/${folder}`).toSorted(),
  }
}

it('leaves a file whose name is taken, and with a database its journal', async () => {
  const { root, read, list } = rootWith('a/deep/er/note', 'a/db', 'a/db-wal', 'a/x/y', 'b/db', 'b/x')
  await moveFiles(realFiles, `${root}/a`, `${root}/b`)
  expect(list('b')).toEqual(['db', 'deep', 'x'])
  expect(read('b/deep/er/note')).toBe('a/deep/er/note')
  for (const file of ['a/db', 'a/db-wal', 'a/x/y', 'b/db', 'b/x']) expect(read(file)).toBe(file)
})

it('follows no link on either side', async () => {
  const { root, list } = rootWith('a/out/note', 'b/own', 'other/kept')
  for (const link of ['a/link', 'b/out']) fs.symlinkSync(`${root}/other`, `${root}/${link}`)
  await moveFiles(realFiles, `${root}/a`, `${root}/b`)
  expect([list('other'), list('a/out')]).toEqual([['kept'], ['note']])
  expect(fs.readlinkSync(`${root}/b/link`)).toBe(`${root}/other`)
})
