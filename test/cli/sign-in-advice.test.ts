import { expect, it } from 'vitest'
import { defaultUrl } from '../../src/cli/cluster-address.ts'
import { withSignInAdvice } from '../../src/cli/node-command.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { needsTls } from '../../src/model/port-mixups.ts'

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
