import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { defaultUrl } from '../../src/cli/cluster-address.ts'
import { saveAdminLogin } from '../../src/cli/commands/setup/admin-login.ts'
import { withSignInAdvice } from '../../src/cli/node-command.ts'
import type { Terminal } from '../../src/cli/printers/terminal.ts'
import { SavedLogins } from '../../src/cli/saved-logins.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { needsTls } from '../../src/model/cluster/port-mixups.ts'

const refusal = new OperatingError('bad-request', needsTls)

it('says how to sign in when a secure node has the default port', () => {
  expect(withSignInAdvice(refusal, defaultUrl, 'npx quorate')).toMatchObject({
    code: 'bad-request',
    message: expect.stringContaining('run "npx quorate invite NAME --role admin" there'),
  })
})

it('leaves the error alone for a URL that the user has chosen, or for another cause', () => {
  const other = new OperatingError('bad-request', 'no such field')
  expect(withSignInAdvice(refusal, 'http://10.0.0.1:6270', 'quorate')).toBe(refusal)
  expect(withSignInAdvice(other, defaultUrl, 'quorate')).toBe(other)
})

it('finds the login from create at port 443, which URLs leave out', async () => {
  const env = { HOME: mkdtempSync(path.join(tmpdir(), 'quorate-login-')) }
  onTestFinished(() => rmSync(env.HOME, { recursive: true }))
  await saveAdminLogin({ env } as unknown as Terminal, { url: 'https://10.0.0.1:443', ca: 'a CA', key: 'a key' })
  expect(SavedLogins.require(env).find('https://10.0.0.1')?.principal).toBe('key:admin')
})
