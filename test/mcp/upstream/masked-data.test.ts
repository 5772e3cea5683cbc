/** A named credential is masked in an MCP server's successful results. Data that only resembles it stays exact. */
import { expect, it } from 'vitest'
import { readServerMessages } from '../../../src/mcp/protocol/server-messages.ts'
import { maskData } from '../../../src/mcp/upstream/connection/mask-message.ts'
import { makeMask } from '../../../src/mcp/upstream/mask.ts'
import { LargeJson } from '../../../src/std/json/large-json.ts'

const token = 'Xy7Kq2Lm9Pz4Rt6Vb8Nc1Wd3'
const link = { kind: 'stdio', command: 's', args: [], env: { AWS_SESSION_TOKEN: `env${token.toUpperCase()}` } }

function received(credential: string, text: string, isLarge: boolean) {
  const pieces = ['{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"text","text":', JSON.stringify(text), '}]}}']
  const [message] = readServerMessages(
    isLarge ? LargeJson.of(pieces.map((each) => Buffer.from(each))) : pieces.join(''),
  )
  const masked = maskData(message, makeMask(link, {}, { named: { a: credential } }))
  return { text: JSON.parse(masked.result).content[0].text, isLarge: masked.large !== undefined }
}

it.each([
  [token, `TOKEN=${token}`, 'TOKEN=[redacted]'],
  [`Bearer ${token}`, JSON.stringify({ token }), '{"token":"[redacted]"}'],
  [`postgres://app:${token}@db/shop`, `password ${token} for db`, 'password [redacted] for db'],
  [token, `${token}\n`.repeat(2000), '[redacted]\n'.repeat(2000)],
  [token, `${'a '.repeat(500_000)}${token}`, `${'a '.repeat(500_000)}[redacted]`],
])('masks the credential %s (%#)', (credential, text, masked) => {
  for (const isLarge of [false, true]) expect(received(credential, text, isLarge).text).toBe(masked)
})

it.each([
  [token, 'no secret'],
  [token, `a key that ends in ${token.slice(-4)}`],
  [token, token.replace('X', 'Y')],
  [token, `https://s3.example.org/a?X-Amz-Security-Token=${link.env.AWS_SESSION_TOKEN}`],
  ['ada@example.org', 'assigned to ada@example.org'],
  ['postgres', 'the database postgres'],
  ['eu-central-1', 'region eu-central-1'],
  ['https://acme.example.org', 'https://acme.example.org/browse/A-1'],
  ['123456789012', 'account 123456789012'],
  [`postgres://application:${token}@db.example.org/shop`, 'application on db.example.org'],
])('with the credential %s, keeps "%s"', (credential, text) => {
  for (const isLarge of [false, true]) expect(received(credential, text, isLarge)).toEqual({ text, isLarge })
})
