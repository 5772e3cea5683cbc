import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { scanDirectory, unpackArchive } from '../../../../src/features/servers/packages/archive.ts'
import { IgnoreRules } from '../../../../src/features/servers/packages/upload/ignore-rules.ts'
import { receiveUpload, type ReceiveOptions } from '../../../../src/features/servers/packages/upload/receive.ts'
import { reviewUpload } from '../../../../src/features/servers/packages/upload/review.ts'
import { programsOf } from '../../../../src/model/server/upload.ts'
import { realClock as clock } from '../../../../src/std/clock.ts'
import { directoryWith, filesOf, tarOf, zipOf, type Files } from './archives.ts'

async function receive(archive: Buffer, options: Partial<ReceiveOptions> = {}) {
  const [workspace, copy] = [directoryWith(), path.join(directoryWith(), 'copy')]
  const all = { workspace, programs: [], reserveBytes: 0, clock, ...options }
  const { stored, warnings } = await receiveUpload(Readable.from([archive]), all, buffer)
  await unpackArchive(Readable.from([stored]), copy, { clock })
  return { stored, warnings, copy, files: filesOf(copy) }
}

describe('receiving an archive', () => {
  const main = { path: 'main.js', text: 'main', mode: 0o100644 }
  const link = (name: string, text: string) => ({ path: name, text, mode: 0o120777 })

  it('leaves out the .env files that the request does not name, and says so', async () => {
    const archive = zipOf(['main.js', '.env', '.env.example', 'a/.env.test'].map((name) => ({ path: name, text: 'x' })))
    const { files, warnings } = await receive(archive, { include: ['a/.env.test'] })
    expect(Object.keys(files).toSorted()).toEqual(['.env.example', 'a/.env.test', 'main.js'])
    expect(warnings[0]).toMatch(/^left out ".env", because/)
  })

  it.each([
    ['files', ['a', 'b', 'c', 'd']],
    ['directories that only its paths name', ['a/b/c/d']],
    ['repetitions of one file', ['a', 'a', 'a', 'a']],
  ])('refuses too many %s before it unpacks any', async (_, names) => {
    const limits = { bytes: 1000, entries: 3 }
    for (const pack of [tarOf, zipOf]) {
      using created = vi.spyOn(fs, 'openSync')
      const archive = pack(names.map((name) => ({ path: name })))
      await expect(receive(archive, { limits })).rejects.toThrow('more than 3 files')
      expect(created.mock.calls.filter(([file]) => String(file).includes('/files/'))).toEqual([])
    }
  })

  it('counts neither a repository nor the top of an archive', async () => {
    const files = ['a', 'b', 'c', '.git/HEAD'].map((name) => ({ path: name }))
    const archive = tarOf([{ path: './', type: 'Directory' }, ...files])
    expect((await receive(archive, { limits: { bytes: 1000, entries: 3 } })).files).toEqual({ a: '', b: '', c: '' })
  })

  it('stores the same bytes for a tar, a tar.gz and a zip file, with or without a folder around them', async () => {
    const tarIn = (top: string): Buffer =>
      tarOf([
        { path: `${top}main.js`, text: 'main' },
        { path: `${top}bin/grüße`, type: 'SymbolicLink', linkpath: '../main.js' },
      ])
    const zip = zipOf([
      link('app/bin/grüße', '../main.js'),
      { ...main, path: 'app/main.js' },
      ...['__MACOSX/app/._main.js', '.DS_Store', 'app/.git/HEAD'].map((name) => ({ path: name, text: 'x' })),
    ])
    const { stored, files } = await receive(tarIn(''))
    expect(files).toEqual({ 'main.js': 'main', 'bin/grüße': '-> ../main.js' })
    for (const other of [gzipSync(tarIn('package/')), zip, stored])
      expect((await receive(other)).stored).toEqual(stored)
  })

  it('keeps a single folder that the command names, or that is below an explicit top', async () => {
    const file = { path: 'dist/main.js', text: 'main' }
    const kept = { 'dist/main.js': 'main' }
    expect((await receive(tarOf([file]), { programs: ['./dist/main.js'] })).files).toEqual(kept)
    expect((await receive(tarOf([{ path: './', type: 'Directory' }, file]))).files).toEqual(kept)
  })

  it('reads a zip file from Windows, whose programs must stay executable', async () => {
    const { files, copy } = await receive(zipOf([{ path: 'app\\bin\\run', text: 'run' }, { path: 'app\\empty' }]))
    expect(files).toEqual({ 'bin/run': 'run', empty: '' })
    expect(fs.statSync(path.join(copy, 'bin/run')).mode & 0o777).toBe(0o755)
  })

  it.each([
    ['nothing', Buffer.alloc(0), 'the upload is empty'],
    ['text', Buffer.from('not an archive\n'.repeat(100)), 'is not a tar file'],
    ['no files', zipOf([{ path: 'app/' }]), 'it has no files'],
    ['a path that escapes', zipOf([{ path: 'a\\..\\..\\x' }]), 'not a relative path inside the package'],
    ['a link that escapes', zipOf([main, link('out', '../x')]), 'the link "out"'],
    ['a link out of the folder', zipOf([{ path: 'app/a' }, link('app/out', '..')]), 'the link "out"'],
    ['a device', zipOf([{ path: 'null', mode: 0o020666 }]), 'is of type Device'],
    ['a password', zipOf([{ path: 'a', flags: 1, text: '' }]), /is encrypted|zip data is damaged/],
    ['half of a zip file', zipOf([main]).subarray(0, 60), 'zip data is damaged, incomplete'],
    ['a changed byte', zipOf([main]).fill('M', 37, 38), '"main.js" is damaged'],
  ])('refuses an upload with %s', async (_, archive, message) => {
    await expect(receive(archive)).rejects.toThrow(message)
  })

  it('stops at its limits, and leaves the reserve of the disk alone', async () => {
    const limits = { bytes: 100, entries: 2 }
    const large = zipOf([{ path: 'a', text: 'a'.repeat(101) }])
    await expect(receive(large, { limits })).rejects.toMatchObject({ code: 'too-large' })
    await expect(receive(Buffer.alloc(100_000), { limits })).rejects.toMatchObject({ code: 'too-large' })
    await expect(receive(large, { reserveBytes: 2 ** 60 })).rejects.toMatchObject({ code: 'disk-full' })
  })
})

describe('the warnings about an upload', () => {
  async function review(files: Files, programs: string[] = []): Promise<string[]> {
    const directory = directoryWith(files)
    const machine = { platform: 'linux', arch: 'x64', abi: '115' }
    return reviewUpload(directory, await scanDirectory(directory, { clock }), programs, { machine })
  }
  const binary = (hex: string, text = ''): Buffer =>
    Buffer.concat([Buffer.from(hex.padEnd(128, '0'), 'hex'), Buffer.from(text)])
  const elf = (machine: string, text?: string): Buffer => binary('7f454c46'.padEnd(36, '0') + machine, text)
  const macos = binary('cffaedfe0c000001')

  it('are absent for a complete one', async () => {
    const files = {
      'package.json': '{"dependencies": {"linked": "1"}, "devDependencies": {"absent": "1"}}',
      'main.js': '',
      '.env.example': '',
      'node_modules/linked': '-> .store/real',
      'node_modules/.store/real/.env': '',
      'node_modules/@img/sharp-darwin-arm64/sharp.node': macos,
      'node_modules/@img/sharp-linux-x64/sharp.node': elf('3e'),
      'node_modules/many/prebuilds/darwin/a.node': macos,
      'node_modules/many/prebuilds/linux/a.node': elf('3e', 'node_register_module_v115'),
      'node_modules/fsevents/fsevents.node': macos,
    }
    expect(await review(files, ['./main.js'])).toEqual([])
  })

  it.each<[Files, string[], string]>([
    [{ 'src/main.js': '' }, ['main.js'], 'names "main.js", which the upload lacks; its top has "src"'],
    [{ '.env': '', 'a/.env.local': '' }, [], 'includes ".env", "a/.env.local"'],
    [{ 'package.json': '{"dependencies": {"zod": "4"}}' }, [], 'depends on "zod", which node_modules lacks'],
    [{ 'node_modules/db/build/db.node': macos }, [], '"db" (built for darwin-arm64)'],
    [{ 'node_modules/db/db.node': elf('b7') }, [], '"db" (built for linux-arm64)'],
    [{ 'node_modules/db/db.node': elf('3e', 'node_register_module_v127') }, [], '"db" (built for Node.js ABI 127)'],
    [{ server: binary('4d5a') }, ['./server'], '"server" (built for win32)'],
  ])('name what would go wrong: %#', async (files, programs, text) => {
    expect(await review(files, programs)).toEqual([expect.stringContaining(text)])
  })

  it.each([
    [{ command: 'node', args: ['--env-file=.env', 'dist/main.js', 'out.js'] }, ['dist/main.js']],
    [{ command: './bin/server', args: ['/opt/a.js', '${DIR}/a.js'], cwd: 'app' }, ['app/./bin/server']],
    [{ command: 'uv', args: ['--directory', 'app', 'run', 'server.py'] }, ['app/server.py']],
    [{ command: 'npx', args: ['chart.js'] }, []],
    [{ command: 'node', args: ['main.js'], cwd: '${QUORATE_VOLUME}' }, []],
  ])('look for the programs of %j', (entry, programs) => {
    expect(programsOf(entry)).toEqual(programs)
  })
})

describe('the ignore rules of a directory', () => {
  async function kept(files: Files, { below = '', included = [] as string[] } = {}): Promise<string[]> {
    return keptIn(path.join(directoryWith(files), below), included)
  }
  async function keptIn(directory: string, included: string[] = []): Promise<string[]> {
    const rules = new IgnoreRules(directory, included)
    const tree = await scanDirectory(directory, { clock, leaveOut: (...path) => rules.leavesOut(...path) })
    const names = [...tree.entries].filter(([, { kind }]) => kind === 'file').map(([name]) => name)
    return names.filter((name) => !name.endsWith('.gitignore'))
  }
  const empty = (names: string): Files => Object.fromEntries(names.split(' ').map((name) => [name, '']))

  it('follow nested files, in which the innermost pattern decides', async () => {
    const files = {
      '.gitignore': '*.log\r\n/top\r\nbuild/\r\n',
      'a/.gitignore': Buffer.from('\uFEFF!keep.log\n!build/\n/own', 'utf16le'),
      ...empty('x.log X.LOG top own build/b a/top a/own a/keep.log a/x.log a/build/b a/build/x.log b/build ..x'),
    }
    expect(await kept(files)).toEqual(['..x', 'X.LOG', 'a/build/b', 'a/keep.log', 'a/top', 'b/build', 'own'])
  })

  it('keep all of node_modules, and never a repository', async () => {
    const files = {
      '.gitignore': 'node_modules/\ndist\nold/',
      'node_modules/a/.gitignore': '*',
      ...empty('.git/HEAD sub/.git node_modules/a/dist/a node_modules/a/.git/HEAD old/node_modules/a dist/a'),
    }
    expect(await kept(files)).toEqual(['node_modules/a/dist/a'])
  })

  it('yield to an included path, but not for its neighbours', async () => {
    const files = {
      '.gitignore': 'out/\n*.map',
      ...empty('out/app/a out/app/a.map out/other out/node_modules/a b.map'),
    }
    expect(await kept(files, { included: ['out/app'] })).toEqual(['out/app/a', 'out/app/a.map'])
  })

  it("include the repository's files above the directory, unless they ignore all of it", async () => {
    const files = { '.git/': '', '.gitignore': '.env\n/app/tmp\ndist/*', ...empty('app/.env app/tmp app/a dist/a') }
    expect(await kept(files, { below: 'app' })).toEqual(['a'])
    expect(await kept(files, { below: 'dist' })).toEqual(['a'])
  })

  const git = (cwd: string, line: string): string =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@example.org', ...line.split(' ')], {
      cwd,
      stdio: 'pipe',
    }).toString()

  it.each(['', 'app'])('agree with Git on every source of patterns, and on tracked files, in "%s"', async (below) => {
    vi.stubEnv('XDG_CONFIG_HOME', directoryWith({ 'git/ignore': '*.pem\n*.bak' }))
    onTestFinished(() => void vi.unstubAllEnvs())
    const top = directoryWith({
      '.git/info/exclude': 'service-account.json\n/app/own\n!wanted.bak\n*.csv',
      '.gitignore': 'dist/\n!public.csv\n*.db',
      ...empty('app/service-account.json app/own app/a.pem app/a.bak app/wanted.bak app/a.csv app/public.csv own'),
      ...empty('app/dist/lib/main.js app/dist/lib/other.js app/seed.db app/live.db app/main.js'),
    })
    git(top, 'init')
    git(top, 'add --force app/dist/lib/main.js app/seed.db')
    const directory = path.join(top, below)
    const ofGit = git(directory, 'ls-files --cached --others --exclude-standard --exclude=.gitignore')
      .trim()
      .split('\n')
    const names = await keptIn(directory)
    expect(names.toSorted()).toEqual(ofGit.filter((name) => name !== '.gitignore').toSorted())
    expect(names).toHaveLength(below === '' ? 6 : 5)
  })

  it("follow a repository's settings, also in a linked work tree and in a repository below the upload", async () => {
    const outer = directoryWith({ list: '*.key', 'main/.git/info/exclude': 'secret', 'main/tracked.key': '' })
    const main = path.join(outer, 'main')
    for (const line of ['init', 'add .', 'commit -m first', `config core.excludesFile ${outer}/list`]) git(main, line)
    git(main, 'config core.ignoreCase true')
    git(main, 'worktree add ../linked')
    for (const name of ['secret', 'A.KEY', 'a']) fs.writeFileSync(path.join(outer, 'linked', name), '')
    expect(await keptIn(path.join(outer, 'linked'))).toEqual(['a', 'tracked.key'])
    expect(await keptIn(outer)).toEqual(['linked/a', 'linked/tracked.key', 'list', 'main/tracked.key'])
  })

  it('apply a list of allowed files to a folder that has tracked files', async () => {
    const top = directoryWith({ '.gitignore': '*\n!*/\n!*.js', ...empty('app/a.js app/b.js app/.env') })
    for (const line of ['init', 'add app/a.js']) git(top, line)
    expect(await keptIn(path.join(top, 'app'))).toEqual(['a.js', 'b.js'])
  })
})
