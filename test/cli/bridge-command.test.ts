/**
 * Each case lays out an installation as its manager does, upgrades it, and runs the command from before the upgrade.
 */
import { spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { bridgeCommand, saveLauncher } from '../../src/cli/client-install/bridge-command.ts'

let root: string
beforeEach(() => void (root = fs.realpathSync(fs.mkdtempSync(path.join(tmpdir(), "quorate it's ")))))
afterEach(() => fs.rmSync(root, { recursive: true }))

type Layout = { node: string; script: string; links?: Record<string, string>; path?: string }
const global = 'lib/node_modules/quorate/dist/cli/main.js'
const within = (folder: string): Layout => ({ node: `${folder}/bin/node`, script: `${folder}/${global}` })

/**
 * `VERSION` stands for the version. The stand-in for Node.js prints its own version, that of the script, and its
 * arguments.
 */
function install({ node, script, links = {} }: Layout, version: string) {
  const at = (name: string) => path.join(root, name.replaceAll('VERSION', version))
  for (const name of [node, script, ...Object.keys(links)]) fs.mkdirSync(path.dirname(at(name)), { recursive: true })
  fs.writeFileSync(at(node), `#!/bin/sh\nread -r script <"$1"; shift; echo ${version} $script "$@"\n`, { mode: 0o755 })
  fs.writeFileSync(at(script), `${version}\n`)
  for (const [link, target] of Object.entries(links)) {
    fs.rmSync(at(link), { force: true })
    fs.symlinkSync(at(target), at(link))
  }
  return { node: at(node), script: at(script) }
}

function starterOf(layout: Layout, own) {
  const command = bridgeCommand({ HOME: root, PATH: path.join(root, layout.path ?? 'none') }, own)
  saveLauncher(command)
  const [program, ...args] = command.words
  return () => spawnSync(program, [...args, 'stdio'], { env: { PATH: path.join(root, 'none') }, encoding: 'utf8' })
}

describe.skipIf(process.platform === 'win32')('the command of an entry', () => {
  const fnm = 'Application Support/fnm'
  it.each<[string, Layout]>([
    [
      'Homebrew',
      {
        node: 'Cellar/node/VERSION_1/bin/node',
        script: global,
        links: { 'bin/node': 'Cellar/node/VERSION_1/bin/node' },
        path: 'bin',
      },
    ],
    [
      'a keg of Homebrew',
      { node: 'Cellar/node@22/VERSION/bin/node', script: global, links: { 'opt/node@22': 'Cellar/node@22/VERSION' } },
    ],
    [
      'Scoop',
      { node: 'apps/nodejs/VERSION/node', script: global, links: { 'apps/nodejs/current': 'apps/nodejs/VERSION' } },
    ],
    ['nvm', within('.nvm/versions/node/vVERSION')],
    ['asdf', within('.asdf/installs/nodejs/VERSION')],
    [
      'Volta',
      { node: '.volta/tools/image/node/VERSION/bin/node', script: `.volta/tools/image/packages/quorate/${global}` },
    ],
    [
      'fnm',
      {
        ...within(`${fnm}/node-versions/vVERSION/installation`),
        links: { [`${fnm}/aliases/default`]: `${fnm}/node-versions/vVERSION/installation` },
      },
    ],
    [
      'a shell of fnm',
      {
        node: 'node-versions/vVERSION/installation/bin/node',
        script: global,
        links: { 'fnm_multishells/VERSION': 'node-versions/vVERSION/installation' },
        path: 'fnm_multishells/22.9.0/bin',
      },
    ],
    [
      'pnpm',
      {
        node: 'bin/node',
        script: 'global/.pnpm/quorate@VERSION/node_modules/quorate/dist/cli/main.js',
        links: { 'global/node_modules/quorate': 'global/.pnpm/quorate@VERSION/node_modules/quorate' },
      },
    ],
  ])('survives an upgrade with %s', (_, layout) => {
    const old = install(layout, '22.9.0')
    const start = starterOf(layout, old)
    expect(start().stdout).toBe('22.9.0 22.9.0 stdio\n')
    for (const file of Object.values(old)) fs.rmSync(file)
    install(layout, '22.10.0')
    install(layout, '22.11.0')
    expect(start().stdout).toBe('22.11.0 22.11.0 stdio\n')
  })

  it('keeps to its version while that is installed, and says when Quorate is gone', () => {
    const layout = within('node/vVERSION')
    const old = install(layout, '22.9.0')
    const start = starterOf(layout, old)
    const next = install(layout, '24.0.0')
    expect(start().stdout).toBe('22.9.0 22.9.0 stdio\n')
    for (const { script } of [old, next]) fs.rmSync(script)
    expect(start()).toMatchObject({ status: 1, stdout: '', stderr: expect.stringContaining('install Quorate again') })
  })

  it('is plain where no path has a version', () => {
    const own = install({ node: 'bin/node', script: global }, '22.9.0')
    expect(bridgeCommand({ HOME: root }, own)).toEqual({ words: [own.node, own.script] })
  })
})
