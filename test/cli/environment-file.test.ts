import path from 'node:path'
import { expect, it } from 'vitest'
import { parseEnvironmentFile, variablesIn } from '../../src/cli/offline/environment-file.ts'

it.each([
  ['; a comment\n# B=1\nA=1\n', '1'],
  ['no assignment\nexport B=2\nA=1', '1'],
  ['A=abc#def # more\n', 'abc#def # more'],
  ['  A = two  words  \r\n', 'two  words'],
  ['A=one\\\ntwo\n', 'onetwo'],
  ['A=a\\\\b\\nc\\ \n', 'a\\bnc '],
  ['A=it\'s "so"\n', 'it\'s "so"'],
  ["A='a\\n\nB=$b'\n", 'a\\n\nB=$b'],
  ['A="a\\"\\$\\n\\\nb"\n', 'a"$\\nb'],
  ['A="a" \'b\' c\n', 'abc'],
  ['\uFEFFB=1\n\u00A0C=1\nA=0\rA=1\r', '1'],
  ['A=1\\\r\n2\r\n', '1'],
  ['A="1\r\n2"\r\n', '1\r\n2'],
  ['A=`b`\n', '`b`'],
  ['A=1\nA=\n', ''],
])('reads %j as systemd does', (text, value) => {
  expect(parseEnvironmentFile(text)).toEqual({ A: value })
})

it('takes only a missing file for an empty one', async () => {
  const folder = import.meta.dirname
  expect(await variablesIn(path.join(folder, 'missing/environment'))).toEqual({})
  await expect(variablesIn(folder)).rejects.toThrow(`cannot read the node's environment file ${folder}: EISDIR`)
})
