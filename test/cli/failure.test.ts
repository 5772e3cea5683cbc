import { expect, it } from 'vitest'
import { reportFailure } from '../../src/cli/printers/failure.ts'
import { OperatingError } from '../../src/model/operating-error.ts'

it.each([
  ['the server failed', 'error: the server failed: it was blocked\n'],
  ['it was blocked', 'error: it was blocked\n'],
])('prints the server\'s message once after "%s"', (message, printed) => {
  const written = []
  const terminal = { env: {}, stderr: { write: (text) => written.push(text) } }
  reportFailure(
    terminal,
    new OperatingError('server-failed', message, { details: { error: { message: 'it was blocked' } } }),
  )
  expect(written.join('')).toBe(printed)
})
