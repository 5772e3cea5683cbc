// Only pure functions and a scripted resolver: nothing in this file can open a connection.
import { expect, it } from 'vitest'
import { configSchema } from '../../../../src/config/schema.ts'
import { guardedLookup } from '../../../../src/features/servers/registry/guarded-lookup.ts'
import { maskDefinition } from '../../../../src/features/servers/registry/masking.ts'
import { checkEntry } from '../../../../src/features/servers/registry/registration.ts'
import { makeMask } from '../../../../src/mcp/upstream/mask.ts'

const check = (entry, registry = {}) =>
  checkEntry('s', entry, { config: configSchema.parse({ registry }), env: { VALUE: 'hunter2-hunter2' } })

it.each(['169.254.7.7', '0xa9fe0707', '169.254.7.7.', '[fe80::7]', '[::ffff:169.254.7.7]', '[64:ff9b::a9fe:707]'])(
  'refuses the link-local host %s even if it is listed',
  (host) => {
    expect(() => check({ url: `http://${host}/` }, { allowHosts: [host] })).toThrow('link-local')
    expect(() => check({ endpoints: [{ url: 'http://a.test' }, { url: `http://${host}` }] })).toThrow(
      'endpoints[1].url',
    )
  },
)

it('checks every address that a name resolves to', () => {
  const outcomes = []
  for (const found of ['127.0.0.1', '169.254.7.7', [{ address: '127.0.0.1' }, { address: 'fe80::7%eth0' }]])
    guardedLookup((_host, _options, done) => done(null, found))('a.test', {}, (error, address) =>
      outcomes.push(error === null ? address : 'refused'),
    )
  expect(outcomes).toEqual(['127.0.0.1', 'refused', 'refused'])
})

it('matches allowHosts by name, port and domain', () => {
  const registry = { allowHosts: ['A.test', 'b.test:8080', '*.c.test'] }
  for (const host of ['a.test:1', 'b.test:8080', 'x.c.test'])
    expect(() => check({ url: `http://${host}` }, registry)).not.toThrow()
  for (const host of ['a.test.other.test', 'b.test', 'xc.test'])
    expect(() => check({ url: `http://${host}` }, registry)).toThrow('registry.allowHosts')
})

it('refuses commands and variables by default, and does not quote an allowed variable in an error', () => {
  expect(() => check({ command: 'node' })).toThrow('registry.allowCommands')
  expect(() => check({ url: 'http://a.test/${VALUE}' })).toThrow('registry.allowEnv')
  expect(() => check({ url: '${VALUE}' }, { allowEnv: ['VALUE'] })).toThrow(/^(?!.*hunter2).*url/)
})

it('masks secrets anywhere in a definition', () => {
  const url = 'https://me:hunter2@a.test/s/hunter2hunter2hunter2/mcp?k=hunter2'
  const entry = {
    url,
    endpoints: [{ url }],
    headers: { X: 'hunter2' },
    env: { PIN: 4711 },
    args: ['--api-key', 'hunter2', 'plain'],
    metadata: { password: 'hunter2' },
  }
  const shown = JSON.stringify(maskDefinition('s', entry))
  expect(shown).not.toMatch(/hunter2|4711/)
  expect(shown).toMatch(/a\.test.*plain/)
})

it.each([
  ['url', { url: 'http://${VALUE}.test' }],
  ['url', { url: 'x'.repeat(50) + '${VALUE}' }],
  ['type', { type: 'x'.repeat(50) + '${VALUE}' }],
  ['domains', { domains: ['${VALUE}'.repeat(20)] }],
  ['placement', { placement: { where: { pool: '${VALUE}' } } }],
  ['groups', { groups: ['${VALUE}'] }],
  ['tools', { tools: { a: { requires: ['${VALUE}'] } } }],
])('refuses an entry without revealing the variable in its %s', (field, entry) => {
  const config = configSchema.parse({ registry: { allowEnv: ['VALUE'], allowHosts: ['a.test'] } })
  expect(() =>
    checkEntry('s', { url: 'http://a.test', ...entry }, { config, env: { VALUE: 'Hunter2-Hunter2' } }),
  ).toThrow(new RegExp(`^(?!.*hunter).*${field}`, 'i'))
})

it('masks the parts of a secret that a server prints on their own', () => {
  const env = { KEY: 'first-line\r\nsecond-line\n', HEADER: 'Bearer bare-value' }
  const mask = makeMask({
    kind: 'stdio',
    env,
    args: ['-e', 'TOKEN=from-docker', 'X-Api-Key: from-header', 'MODE=production'],
  })
  for (const part of ['second-line', 'bare-value', 'from-docker', 'from-header'])
    expect(mask(`got ${part}`)).toBe('got [redacted]')
  expect(mask('production')).toBe('production')
})

it('masks secrets in positional arguments, but not paths and package names', () => {
  const secrets = [
    'live_4eC39HqLyjWDarjtT1zdp7dc',
    '3f2b8c1e-9a4d-4e6f-8b7a-1c2d3e4f5a6b',
    'correct horse',
    'from-prompt',
  ]
  const plain = ['/srv/build-4eC39HqLyjWDarjtT1zd/index.js', 'mcp-server-neo4j-cypher@1.2.3', 'production']
  const env = { DB_PASSWORD: 'correct horse', QUORATE_INPUT_PIN: 'from-prompt', MODE: 'production', PWD: '/srv/build' }
  const mask = makeMask(
    { kind: 'stdio', env: {}, args: [...plain, ...secrets, 'postgres://app:pass%40word@db/main'] },
    env,
  )
  for (const secret of [...secrets, 'pass%40word', 'pass@word']) expect(mask(`got ${secret}`)).toBe('got [redacted]')
  expect(plain.map(mask)).toEqual(plain)
})
