/** What the CLI does on other systems, with a faked platform. `test/programs/windows` runs it with Node.js for Windows. */
import * as fs from 'node:fs'
import path from 'node:path'
import { Command } from 'commander'
import { afterEach, expect, it } from 'vitest'
import { roleOption } from '../../src/cli/commands/security/key.ts'
import { packForUpload, scanForUpload } from '../../src/cli/commands/servers/upload-directory.ts'
import { itemsOf, withJoinedLists } from '../../src/cli/lists.ts'
import type { Terminal } from '../../src/cli/printers/terminal.ts'
import { tarMembers } from '../../src/features/servers/packages/archive.ts'
import { uploadLimits } from '../../src/model/server/upload.ts'
import { changedEnvironment, localNetworkHint, userConfigFolder, userShell } from '../../src/std/os/platform.ts'
import { directoryWith } from '../features/servers/packages/archives.ts'

const { platform: own } = process
const actAs = (value: NodeJS.Platform) => Object.defineProperty(process, 'platform', { value })
afterEach(() => void actAs(own))

it.each([
  ['init --hosts a b c', 'init --hosts a,b,c'],
  ['init prod --hosts a b --json', 'init prod --hosts a,b --json'],
  ['init --hosts a prod', 'init --hosts a prod'],
  ['init --name a b c', 'init --name a b c'],
  ['--url a b get key', '--url a,b get key'],
  ['get --url a b key', 'get --url a,b key'],
  ['get --url a key', 'get --url a key'],
])('reads "%s" as "%s"', (line, meant) => {
  const program = new Command().option('--url <url>')
  program.command('init [dir]').option('--hosts <host,...>').option('--name <name>').option('--json')
  program.command('get <key>').option('--url <url>')
  expect(withJoinedLists(program, line.split(' ')).join(' ')).toBe(meant)
})

it.each([[['ada', '--role', 'client', 'data team']], [['--role', 'client', 'data team', 'ada']]])(
  'reads the roles in %j as a list, in which a name may have a space',
  (words) => {
    const command = new Command().argument('<name>').addOption(roleOption()).exitOverride()
    command.parse(withJoinedLists(command, words), { from: 'user' })
    expect([command.args, command.opts().role]).toEqual([['ada'], ['client', 'data team']])
  },
)

it('splits a list at commas and spaces, and keeps an empty item for the error', () => {
  expect([itemsOf(' a b , c'), itemsOf('a,,b')]).toEqual([
    ['a', 'b', 'c'],
    ['a', '', 'b'],
  ])
})

it.each([
  [{}, "'--'", "$env:A = 'it''s'", "'a,b'"],
  [{ PROMPT: '$P$G', PSMODULEPATH: 'C:\\Users\\ada\\Documents' }, "'--'", "$env:A = 'it''s'", "'a,b'"],
  [{ PROMPT: '$P$G' }, '--', `set "A=it's"`, '"a,b"'],
  [{ MSYSTEM: 'MINGW64' }, '--', "export A='it'\\''s'", 'a,b'],
])('writes hints for the shell of Windows that has %j', (env, ...expected) => {
  actAs('win32')
  const shell = userShell({ USERPROFILE: 'C:\\Users\\ada', ...env })
  expect([shell.separator, shell.set('A', "it's"), shell.word('a,b')]).toEqual(expected)
})

it('finds the PATH and the login on Windows', () => {
  actAs('win32')
  expect(changedEnvironment({ Path: 'p', Quorate_Url: 'u' }, { QUORATE_URL: undefined })).toEqual({ PATH: 'p' })
  expect(userConfigFolder({ USERPROFILE: 'ada', HOME: 'other' })).toBe(path.join('ada', 'AppData', 'Roaming'))
})

it('names the setting of macOS only there, and only for its error', () => {
  actAs('darwin')
  expect([localNetworkHint('EHOSTUNREACH'), localNetworkHint('ECONNREFUSED')]).toEqual([
    expect.stringContaining('Local Network'),
    undefined,
  ])
  actAs('linux')
  expect(localNetworkHint('EHOSTUNREACH')).toBeUndefined()
})

it('uploads programs as executable from Windows, and refuses one that cannot run', async () => {
  const files = {
    'run.sh': 'exec ./helper',
    helper: '#!/bin/sh\n',
    tool: '\x7FELF',
    data: 'x',
    'dos.sh': '#!/bin/sh\r\n',
  }
  const [directory, archive] = [directoryWith(files), path.join(directoryWith(), 'out')]
  const terminal = { stderr: { write: () => true }, env: {}, interrupted: new AbortController().signal } as Terminal
  const pack = async (command: string) =>
    packForUpload(
      terminal,
      await scanForUpload({ directory, include: [], entry: { command } }, terminal.interrupted),
      archive,
    )
  actAs('win32')
  await expect(pack('./dos.sh')).rejects.toThrow('save it with LF')
  await expect(pack('.\\run.sh')).rejects.toThrow('write ./run.sh')
  await pack('./run.sh')
  const modes = {}
  for await (const member of tarMembers(fs.createReadStream(archive), uploadLimits))
    if ('path' in member) modes[path.basename(member.path)] = member.mode
  expect(modes).toMatchObject({ 'run.sh': 0o755, helper: 0o755, tool: 0o755, data: 0o644 })
})
