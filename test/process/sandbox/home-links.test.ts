import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { describe, expect, it, onTestFinished } from 'vitest'
import { linkCache } from '../../../src/process/child/cache-link.ts'
import { homeLinksOf, homeLinksScript } from '../../../src/process/sandbox/home-links.ts'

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

describe.runIf(process.platform === 'linux')('a directory that a server has made in its home', () => {
  function homeWith(envOf: (home: string) => Record<string, string>) {
    const home = mkdtempSync(`${tmpdir()}/home-links-`)
    onTestFinished(() => rmSync(home, { recursive: true }))
    mkdirSync(`${home}/.tool`)
    writeFileSync(`${home}/.tool/saved`, 'of the server')
    const start = (...write: string[]) => {
      const mounts = [{ kind: 'write', path: home }]
      const links = homeLinksOf({ read: [], write }, home, mounts, { args: [], env: envOf(home) })
      execFileSync('sh', ['-c', homeLinksScript(links)], { stdio: 'pipe' })
    }
    return { home, start }
  }
  const inVolume = (home: string) => ({ HOME: home, QUORATE_VOLUME: home })

  it.for([
    ['a volume', inVolume],
    ["the sandbox's home", () => ({})],
  ])("gives way to the node's in %s, and returns after a rollback", ([, envOf]) => {
    const { home, start } = homeWith(envOf)
    start('~/.tool')
    start('~/.tool')
    expect(readlinkSync(`${home}/.tool`)).toBe(`${homedir()}/.tool`)
    expect(readdirSync(`${home}/.tool.own`)).toEqual(['saved'])

    start()
    expect(readdirSync(home)).toEqual(['.tool'])
    expect(readFileSync(`${home}/.tool/saved`, 'utf8')).toBe('of the server')
  })

  it('stays if the server has used it although the entry named the path, as in a volume of 0.12.0', () => {
    const { home, start } = homeWith(inVolume)
    writeFileSync(`${home}/.quorate-links`, '.tool\n')
    start('~/.tool')
    expect(readFileSync(`${home}/.tool/saved`, 'utf8')).toBe('of the server')
  })

  it("gives way to the node's at the first start if it is the link to a volume's cache", () => {
    const { home, start } = homeWith(inVolume)
    linkCache(home, `${home}/sandboxes/s`)
    writeFileSync(`${home}/.cache/model`, 'downloaded')
    start('~/.cache')
    expect(readlinkSync(`${home}/.cache`)).toBe(`${homedir()}/.cache`)
    expect(readdirSync(`${home}/sandboxes/s/.cache`)).toEqual(['model'])
  })

  it('stays in a home that the entry has chosen', () => {
    const { home, start } = homeWith((each) => ({ HOME: each }))
    start('~/.tool')
    expect(readFileSync(`${home}/.tool/saved`, 'utf8')).toBe('of the server')
  })
})
