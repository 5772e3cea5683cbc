import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { expect, it, onTestFinished } from 'vitest'
import { homeLinksScript } from '../../../src/process/sandbox/home-links.ts'

it.runIf(process.platform === 'linux')("leads a volume's links to the home of each node that it moves to", () => {
  const home = mkdtempSync(`${tmpdir()}/home-links-`)
  onTestFinished(() => rmSync(home, { recursive: true }))
  const start = (nodeHome: string, ...paths: string[]) =>
    execFileSync('sh', ['-c', homeLinksScript({ home, nodeHome, paths, isDefault: false })], { stdio: 'pipe' })
  start('/home/first', '.tool/key', '.tool/old', '.tool/saved')
  rmSync(`${home}/.tool/saved`)
  writeFileSync(`${home}/.tool/saved`, 'of the server')

  start('/srv/second', '.tool/key', '.tool/saved')
  expect(readlinkSync(`${home}/.tool/key`)).toBe('/srv/second/.tool/key')
  expect(readdirSync(`${home}/.tool`)).toEqual(['key', 'saved'])
  expect(readFileSync(`${home}/.tool/saved`, 'utf8')).toBe('of the server')
})
