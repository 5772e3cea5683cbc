/** What `uninstall` deletes and keeps, in temporary folders. test/hosts runs the whole command under systemd. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { installationAt } from '../../src/cli/commands/install/layout.ts'
import { isPurgeBegun, purgeFolders, type NodeFolders } from '../../src/cli/commands/install/uninstall-data.ts'
import { removeProgram } from '../../src/cli/commands/install/uninstall-program.ts'
import type { Terminal } from '../../src/cli/printers/terminal.ts'

let dir = ''
const at = (file: string): string => path.join(dir, file)
beforeEach(() => {
  dir = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-uninstall-')))
  return () => rmSync(dir, { recursive: true })
})

function write(...files: string[]): void {
  for (const file of files) {
    mkdirSync(path.dirname(at(file)), { recursive: true })
    writeFileSync(at(file), '')
  }
}

function link(file: string, target: string): void {
  mkdirSync(path.dirname(at(file)), { recursive: true })
  symlinkSync(at(target), at(file))
}

/** Files, links and empty folders. */
function remaining(folder = ''): string[] {
  const found = readdirSync(at(folder), { withFileTypes: true }).flatMap((entry) => {
    const name = path.join(folder, entry.name)
    return entry.isDirectory() ? remaining(name) : [name]
  })
  return found.length > 0 || folder === '' ? found.sort() : [`${folder}/`]
}

describe.skipIf(process.platform !== 'linux')('a purge', () => {
  const folders = (): NodeFolders => ({ config: at('etc'), data: at('data'), cache: at('cache'), admin: at('admin') })
  const purge = (signal = new AbortController().signal) => purgeFolders(folders(), signal)
  const keptBy = async (): Promise<string[]> => (await purge()).kept.map(({ file }) => path.relative(dir, file)).sort()
  const writeNode = (): void =>
    write('etc/cluster.yaml', 'etc/secret', 'data/vote', 'data/backups/a.snapshot', 'cache/.npm/x', 'admin/key')

  it("deletes the node's files, with its backups, read-only packages and the machine's key", async () => {
    writeNode()
    write('data/packages/memory/code/main.js', 'admin/key.pending', 'admin/upgrade.json')
    chmodSync(at('data/packages/memory/code'), 0o555)
    expect(await keptBy()).toEqual([])
    expect(remaining()).toEqual([])
  })

  it('follows no link, and names the targets', async () => {
    write('etc/cluster.yaml', 'far/secret', 'far/volumes/a', 'far/deep/b', 'far/cache/c')
    link('etc/secret', 'far/secret')
    link('data/volumes', 'far/volumes')
    link('data/a/b/c', 'far/deep')
    link('data/loop', 'data/loop')
    link('cache', 'far/cache')
    const { purged, kept } = await purge()
    expect(remaining()).toEqual(['far/cache/c', 'far/deep/b', 'far/secret', 'far/volumes/a'])
    expect(kept.map(({ file }) => file).sort()).toEqual(['far/cache', 'far/deep', 'far/secret', 'far/volumes'].map(at))
    expect(purged).toEqual([at('data'), at('etc')])
  })

  it("keeps and names other programs' folders, and the backups outside the data directory", async () => {
    writeNode()
    const others = ['cache/saved/b.snapshot', 'etc/before-upgrade.snapshot', 'etc/proxy/key.pem', 'far/c.snapshot']
    write(...others)
    writeFileSync(at('etc/cluster.yaml'), 'backup: { dir: ../far }')
    expect(await keptBy()).toEqual(['cache/saved/b.snapshot', 'etc/before-upgrade.snapshot', 'etc/proxy', 'far'])
    expect(remaining()).toEqual(others)
  })

  it('leaves no node that could start after an interruption at any file, and can be repeated', async () => {
    for (let allowed = 0; allowed < 8; allowed += 1) {
      writeNode()
      let checks = 0
      const interrupted = new AbortController()
      interrupted.signal.throwIfAborted = () => {
        if ((checks += 1) <= allowed) return
        interrupted.abort()
        throw new Error('aborted')
      }
      await expect(purge(interrupted.signal)).rejects.toThrow(/^interrupted\n.*repeat this command/)
      expect([existsSync(at('etc/cluster.yaml')), isPurgeBegun(folders())]).toEqual([false, true])
      await purge()
      expect(remaining()).toEqual([])
    }
  })

  it('deletes nothing while a node uses the data directory', async () => {
    write('etc/cluster.yaml')
    // A process cannot see its own lock.
    const holdLock = `new (require('level').Level)(process.argv[1]).open().then(() => console.log('open')); process.stdin.resume()`
    const node = spawn(process.execPath, ['-e', holdLock, at('data/raft')])
    onTestFinished(() => void node.kill())
    await once(node.stdout, 'data')
    const before = remaining()
    await expect(purge()).rejects.toThrow('a running node is using')
    expect(remaining()).toEqual(before)
  })
})

describe.skipIf(process.platform !== 'linux')('the removal of the program', () => {
  async function remove(): Promise<string> {
    let said = ''
    const terminal = { env: {}, stderr: { write: (text: string) => (said += text) } } as unknown as Terminal
    await removeProgram(terminal, installationAt(dir))
    return said
  }

  it('takes every version, the link, and what an interrupted run has left', async () => {
    write(...['0.11.0/bin/quorate', '0.12.0/manifest.json', '.partial/node/x'].map((each) => `lib/quorate/${each}`))
    link('bin/quorate', 'lib/quorate/0.11.0/bin/quorate')
    link('bin/quorate.new', 'lib/quorate/0.12.0/bin/quorate')
    expect(await remove()).toContain('removed 0.11.0 and 0.12.0 from')
    expect(remaining()).toEqual(['bin/', 'lib/'])
    expect(await remove()).toContain('no version is installed')
  })

  it("keeps npm's command, an admin's files, and the targets of links", async () => {
    const others = ['far/bin/quorate', 'lib/node_modules/quorate/dist/cli/main.js', 'lib/quorate/1.0.0/notes']
    write('lib/quorate/0.11.0/bin/quorate', ...others)
    link('lib/quorate/0.11.0/node', 'far')
    link('lib/quorate/0.12.0', 'far')
    link('bin/quorate', others[1])
    expect(await remove()).toContain('kept 0.12.0 and 1.0.0 in')
    expect(remaining()).toEqual([...others, 'bin/quorate', 'lib/quorate/0.12.0'].sort())
  })
})
