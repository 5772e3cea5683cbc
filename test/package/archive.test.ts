/** The archive, unpacked and run without any other Node.js. test/hosts runs it as a service, with a sandbox. */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { packArchive, stageArchive } from '../../scripts/lib/archive.ts'
import { runtimeProblem } from '../../scripts/lib/archive/runtime.ts'
import { freePorts } from '../../scripts/lib/free-ports.ts'
import { getJson } from '../../scripts/lib/node-process.ts'
import { readManifest } from '../../src/cli/commands/install/layout.ts'
import { sha256Hex } from '../../src/std/hash.ts'
import { waitFor } from '../wait.ts'

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-archive-'))
const at = (...names: string[]): string => path.join(dir, ...names)
afterAll(() => rmSync(dir, { recursive: true }))

/** Returns a folder with one shell script. */
function folderWith(name: string, script: string): string {
  const folder = mkdtempSync(at('bin-'))
  writeFileSync(path.join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  return folder
}

it.skipIf(process.platform !== 'linux')('refuses a Node.js that needs more than the libraries of the system', () => {
  const listed =
    '\tlibatomic.so.1 => /lib/libatomic.so.1\n\tlibnode.so.137 => /opt/libnode.so.137\n\tlibuv.so.1 => not found'
  vi.stubEnv('PATH', folderWith('ldd', `echo '${listed}'`))
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(() => stageArchive(at('refused'))).toThrow('other machines may lack: libnode.so.137, libuv.so.1;')
})

describe.skipIf(runtimeProblem() !== null)('an unpacked archive', () => {
  let [file, root] = ['', '']
  const env = { HOME: at('home'), PATH: at('bin') }
  const run = async (program: string, args: string[], more = {}): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd: dir, env: { ...env, ...more } })).stdout.trim()

  beforeAll(() => {
    file = packArchive(stageArchive(at('stage')), at('out'))
    for (const folder of ['with space', 'bin', 'home']) mkdirSync(at(folder))
    execFileSync('tar', ['-xf', file, '-C', at('with space')])
    root = at('with space', path.basename(file, '.tar.gz'))
    symlinkSync(path.join(root, 'bin/quorate'), at('bin/quorate'))
  })

  it('comes from a file below 75 MB, with a checksum that sha256sum accepts', () => {
    expect(path.basename(file)).toBe(`quorate-${readManifest(root).version}-linux-${process.arch}.tar.gz`)
    expect(statSync(file).size).toBeLessThan(75e6)
    expect(String(execFileSync('sha256sum', ['-c', `${file}.sha256`], { cwd: at('out') }))).toContain(': OK')
  })

  it('lists every file in its manifest, and holds no code cache', () => {
    const { files } = readManifest(root)
    const present = readdirSync(root, { recursive: true, encoding: 'utf8' }).filter(
      (name) => name !== 'manifest.json' && !statSync(path.join(root, name)).isDirectory(),
    )
    expect(Object.keys(files).sort()).toEqual(present.sort())
    expect(files['node/bin/node']).toMatchObject({
      sha256: sha256Hex(readFileSync(path.join(root, 'node/bin/node'))),
      mode: 0o755,
    })
    expect(present.filter((name) => name.endsWith('.cache'))).toEqual([])
  })

  it('has the licence of Node.js, and lists Node.js, npm and the native code in its bill of materials', () => {
    expect(readFileSync(path.join(root, 'node/LICENSE'), 'utf8')).toContain('Node.js is licensed for use')
    const { components } = JSON.parse(readFileSync(path.join(root, 'sbom.cdx.json'), 'utf8'))
    expect(components).toContainEqual(expect.objectContaining({ name: 'node', version: process.versions.node }))
    expect(components.map(({ name }) => name)).toEqual(expect.arrayContaining(['npm', 'classic-level', 'commander']))
  })

  it('has a Node.js that loads the libatomic beside it, also with an empty environment', () => {
    const script = `fs.readFileSync('/proc/self/maps', 'utf8').match(/\\/.*libatomic.*/)[0]`
    const loaded = execFileSync(path.join(root, 'node/bin/node'), ['-p', script], { env: {}, encoding: 'utf8' }).trim()
    expect(loaded).toBe(path.join(root, 'node/lib/libatomic.so.1'))
    expect(readFileSync(`${loaded}.LICENSE`, 'utf8')).toContain('GCC RUNTIME LIBRARY EXCEPTION')
  })

  it("reads npm's global settings from a place without a version", async () => {
    const bundled = { PATH: path.join(root, 'node/bin') }
    expect(await run('npm', ['config', 'get', 'globalconfig'], bundled)).toBe('/usr/local/etc/npmrc')
  })

  it('names the right archive on another architecture', async () => {
    const [machine, arch] = process.arch === 'x64' ? ['aarch64', 'arm64'] : ['x86_64', 'x64']
    const PATH = folderWith('uname', `echo Linux ${machine}`)
    await expect(run(at('bin/quorate'), ['version'], { PATH })).rejects.toThrow(`the archive for linux-${arch}`)
  })

  it('names a library that the machine lacks', async () => {
    const program = readFileSync('/bin/sh', 'latin1').replace('libc.so.6', 'libq.so.6')
    const change = (staged: string) => writeFileSync(path.join(staged, 'node/bin/node'), program, 'latin1')
    const launcher = path.join(stageArchive(at('lacking'), { change }), 'bin/quorate')
    await expect(run(launcher, ['version'])).rejects.toThrow(/cannot run here .*libq\.so\.6.*install the package/)
  })

  it('runs a node whose hints say "quorate", and whose servers find its Node.js last in PATH', async () => {
    const [http, peer, raft] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
    const dice = path.join(root, 'package/dist/demo/dice.js')
    const config = {
      node: { dataDir: at('data') },
      cluster: { secret: 's'.repeat(32) },
      listen: { http, peer, raft },
      mcpServers: {
        dice: { command: '/bin/sh', args: ['-c', 'echo "$PATH" >"$0"; exec node "$1"', at('path'), dice] },
      },
    }
    writeFileSync(at('cluster.yaml'), JSON.stringify(config))
    const node = spawn('quorate', ['start'], { cwd: dir, env })
    const closed = once(node, 'close')
    onTestFinished(async () => {
      node.kill()
      await closed
    })
    let said = ''
    for (const stream of [node.stdout, node.stderr]) stream.on('data', (chunk) => (said += chunk))
    await waitFor(
      () => `the node:\n${said}`,
      () => getJson(`http://${http}/readyz`),
      120_000,
    )
    expect(said).toContain('next: quorate status')
    await expect.poll(() => run('quorate', ['tool', 'call', 'dice__roll', '--url', `http://${http}`])).toMatch(/\d/)
    expect(readFileSync(at('path'), 'utf8')).toBe(`${at('bin')}:${root}/node/bin\n`)
  })
})
