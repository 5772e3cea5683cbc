import { inspect } from 'node:util'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { joinKeyOf, makeJoinToken, parseJoinToken } from '../../../src/net/identity/join-token.ts'
import { ClusterSecret } from '../../../src/net/identity/secret.ts'
import type { ClusterId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { redactText } from '../../../src/model/secrets.ts'

const secret = ClusterSecret.from('the secret of one cluster, and long enough')
const other = ClusterSecret.from('the secret of another cluster, long enough too')
const clusterId = '9f3c6a1e-2b7d-4c58-8e0f-1a2b3c4d5e6f' as ClusterId
const label = 'test'
const parts = [Uint8Array.of(1, 2, 3)]

/** The error message, or null if the token is accepted. */
function refusalOf(text: string): string | null {
  try {
    parseJoinToken(text)
    return null
  } catch (error) {
    if (error instanceof OperatingError && error.code === 'bad-config') return error.message
    throw error
  }
}

/** Whether a node with this secret accepts a proof by the token. */
function verifies(text: string, by: ClusterSecret): boolean {
  const token = parseJoinToken(text)
  return joinKeyOf(by, token).verify(token.key.prove(label, parts), label, parts)
}

describe('a join token', () => {
  it("names its cluster and id, and verifies only with that cluster's secret", () => {
    const { id, text } = makeJoinToken(secret, clusterId)
    expect(text).toMatch(/^qj1\.[0-9a-f-]{36}\.[0-9a-f]{16}\.[A-Za-z0-9_-]{43}$/)
    expect(parseJoinToken(text)).toMatchObject({ clusterId, id })
    expect(verifies(text, secret)).toBe(true)
    expect(verifies(text, other)).toBe(false)
  })

  it('has a new id and key each time', () => {
    const [a, b] = [makeJoinToken(secret, clusterId), makeJoinToken(secret, clusterId)]
    expect(a.id).not.toBe(b.id)
    expect(a.text.split('.')[3]).not.toBe(b.text.split('.')[3])
  })

  it('derives the same key from the same secret in every release', () => {
    const id = '0123456789abcdef'
    const proof = joinKeyOf(secret, { clusterId, id }).prove(label, parts)
    // Computed by an independent implementation.
    expect(Buffer.from(proof).toString('hex')).toBe('ea689bc831986d7c8ed9e27ccf7916471a6fb6f1392d3d7dfb1623434c971165')
  })

  it('is accepted with surrounding whitespace', () => {
    const { text } = makeJoinToken(secret, clusterId)
    expect(verifies(`\r\n ${text}\n\n`, secret)).toBe(true)
  })

  it('is invalid or unverifiable when any character is changed', async () => {
    const { text } = makeJoinToken(secret, clusterId)
    const character = fc.constantFrom(...Array.from('abcdefABCDEF0129_-.+/= \u00e9'))
    await fc.assert(
      fc.property(fc.nat({ max: text.length - 1 }), character, (at, changed) => {
        fc.pre(text[at] !== changed)
        const wrong = `${text.slice(0, at)}${changed}${text.slice(at + 1)}`
        expect(refusalOf(wrong) === null && verifies(wrong, secret)).toBe(false)
      }),
      { numRuns: 2000 },
    )
  })

  const { text } = makeJoinToken(secret, clusterId)
  const [, , id = '', key = ''] = text.split('.')
  it.each<[string, string, string]>([
    ['nothing', ' \n', 'the join token is empty'],
    ['another secret', 'correct horse battery staple', 'is invalid: expected the prefix "qj1."'],
    ['the secret of the cluster', 'f'.repeat(64), 'is invalid: expected the prefix "qj1."'],
    ['a JSON answer', JSON.stringify({ token: text }), 'is invalid: expected the prefix "qj1."'],
    ['a later format', text.replace('qj1', 'qj2'), 'has format qj2, but this release only reads qj1'],
    ['a later format with other parts', 'qj12.abc', 'has format qj12, but this release only reads qj1'],
    ['two tokens', `${text}\n${text}`, 'line breaks or extra text'],
    ['a token over two lines', `${text.slice(0, 60)}\n${text.slice(60)}`, 'line breaks or extra text'],
    ['its first letters', 'qj1', 'is truncated: 98 of its characters are missing'],
    ['all but its last letter', text.slice(0, -1), 'is truncated: 1 of its characters are missing'],
    ['all but its key', text.slice(0, -44), 'is truncated: 44 of its characters are missing'],
    ['one extra letter', `${text}A`, 'is corrupted'],
    ['an extra part', `${text}.more`, 'is corrupted'],
    ['an invalid cluster id', text.replace(clusterId, clusterId.toUpperCase()), 'is corrupted'],
    ['an id in capitals', `qj1.${clusterId}.${'F'.repeat(16)}.${key}`, 'is corrupted'],
    ['non-canonical trailing bits', `qj1.${clusterId}.${id}.${'A'.repeat(42)}B`, 'is corrupted'],
    ['characters of standard base64', `qj1.${clusterId}.${id}.${'+'.repeat(43)}`, 'is corrupted'],
  ])('is not parsed from %s, and the error explains why without quoting it', (_, wrong, why) => {
    const message = refusalOf(wrong) ?? ''
    expect(message).toContain(why)
    expect(message).toContain('quorate token create')
    expect(message).not.toContain(key)
    expect(redactText(message)).toBe(message)
  })

  it('rejects arbitrary text with a configuration error', async () => {
    await fc.assert(
      fc.property(
        fc.oneof(
          fc.string({ unit: 'binary' }),
          fc.string().map((more) => `qj1.${more}`),
        ),
        (wrong) => {
          expect(refusalOf(wrong)).not.toBe(null)
        },
      ),
      { numRuns: 2000 },
    )
  })

  it('does not reveal its key when printed', () => {
    const parsed = parseJoinToken(text)
    const key = Buffer.from(text.split('.')[3] ?? '', 'base64url')
    for (const shown of [JSON.stringify(parsed), inspect(parsed, { depth: 9, showHidden: true })]) {
      for (const form of ['hex', 'base64', 'base64url'] as const) expect(shown).not.toContain(key.toString(form))
    }
    expect(redactText(`with ${text}`)).toBe('with [redacted]')
  })
})
