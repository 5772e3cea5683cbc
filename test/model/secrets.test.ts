import { unescape } from 'node:querystring'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { redactSetting, redactText, secretsInCommand } from '../../src/model/secrets.ts'
import { recordDuration } from '../durations.ts'

const joinToken =
  'qj1.9f3c6a1e-2b7d-4c58-8e0f-1a2b3c4d5e6f.0123456789abcdef.Ab-_cdefghijklmnopqrstuvwxyz0123456789ABCDEFG'

describe('redactText', () => {
  it.each([
    ['failed with password=hunter2 now', 'failed with password=[redacted] now'],
    ['spawn x --api-key=hunter2, then', 'spawn x --api-key=[redacted], then'],
    ['(API_KEY=hunter2) FOO=1', '(API_KEY=[redacted]) FOO=1'],
    ['token="hunter 2" and TOKEN=\'hunter 2\'', 'token=[redacted] and TOKEN=[redacted]'],
    ['cut short: token="hunter2', 'cut short: token=[redacted]'],
    ['https://u:hunter2@h/mcp?page=1&api_key=hunter2#x', 'https://[redacted]@h/mcp?page=1&api_key=[redacted]#x'],
    ['Authorization: Bearer hunter2.x', 'Authorization: Bearer [redacted]'],
    ['sent {"token": "hunter\\"2"}', 'sent {"token":"[redacted]"}'],
    [`joins with ${joinToken}.`, 'joins with [redacted]'],
    [`"${joinToken}",(${joinToken.slice(0, 40)})`, '"[redacted]",([redacted])'],
    [`F_${joinToken.replace('qj1', 'qj27')}\nx`, 'F_[redacted]\nx'],
  ])('hides the secrets in %s', (text, shown) => expect(redactText(text)).toBe(shown))

  it.each([
    'a=1, b=2',
    'the key greeting=hello',
    'https://h/mcp?page=2',
    'cluster.secret: is not set',
    'tokenFile=/run/t',
    'a join token begins with qj1. and is a secret',
    'qj1.CLUSTER.ID.KEY',
  ])('leaves %s unchanged', (text) => expect(redactText(text)).toBe(text))

  it('handles long text in linear time', () => {
    const begun = performance.now()
    const redacted = redactText(
      `${'a'.repeat(1_000_000)} ${'x='.repeat(200_000)} ${'token='.repeat(100_000)} ${'qj1.'.repeat(100_000)} qj1.${'a'.repeat(100_000)}${'.a'.repeat(100_000)}`,
    )
    recordDuration(performance.now() - begun, 2000)
    expect(redacted.includes('token=token=')).toBe(false)
  })
})

it.each([
  'app:PASSWORD@tcp(db)/shop',
  '{"dsn":"app:PASSWORD@unix(/run/db)/shop","to":"ada@example.org"}',
  'cannot connect (app:PASSWORD@db.example.org:3306)',
  '--dsn=app:PASSWORD@db',
  'app:PASSWORD@/shop',
  'sqlplus scott/PASSWORD@db:1521/shop',
])('redacts the password in %s', (text) => {
  for (const password of ['hunter2pw', 'swordfish', 'p@ss,(w)'])
    expect(redactText(text.replace('PASSWORD', password))).toBe(text.replace('PASSWORD', '[redacted]'))
})

it.each([
  'from:ada@example.org.',
  'jwt:a1b2@corp has no role',
  'at 12:30@home',
  'jdbc:mysql://[redacted]@db/shop',
  'node:20@sha256:0123',
  '{"a":"x:y","b":"c@d"}',
])('finds no login in %s', (text) => expect(redactText(text)).toBe(text))

it.each([
  ['Server=tcp:db,1433;Uid=app;Password=P@ssw0rd123;Encrypt=yes', 'Server=tcp:db,1433;Uid=app;Password=#;Encrypt=yes'],
  ['mysql:host=db;password=my@secret', 'mysql:host=db;password=#'],
  ["pgsql:password='my@long secret'", 'pgsql:password=#'],
])('redacts the whole password in %s, which also has the form of a login', (text, expected) => {
  for (const redact of [redactText, redactSetting]) expect(redact(text)).toBe(expected.replace('#', '[redacted]'))
})

it("decodes a URL's password as the releases did that named sandbox homes after it", async () => {
  const passwords = fc.string({ unit: fc.constantFrom('%', '%%', '4', 'e9', 'z', 'é', '€'), minLength: 1 })
  await fc.assert(
    fc.property(passwords, (password) => {
      const found = secretsInCommand([`db://app:${password}@db/shop`], [])
      expect(found).toContainEqual({ place: 'args', value: unescape(password) })
    }),
  )
})
