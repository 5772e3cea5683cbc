import { expect, it } from 'vitest'
import { printServer } from '../../src/cli/printers/server-printers.ts'

it.each([
  [1_800_000_000_000, true],
  [null, false],
])('warns in "server show" if callsFailingSince is %s: %s', (callsFailingSince, warns) => {
  let text = ''
  const server = { name: 'db', status: 'ready', health: 'healthy', replicas: [], callsFailingSince }
  printServer({ env: {}, stdout: { write: (more) => (text += more) } }, server)
  expect(/^warning\t.*have failed.*quorate call list --server db/m.test(text)).toBe(warns)
})
