/** The texts that `install` changes: the unit, and the node's file. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { parse } from 'yaml'
import { settingsThatWouldWin, withKeyEntry, type Declared } from '../../../src/cli/commands/install/key-entry.ts'
import {
  assignmentsIn,
  filesMatching,
  switchableText,
  switchedUnit,
  unitFile,
} from '../../../src/cli/commands/install/systemd.ts'
import { archiveUnitText, isUneditedUnit, unitText } from '../../../src/cli/commands/setup/service-unit.ts'

it.each([
  ['HOME=/var/cache/quorate EMPTY= URL=http://a/?b=c', { HOME: '/var/cache/quorate', EMPTY: '', URL: 'http://a/?b=c' }],
  [String.raw`"A=one two=2" "B=say \"hi\"\n" C=3`, { A: 'one two=2', B: 'say "hi"\n', C: '3' }],
  [`LANG=C\nA=$'it\\'s B=1'`, { LANG: 'C', A: "it's B=1" }],
])('reads the variables that systemctl prints as %j', (text, variables) => {
  expect(assignmentsIn(text)).toEqual(variables)
})

it('expands the wildcards in the name of an environment file, and nothing else', async () => {
  const plain = '/a b/$(echo c); d'
  expect(await filesMatching(['examples/deploy/*/quorate.servic?', plain])).toEqual([
    'examples/deploy/systemd/quorate.service',
    plain,
  ])
})

describe('the unit', () => {
  const shipped = readFileSync('examples/deploy/systemd/quorate.service', 'utf8')
  const root = '/opt/quorate/2.0.0'
  const units = {
    npm: unitText(shipped, { node: '/opt/node/bin/node', script: '/opt/node/lib/quorate/dist/cli/main.js' }),
    archive: archiveUnitText(shipped, '/opt/quorate/1.0.0'),
    shipped,
  }
  const commandsOf = (unit: string): string[] => unit.match(/^Exec(?:Start|Reload)=\S+ \w+/gm)
  const switched = [`ExecStart="${root}/bin/quorate" start`, `ExecReload="${root}/bin/quorate" config`]

  it.each(Object.entries(units))('of %s is replaced, and keeps its PATH', (name, unit) => {
    const text = switchedUnit(unit, shipped, root)
    expect([commandsOf(text), isUneditedUnit(text)]).toEqual([switched, true])
    expect(text.includes('PATH=/opt/node/bin:')).toBe(name === 'npm')
  })

  it.each(Object.entries(units))("of %s keeps an admin's edits", (_, unit) => {
    const text = switchedUnit(unit.replace('65536', '9999'), shipped, root)
    expect([commandsOf(text), isUneditedUnit(text)]).toEqual([switched, false])
    expect(text).toContain('LimitNOFILE=9999')
  })

  it.each([
    ['ExecStart=', 'ExecStart=/usr/bin/nice '],
    ['--data-dir /var/lib/quorate', '--data-dir /var/lib/quorate-2'],
    ['Restart=on-failure', 'ExecStart=\nExecStart=/bin/true'],
  ])('is refused if %s has become %j', (from, to) => {
    expect(() => switchedUnit(units.npm.replace(from, to), shipped, root)).toThrow('was changed by hand')
  })

  it('is refused if a drop-in sets the program, or if its file is elsewhere', () => {
    const folder = mkdtempSync(path.join(tmpdir(), 'quorate-unit-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const dropIn = path.join(folder, 'own.conf')
    writeFileSync(dropIn, '[Service]\nExecStart=\nExecStart=/bin/true\n')
    expect(() => switchableText({ file: unitFile, dropIns: [dropIn] })).toThrow(`${dropIn} sets ExecStart=`)
    expect(() => switchableText({ file: '/usr/lib/quorate.service', dropIns: [] })).toThrow('is in /usr/lib')
  })
})

describe("the machine's key", () => {
  const entry = { name: 'quorate:root@n1', sha256: 'ab', roles: ['admin'] }

  it('is added after the other keys, and comments and variables stay', () => {
    const text = '# Ours\nauth:\n  apiKeys:\n    - name: admin # First\n      key: ${ADMIN_KEY}\n'
    const edited = withKeyEntry(text, entry)
    expect(edited.startsWith(text)).toBe(true)
    expect(parse(edited).auth.apiKeys[1]).toEqual(entry)
  })

  it.each([
    'auth: { jwt: { issuer: x } }',
    '{"auth": {"apiKeys": []}}',
    'auth: { apiKeys: [{ name: "quorate:root@n1", sha256: cd }] }',
  ])('is the only key after %s', (text) => {
    expect(parse(withKeyEntry(text, entry)).auth.apiKeys).toEqual([entry])
  })

  it.each(['node: {}', 'auth: { apiKeys: &keys [] }\nother: *keys', 'a: &a []\nauth: { apiKeys: *a }', 'auth: ['])(
    'is not added to %j',
    (text) => expect(withKeyEntry(text, entry)).toBeNull(),
  )

  it('would put the settings of an older file in force again', () => {
    const declared = (node: string, index: number, fields: object): Declared =>
      [node, { index, declaration: { keys: [], jwt: null, roles: {}, ...fields } }] as Declared
    const all = [
      declared('n1', 3, { roles: { analyst: { tools: ['a'] }, same: {} }, jwt: { issuer: 'new' } }),
      declared('n2', 1, { roles: { analyst: { tools: ['*'] }, same: {}, own: {} }, jwt: { issuer: 'old' } }),
      declared('n3', 2, {}),
    ]
    expect(settingsThatWouldWin(all, 'n2')).toEqual([
      { key: 'auth.jwt', node: 'n1' },
      { key: 'auth.roles.analyst', node: 'n1' },
    ])
    for (const node of ['n1', 'n3', 'n4']) expect(settingsThatWouldWin(all, node)).toEqual([])
  })
})
