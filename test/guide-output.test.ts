import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { expectShown, guideSteps } from './guide-output.ts'

it.each([
  ['columns of another width', 'n1    alive', 'n1 alive'],
  ['lines that the guide leaves out', 'a\nb\nc', 'a\n…\nc'],
  ['the rest of a line', 'saved to /tmp/x (new)', 'saved to … (new)'],
  ['other addresses, ids and durations', '127.0.0.1:21000 0a1b2c3d4e 950 ms', '10.0.0.1:6270 ffee001122 1.2 s'],
])('accepts %s', (_, actual, shown) => {
  expect(() => expectShown(actual, shown)).not.toThrow()
})

it.each([
  ['another count', '2 of 3 voters', '3 of 3 voters'],
  ['a longer word', 'unhealthy', 'healthy'],
  ['another order', 'b\na', 'a\nb'],
  ['a word in place of a duration', 'seen never', 'seen 3s'],
])('rejects %s', (_, actual, shown) => {
  expect(() => expectShown(actual, shown)).toThrow('the guide shows')
})

it('lets a test name other values that vary', () => {
  expect(() => expectShown('leader n2', 'leader n1', [/\bn\d\b/])).not.toThrow()
})

it('pairs the commands of a section with their output', () => {
  const dir = mkdtempSync(path.join(tmpdir(), 'quorate-guide-'))
  onTestFinished(() => rmSync(dir, { recursive: true }))
  const page =
    '## A\n\n1. Run:\n\n   ~sh\n   one\n   ~\n\n   ~text\n   1\n   ~\n\n~sh\n# two\n~\n\n## B\n\n~sh\nthree\n~\n'
  writeFileSync(path.join(dir, 'page.md'), page.replaceAll('~', '```'))
  expect(guideSteps(path.join(dir, 'page.md'), 'A')).toEqual([
    { commands: 'one\n', shown: '1\n' },
    { commands: '# two\n', shown: undefined },
  ])
})
