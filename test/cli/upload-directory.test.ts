import { chmodSync } from 'node:fs'
import path from 'node:path'
import { expect, it } from 'vitest'
import { contentHashOfScan, packForUpload, scanForUpload } from '../../src/cli/commands/servers/upload-directory.ts'
import type { Terminal } from '../../src/cli/printers/terminal.ts'
import { directoryWith, type Files } from '../features/servers/packages/archives.ts'

const files = {
  '.gitignore': 'dist/\n.env\n',
  '.env': '',
  'dist/main.js': '',
  'index.js': '',
  'start.js': '-> dist/main.js',
  'package.json': JSON.stringify({ main: 'dist/main.js', scripts: { start: 'node dist/main.js' } }),
}

/** `DIR` in the command stands for the directory. Returns what the CLI prints. */
async function pack(commandLine: string, include: string[] = [], isTTY = false, given: Files = files): Promise<string> {
  const directory = directoryWith(given)
  const [command, ...args] = commandLine.replace('DIR', directory).split(' ')
  let printed = ''
  const stderr = { isTTY, write: (text) => (printed += text) }
  const terminal = { stderr, env: {}, interrupted: new AbortController().signal } as Terminal
  const scanned = await scanForUpload({ directory, include, entry: { command, args } }, terminal.interrupted)
  await packForUpload(terminal, scanned, path.join(directoryWith(), 'out'))
  return [...scanned.warnings.map((text) => `warning: ${text}`), ...scanned.notes, printed].join('\n')
}

it.each(['node dist/main.js', './dist/main.js', 'node start.js', 'node .', 'npm start', 'npm run start'])(
  'refuses "%s" until its ignored program is included',
  async (command) => {
    await expect(pack(command)).rejects.toThrow(/which Git ignores; to upload it, add: --include dist$/)
    expect(await pack(command, ['./dist/'])).toBe(`left out by Git's ignore rules: ".env"\n`)
  },
)

const python = {
  '.gitignore': '*.lock',
  'pyproject.toml': '',
  'uv.lock': '',
  'src/a.py': '',
  'b.py': '',
  'b.py.lock': '',
}

it.each([
  ['uv run --locked src/a.py', 'uv.lock'],
  ['uv run --frozen --directory src app', 'uv.lock'],
  ['uv run --locked b.py', 'b.py.lock'],
])('refuses "%s" until its ignored lock file is included', async (command, lock) => {
  await expect(pack(command, [], false, python)).rejects.toThrow(`add: --include ${lock}`)
  expect(await pack(command, [lock], false, python)).not.toContain(`"${lock}"`)
})

it.each([
  'uv run src/a.py',
  'uv run src/a.py --locked',
  'uv run --no-project --locked src/a.py',
  'python b.py --frozen',
  'python src/a.py',
  'python -m src.a --locked',
  'uv run b.py',
  'uv run --directory src app',
  'uv run --with httpx src/a.py',
  'uv run --no-dev -- app --frozen',
])('needs no lock file for "%s"', async (command) =>
  expect(await pack(command, [], false, python)).toContain('"uv.lock"'),
)

it('warns of another ignored file, and of a path that exists only on this machine', async () => {
  expect(await pack('node --env-file=.env index.js')).toContain('warning: the command needs ".env"')
  expect(await pack('node DIR/index.js')).toContain('to use the uploaded copy, write index.js')
})

it.each(['absent', '../..'])('refuses --include %s', async (include) => {
  await expect(pack('node index.js', [include])).rejects.toThrow('there is no such path inside')
})

it('shows its progress on a terminal', async () => {
  expect(await pack('node index.js', [], true)).toMatch(/packing \d+ B: 100%/)
})

const { signal } = new AbortController()
const scan = (directory: string, include: string[] = []) =>
  scanForUpload({ directory, include, entry: { command: 'node' } }, signal)

const copiesOfEnvFiles = [
  ['#.env#', '#prod.env#', '#.env.local#', '#.envrc#', '.#.env', 'prod.env.~2~', 'prod.env~'],
  ['.prod.env.swp', '.prod.env.swo', '..env.swp', '.env.swp', '.prod.env.un~', '..env.local.un~'],
  ['prod.env.save', 'prod.env.save.1', '.prod.env.kate-swp', 'prod.env___jb_tmp___', 'prod.env.crswap'],
  ['prod.env.bak', 'prod.env.orig', 'prod.env.old', 'prod.env.backup', 'prod.env.2026-01-31', 'prod.env.bak.2'],
  ['.env copy', '.env copy 2', '.env (1)', '.env - Copy', '.env 2', 'prod copy.env'],
].flat()

it.each([
  '.env',
  '.env.local',
  '.env.production',
  'config/.env',
  'prod.env',
  '.envrc',
  '.env~',
  '.ENV',
  ...copiesOfEnvFiles,
])('leaves out %s unless --include names the file itself', async (file) => {
  const directory = directoryWith({ 'config/a.js': '', [file]: 'TOKEN=1' })
  for (const include of [[], ['.'], ['config']]) {
    const { tree, notes } = await scan(directory, include)
    expect(tree.entries.has(file)).toBe(false)
    expect(notes).toEqual([expect.stringContaining(`left out "${file}", because`)])
  }
  expect((await scan(directory, [`./${file}`])).tree.entries.has(file)).toBe(true)
})

const likeEnvFiles = [
  ['prod.env.js', 'app.env.ts', 'vite-env.d.ts', 'test.env.json', 'docker.env.md', 'prod.env.swift', 'env.bak'],
  ['#notes#', '.main.py.swp', '#.env.example#', '.environment', 'venv.old', 'libenv.so.1', 'dotenv'],
].flat()

it.each([
  '.env.example',
  '.env.local.sample',
  'example.env',
  'env.js',
  '.env/bin/a',
  'node_modules/a/.env',
  ...likeEnvFiles,
])('uploads %s', async (file) => {
  const { tree, notes } = await scan(directoryWith({ [file]: '' }))
  expect([tree.entries.has(file), notes]).toEqual([true, []])
})

it('warns if the command names a .env file that stays behind', async () => {
  const printed = await pack('node --env-file=.env a.js', [], false, { '.env': '', 'a.js': '' })
  expect(printed).toContain('the command needs ".env", which may hold secrets; to upload it, add: --include .env')
})

it('gives two checkouts the same content hash, and any change of the code another', async () => {
  const hashOf = async (given: Files, mode = 0o644) => {
    const directory = directoryWith({ '.gitignore': '*.pyc', 'a.py': 'a', ...given })
    chmodSync(path.join(directory, 'a.py'), mode)
    return contentHashOfScan(await scan(directory), signal)
  }
  const first = await hashOf({})
  expect(await hashOf({ '__pycache__/a.pyc': '', '.DS_Store': '', '.env': 'A=1' }, 0o600)).toBe(first)
  const changes = [
    hashOf({ 'a.py': 'b' }),
    hashOf({ b: '' }),
    hashOf({ c: '' }),
    hashOf({ b: '-> a.py' }),
    hashOf({}, 0o755),
  ]
  expect(new Set([first, ...(await Promise.all(changes))]).size).toBe(6)
})
