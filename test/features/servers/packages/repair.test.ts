import fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { moveMissing } from '../../../../src/features/servers/packages/repair.ts'

it('brings back missing and emptied files, leaves data alone, and follows no link', async () => {
  const root = fs.mkdtempSync(path.join(tmpdir(), 'quorate-repair-'))
  onTestFinished(() => fs.rmSync(root, { recursive: true }))
  const write = (file: string, text: string): void => {
    fs.mkdirSync(path.dirname(`${root}/${file}`), { recursive: true })
    fs.writeFileSync(`${root}/${file}`, text)
  }
  for (const file of ['gone/deep/file', 'emptied', 'data', 'linked/file']) write(`whole/${file}`, 'shipped')
  write('copy/emptied', '')
  write('copy/data', 'mine')
  fs.mkdirSync(`${root}/elsewhere`)
  fs.symlinkSync(`${root}/elsewhere`, `${root}/copy/linked`)
  expect((await moveMissing(`${root}/whole`, `${root}/copy`)).toSorted()).toEqual(['emptied', 'gone/deep/file'])
  const texts = ['gone/deep/file', 'emptied', 'data'].map((file) => fs.readFileSync(`${root}/copy/${file}`, 'utf8'))
  expect(texts).toEqual(['shipped', 'shipped', 'mine'])
  expect(fs.readdirSync(`${root}/elsewhere`)).toEqual([])
})
