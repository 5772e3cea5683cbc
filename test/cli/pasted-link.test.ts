import { expect, it } from 'vitest'
import { linkIn } from '../../src/cli/pasted-link.ts'

const join = 'quorate://10.0.0.1:6271,[fd00::1]:6271/qj1.cluster.token.secret/n3'
const setup = 'https://10.0.0.1:6270/#/setup/b56a96c162ef03245c28d5b2e52c6fb5.MTA'

it.each(['LINK', ' LINK\r\n', '"LINK"', "'LINK'", '<LINK>', '`LINK`', '“LINK”', '(LINK)', 'Use LINK.', 'LINK, please'])(
  'finds a link in %j',
  (text) => {
    expect(linkIn(text.replace('LINK', join), /quorate:\/\//)).toBe(join)
    expect(linkIn(text.replace('LINK', setup), /https?:\/\//)).toBe(setup)
  },
)

it('finds a link in a whole command, and prefers it to a plain address', () => {
  expect(linkIn(`run this:\n  sudo quorate join '${join}' --service`, /quorate:\/\//)).toBe(join)
  expect(linkIn(`see https://example.org\nquorate key print | quorate connect ${setup} --force`, /https?:\/\//)).toBe(
    setup,
  )
})
