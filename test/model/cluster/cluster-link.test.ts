import { expect, it } from 'vitest'
import { formatLink, parseLink } from '../../../src/model/cluster/cluster-link.ts'
import { redactText } from '../../../src/model/secrets.ts'

const [token, pin] = [`qi1.${'a_-9'.repeat(8)}`, '0f'.repeat(16)]
const places = [
  { urls: ['https://n1.test:6270'], isPublic: false },
  { urls: ['https://n1.test:6270', 'https://[fd00::2]:6270', 'https://n3.test'], isPublic: false },
  { urls: ['https://mcp.test/gw'], isPublic: true },
]

it.each(
  places.flatMap((place) => [token, null].flatMap((token) => [pin, null].map((pin) => ({ ...place, token, pin })))),
)('a link keeps %j, and needs no quotes', (link) => {
  const text = formatLink(link)
  expect(parseLink(` ${text}\n`)).toEqual(link)
  expect(text).toMatch(/^[\w:/.#-]+$/)
  expect(redactText(text)).not.toContain(token)
})

it.each([
  '',
  token,
  'ftp://n1.test',
  `https://n1.test/#/invite/${token.slice(0, -1)}`,
  `https://n1.test/#/invite/${token}.${pin.slice(1)}`,
])('%j is no link', (text) => expect(parseLink(text)).toBeNull())
