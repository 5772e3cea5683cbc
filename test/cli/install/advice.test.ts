/** What `install` tells the operator. test/hosts/advice.test.ts follows that advice under systemd. */
import { mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { supportWarning } from '../../../scripts/lib/archive/runtime.ts'
import { confirmDowngrade } from '../../../src/cli/commands/install/downgrade.ts'
import { lastLinesIn } from '../../../src/cli/commands/install/last-lines.ts'
import { refuseUnstoredData } from '../../../src/cli/commands/install/unstored-data.ts'

describe('data below node_modules', () => {
  const upload = { own: { directory: '' }, isInVolume: true }
  const data = '.own/node_modules/@scope/memory/dist/memory.jsonl'

  /** A data directory with one copy of a package, into which a server has written one file. */
  function dataDirWith(notes: object, written: string, copy = 'package.launch'): string {
    const dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-unstored-'))
    onTestFinished(() => rmSync(dataDir, { recursive: true }))
    const write = (name: string, text: string, seconds: number): void => {
      const file = path.join(dataDir, 'packages/memory', copy, name)
      mkdirSync(path.dirname(file), { recursive: true })
      writeFileSync(file, text)
      utimesSync(file, seconds, seconds)
    }
    write('code/.own/node_modules/@scope/memory/dist/index.js', '', 1000)
    write('notes.json', JSON.stringify(notes), 2000)
    write(`code/${written}`, '', 3000)
    return dataDir
  }

  it('names only the written file, and its place in the volume', async () => {
    const dataDir = dataDirWith(upload, data)
    const { message } = await refuseUnstoredData(dataDir, { featureLevel: 10 }).catch((error) => error)
    expect(message.match(/^ {2}\S.*/gm)).toEqual([
      '  SERVER  memory',
      `  FILE    ${dataDir}/packages/memory/package.launch/code/${data}`,
      '  PLACE   .package/modules/@scope+memory/main/dist/memory.jsonl',
    ])
  })

  it("names the user whose volume lacks the file, also if the upload's root is not in that volume", async () => {
    const dataDir = dataDirWith({ own: { directory: '' } }, 'node_modules/memory/memory.jsonl', 'package.launch@k1')
    mkdirSync(path.join(dataDir, 'user-volumes/memory@k1'), { recursive: true })
    await expect(refuseUnstoredData(dataDir, { featureLevel: 10 })).rejects.toThrow(/USER +k1\n.*add --user USER/s)
  })

  it.each([
    ['a cluster whose volumes store such files', upload, data, 11],
    ['a server without a volume', { own: { directory: '' } }, 'node_modules/memory/memory.jsonl', 10],
    ['a package from a registry', { own: { directory: 'node_modules/memory' }, isInVolume: true }, data, 10],
    ['a cache', upload, '.own/node_modules/.cache/jiti/index.js', 10],
    ['a log', upload, '.own/node_modules/memory/debug.log', 10],
  ])('does not stop for %s', async (_, notes, written, level) => {
    await expect(refuseUnstoredData(dataDirWith(notes, written), { featureLevel: level })).resolves.toBeUndefined()
  })

  it('does not stop for a cluster of one node', async () => {
    const facts = { featureLevel: 10, isAlone: true }
    await expect(refuseUnstoredData(dataDirWith(upload, data), facts)).resolves.toBeUndefined()
  })
})

describe("a failed node's last lines", () => {
  const entry = (MESSAGE: unknown, PRIORITY = '6', _TRANSPORT = 'stdout'): string =>
    JSON.stringify({ MESSAGE, PRIORITY, _TRANSPORT })

  it('have a stack trace once, and no routine log', () => {
    const attempt = [
      entry('Starting quorate.service...', '6', 'journal'),
      entry('{"level":"info","event":"node-started"}'),
      entry([...Buffer.from('TypeError: broken')]),
      ...[1, 2, 3, 4, 5].map((line) => entry(`    at main.js:${line}`)),
      entry('{"level":"error"}', '3'),
      entry("Failed with result 'exit-code'.", '4', 'journal'),
    ]
    expect(lastLinesIn([...attempt, ...attempt, '{"MESS'].join('\n'))).toEqual([
      'TypeError: broken',
      '    at main.js:1',
      '    at main.js:2',
      '    at main.js:3',
      '{"level":"error"}',
      "Failed with result 'exit-code'.",
    ])
  })
})

it.each([
  ['0.12.0', '0.11.0', true],
  ['0.9.0', '0.11.0', false],
  ['0.11.0', '0.11.0', false],
  ['0.12.0-rc.1', '0.12.0', false],
  [null, '0.11.0', false],
])('lets a script go from %s to %s, with a warning: %s', async (from, to, isWarned) => {
  let said = ''
  const output = { write: (text: string) => (said += text) }
  await confirmDowngrade({ stdout: output, stderr: output, env: {} }, { from, to }, false)
  expect(said.includes(`downgrades ${from} to ${to}`)).toBe(isWarned)
})

it.each([
  ['26.15.0', '2029-04-30'],
  ['27.1.0', '2030-04-30'],
])('warns of an archive with Node.js %s after %s', (version, lastDay) => {
  expect(supportWarning(version, Date.parse(lastDay))).toBeNull()
  expect(supportWarning(version, Date.parse(lastDay) + 86_400_000)).toContain('no more security fixes')
})
