import path from 'node:path'
import { expect, it } from 'vitest'
import { packForUpload } from '../../src/cli/commands/servers/upload-directory.ts'
import type { Terminal } from '../../src/cli/printers/terminal.ts'
import { directoryWith } from '../features/servers/packages/archives.ts'

const files = {
  '.gitignore': 'dist/\n.env\n',
  '.env': '',
  'dist/main.js': '',
  'index.js': '',
  'start.js': '-> dist/main.js',
  'package.json': JSON.stringify({ main: 'dist/main.js', scripts: { start: 'node dist/main.js' } }),
}

/** `DIR` in the command stands for the directory. Returns what the CLI prints. */
async function pack(commandLine: string, include: string[] = [], isTTY = false): Promise<string> {
  const directory = directoryWith(files)
  const [command, ...args] = commandLine.replace('DIR', directory).split(' ')
  let printed = ''
  const stderr = { isTTY, write: (text) => (printed += text) }
  const terminal = { stderr, env: {}, interrupted: new AbortController().signal } as Terminal
  await packForUpload(terminal, { directory, include, entry: { command, args } }, path.join(directoryWith(), 'out'))
  return printed
}

it.each(['node dist/main.js', './dist/main.js', 'node start.js', 'node .', 'npm start', 'npm run start'])(
  'refuses "%s" until its ignored program is included',
  async (command) => {
    await expect(pack(command)).rejects.toThrow(/which \.gitignore leaves out; to upload it, add: --include dist$/)
    expect(await pack(command, ['./dist/'])).toBe('left out by .gitignore: ".env"\n')
  },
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
