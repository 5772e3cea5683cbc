import { expect, it } from 'vitest'
import { parseServerEntry } from '../../../src/config/server-entry.ts'
import { withCredentialValues } from '../../../src/model/server/credential-references.ts'
import { toPolicy } from '../../../src/model/server/server-policy.ts'

const parse = (entry) => parseServerEntry('s', entry).server
const filled = (entry, secrets, personal?) => withCredentialValues({ ...parse(entry), secrets }, personal).link

it('fills references once, and leaves escaped ones as text', () => {
  const entry = { command: 'x', args: ['--a=${credential:a}', '$${credential:a}'], env: { B: '${credential:b}' } }
  expect(parse(entry).credentials.credential).toEqual(['a', 'b'])
  expect(filled(entry, { a: '$& ${credential:b}', b: 'b' })).toMatchObject({
    args: ['--a=$& ${credential:b}', '${credential:a}'],
    env: { B: 'b' },
  })
  const escaped = parse({ command: 'x', args: ['$${credential:a}'] })
  expect([escaped.credentials, escaped.link.args]).toEqual([undefined, ['${credential:a}']])
})

it('keeps a value inside its part of a URL or header', () => {
  const url = 'https://example.org/${credential:a}/mcp?key=${credential:a}'
  expect(filled({ url }, { a: 'x/y&z' }).url).toBe('https://example.org/x%2Fy%26z/mcp?key=x%2Fy%26z')
  expect(() => filled({ url }, { a: '..' })).toThrow('part of a URL')
  expect(() => filled({ url, headers: { A: '${credential:a}' } }, { a: 'x\r\nB: y' })).toThrow('one line')
})

it.each([
  [{ url: '${credential:a}' }, 'path or query'],
  [{ url: 'https://example.org${credential:a}/mcp' }, 'path or query'],
  [{ command: '${credential:a}' }, 'works only in'],
  [{ command: 'x', metadata: { a: '${credential:a}' } }, 'works only in'],
  [{ command: 'x', args: ['${credential:a:-default}'] }, 'no default'],
])('refuses %j', (entry, message) => {
  expect(() => parse(entry)).toThrow(message)
})

it('keeps values out of the replicated policy', () => {
  const server = { ...parse({ command: 'x', args: ['${credential:a}'] }), secrets: { a: 'planted' } }
  expect(JSON.stringify(toPolicy(server))).not.toContain('planted')
})
