import * as fc from 'fast-check'
import { Packr, pack } from 'msgpackr'
import { describe, expect, it } from 'vitest'
import { decodeCommand, encodeCommand } from '../../src/features/cluster-state/command.ts'
import type { Command, Envelope } from '../../src/features/cluster-state/command.ts'
import { asJsonText, toJsonText } from '../../src/std/json/json-text.ts'
import type { NodeId, ServerName } from '../../src/model/ids.ts'
import { keyBytesMax, valueBytesMax } from '../../src/model/cluster/kv-limits.ts'
import { anyEnvelope, sessionIdOf } from './arbitrary.ts'
import { scaled } from '../scale.ts'

/** The fields of a session-open command, with overrides. */
function opening(given: Readonly<Record<string, unknown>>): unknown[] {
  const usual = { id: sessionIdOf(1), path: '/mcp', transport: 0, version: 'v', clientInfo: '{}', capabilities: '{}' }
  return Object.values({ ...usual, idleMs: 1000, ...given })
}

const bare = (command: Command): Envelope => ({ command, idempotencyKey: null })
const set = (key: string, value = '1'): Envelope =>
  bare({ kind: 'kv-set', key, value: asJsonText(value), expect: null })

describe('the command codec', () => {
  it('round-trips every command', async () => {
    await fc.assert(
      fc.property(anyEnvelope, (command) => {
        expect(decodeCommand(encodeCommand(command))).toEqual(command)
      }),
      {
        numRuns: scaled(250),
      },
    )
  })

  it('preserves a value byte for byte: whitespace, escapes, big numbers, byte order marks, long text', () => {
    for (const value of [
      ' { "a" : 1.0e+2 }\n',
      '"\\u00e9é"',
      '123456789012345678901234567890',
      '"\uFEFF"',
      `"${'ж'.repeat(100_000)}"`,
    ]) {
      const command = set('\uFEFFkey', value)
      expect(decodeCommand(encodeCommand(command))).toEqual(command)
    }
  })

  it('writes the same bytes for the same labels, whatever their order', () => {
    const member = (labels: Record<string, string>): Envelope =>
      bare({
        kind: 'member-set',
        member: {
          node: 'n1' as NodeId,
          generation: 1,
          addresses: { http: 'h', peer: 'p', raft: 'r' },
          labels,
          version: '0',
          startedAt: 1,
        },
      })
    expect(encodeCommand(member({ a: '1', b: '2' }))).toEqual(encodeCommand(member({ b: '2', a: '1' })))
  })

  it('returns bytes that later encodings do not overwrite', () => {
    const bytes = encodeCommand(set('a'))
    const before = Buffer.from(bytes)
    for (let more = 0; more < 10_000; more += 1) encodeCommand(set(`k${more}`))
    expect(before.equals(bytes)).toBe(true)
  })

  it('accepts keys and values up to their UTF-8 limits, and no longer', () => {
    const longestKey = 'é'.repeat(keyBytesMax / 2)
    const longestValue = `"${'x'.repeat(valueBytesMax - 2)}"`
    expect(decodeCommand(encodeCommand(set(longestKey, longestValue)))).toMatchObject({ command: { kind: 'kv-set' } })
    expect(decodeCommand(encodeCommand(set(`${longestKey}x`)))).toHaveProperty('malformed')
    expect(decodeCommand(encodeCommand(set('a', `${longestValue} `)))).toHaveProperty('malformed')
    expect(decodeCommand(encodeCommand(set(longestKey.replaceAll('é', '€'))))).toHaveProperty('malformed')
  })

  it('reports an unknown format, an unknown kind or a wrong field count as malformed', () => {
    expect(decodeCommand(pack([1, 1, 'a', '1', null]))).toEqual({ malformed: 'format 1 is not known, only 2' })
    expect(decodeCommand(pack([2, null, 6]))).toEqual({
      malformed: 'kind 6 is not known, or its fields are not what it takes',
    })
    expect(decodeCommand(pack([2, null, 1, 'a', '1', null, 'more']))).toHaveProperty('malformed')
    expect(decodeCommand(pack([2, null, 7, 'n1', 1, null]))).toHaveProperty('malformed')
    expect(decodeCommand(pack([2, null, 8, 'n1', 4096, '0123456789abcdef', null]))).toHaveProperty('malformed')
    expect(decodeCommand(pack([]))).toHaveProperty('malformed')
    const minusZero = Uint8Array.from([0x95, 2, 0xc0, 2, 0xa1, 0x61, 0xcb, 0x80, 0, 0, 0, 0, 0, 0, 0])
    expect(decodeCommand(minusZero)).toHaveProperty('malformed')
    expect(decodeCommand(minusZero.fill(0, 7, 8))).toEqual(bare({ kind: 'kv-delete', key: 'a', expect: 0 }))
    expect(decodeCommand(pack({ 0: 2, 1: null }))).toHaveProperty('malformed')
  })

  const tokenId = '0123456789abcdef'
  const offer = ['{}', '[]', '[]', '[]', '[]']
  it.each([
    ['an empty key', [2, null, 1, '', '1', null]],
    ['an empty value', [2, null, 1, 'a', '', null]],
    ['a non-text value', [2, null, 1, 'a', 1, null]],
    ['a negative expectation', [2, null, 1, 'a', '1', -1]],
    ['a fractional expectation', [2, null, 2, 'a', 1.5]],
    ['an expectation past the safe integers', [2, null, 2, 'a', 2 ** 53]],
    ['an illegal node id', [2, null, 3, 'n 1', 1, 'h', 'p', 'r', [], 'v', 1]],
    [
      'labels in the wrong order',
      [
        2,
        null,
        3,
        'n1',
        1,
        'h',
        'p',
        'r',
        [
          ['b', ''],
          ['a', ''],
        ],
        'v',
        1,
      ],
    ],
    [
      'a label twice',
      [
        2,
        null,
        3,
        'n1',
        1,
        'h',
        'p',
        'r',
        [
          ['a', ''],
          ['a', ''],
        ],
        'v',
        1,
      ],
    ],
    ['a label that is not a pair', [2, null, 3, 'n1', 1, 'h', 'p', 'r', [['a']], 'v', 1]],
    [
      'too many labels',
      [2, null, 3, 'n1', 1, 'h', 'p', 'r', Array.from({ length: 65 }, (_, at) => [`l${at + 100}`, '']), 'v', 1],
    ],
    ['an address of 257 characters', [2, null, 3, 'n1', 1, 'h'.repeat(257), 'p', 'r', [], 'v', 1]],
    ['a join token without an id', [2, null, 9, '', 0, 1000, 1, [], 0, '']],
    ['a join token with an id in capitals', [2, null, 9, 'A'.repeat(16), 0, 1000, 1, [], 0, '']],
    ['a join token that expires before its creation', [2, null, 9, tokenId, 1000, 0, 1, [], 0, '']],
    ['a join token for less than a second', [2, null, 9, tokenId, 0, 999, 1, [], 0, '']],
    ['a join token for more than a week', [2, null, 9, tokenId, 0, 604_800_001, 1, [], 0, '']],
    ['a join token with no uses', [2, null, 9, tokenId, 0, 1000, 0, [], 0, '']],
    ['a join token for 101 nodes', [2, null, 9, tokenId, 0, 1000, 101, [], 0, '']],
    ['a join token that was used', [2, null, 9, tokenId, 0, 1000, 1, ['n1'], 0, '']],
    ['a join token that was revoked', [2, null, 9, tokenId, 0, 1000, 1, [], 1, '']],
    ['a join token that may be revoked', [2, null, 9, tokenId, 0, 1000, 1, [], false, '']],
    ['a join token with a note of 201 characters', [2, null, 9, tokenId, 0, 1000, 1, [], 0, 'x'.repeat(201)]],
    ['a join token with extra fields', [2, null, 9, tokenId, 0, 1000, 1, [], 0, '', 'secret']],
    ['a use of an illegal join token', [2, null, 10, 'x', 'n1']],
    ['a use of a join token by an illegal node', [2, null, 10, tokenId, 'n 1']],
    ['a use of a join token by two nodes', [2, null, 10, tokenId, 'n1', 'n2']],
    ['a revocation of an illegal join token', [2, null, 11, tokenId.slice(1)]],
    ['a revocation of two join tokens', [2, null, 11, tokenId, tokenId]],
    ['a drain of an illegal node', [2, null, 12, 'n 1', 0]],
    ['a drain of another kind', [2, null, 12, 'n1', 2]],
    ['a non-numeric drain', [2, null, 12, 'n1', 'drain']],
    ['a drain without a kind', [2, null, 12, 'n1']],
    ['a reserved server name', [2, null, 4, 'n1', 1, 'quorate', 0, 0, '', 0, null, 0, 0, []]],
    ['an unknown transport', [2, null, 4, 'n1', 1, 'files', 2, 0, '', 0, null, 0, 0, []]],
    ['an unknown status', [2, null, 4, 'n1', 1, 'files', 0, 'ready', '', 0, null, 0, 0, []]],
    ['an offer of four parts', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, offer.slice(1), 0, 0, []]],
    [
      'an offer past its limit',
      [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, [...offer.slice(1), 'x'.repeat(4 * 1024 * 1024)], 0, 0, []],
    ],
    ['a reason past its limit', [2, null, 4, 'n1', 1, 'files', 0, 1, 'x'.repeat(2049), 0, null, 0, 0, []]],
    ['a replica as it was published before replicas had groups', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null]],
    ['an unknown isolation', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null, 3, 0, []]],
    ['an unknown visibility', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null, 0, 2, []]],
    ['a group twice', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null, 0, 0, ['a', 'a']]],
    ['groups in the wrong order', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null, 0, 0, ['b', 'a']]],
    ['a group without a name', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null, 0, 0, ['']]],
    ['a group with a long name', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null, 0, 0, ['x'.repeat(65)]]],
    ['a replica with extra fields', [2, null, 4, 'n1', 1, 'files', 0, 1, '', 0, null, 0, 0, [], 0]],
    ['a session with an id in capitals', [2, null, 13, ...opening({ id: sessionIdOf(10).toUpperCase() })]],
    ['a session without an id', [2, null, 13, ...opening({ id: '' })]],
    ['a session with a path of 257 characters', [2, null, 13, ...opening({ path: '/'.repeat(257) })]],
    ['a session of an unknown transport', [2, null, 13, ...opening({ transport: 2 })]],
    ['a session with a long version', [2, null, 13, ...opening({ version: 'x'.repeat(33) })]],
    ['a session with oversized client info', [2, null, 13, ...opening({ clientInfo: 'é'.repeat(2049) })]],
    ['a session without client info', [2, null, 13, ...opening({ clientInfo: '' })]],
    ['a session with oversized capabilities', [2, null, 13, ...opening({ capabilities: 'x'.repeat(4097) })]],
    ['a session with an idle timeout below a second', [2, null, 13, ...opening({ idleMs: 999 })]],
    ['a session with an idle timeout above a week', [2, null, 13, ...opening({ idleMs: 604_800_001 })]],
    ['a session with two distances of one node', [2, null, 13, ...opening({}), ['n2', 30, 'n2', 40]]],
    ['a session with a negative distance', [2, null, 13, ...opening({}), ['n2', -1]]],
    ['a session with a field after its distances', [2, null, 13, ...opening({}), ['n2', 30], 0]],
    ['a session with extra fields', [2, null, 13, ...opening({}), 0]],
    ['a close of two sessions', [2, null, 14, sessionIdOf(1), sessionIdOf(2)]],
    ['a close without a session', [2, null, 14, 's']],
    ['a touch with a duplicate session', [2, null, 15, sessionIdOf(1), sessionIdOf(1)]],
    ['a touch of an invalid id', [2, null, 15, sessionIdOf(1), 1]],
    ['a touch of 1001 sessions', [2, null, 15, ...Array.from({ length: 1001 }, (_, n) => sessionIdOf(n))]],
    ['an invalid log level', [2, null, 16, sessionIdOf(1), 8]],
    ['a log level given by name', [2, null, 16, sessionIdOf(1), 'debug']],
    ['a subscription to an empty URI', [2, null, 17, sessionIdOf(1), 'files', '']],
    ['a subscription to a long URI', [2, null, 17, sessionIdOf(1), 'files', 'x'.repeat(4097)]],
    ['a subscription at a reserved server', [2, null, 17, sessionIdOf(1), 'quorate', 'a:']],
    ['an unsubscribe from two URIs', [2, null, 18, sessionIdOf(1), 'files', 'a:', 'b:']],
    ['a pin to an illegal node', [2, null, 19, sessionIdOf(1), 'files', 'n 1']],
    ['a pin of an illegal server', [2, null, 19, sessionIdOf(1), 'a b', 'n1']],
    ['a generation that is text', [2, null, 5, 'n1', '1', 'files']],
    ['a member-delete without a generation', [2, null, 7, 'n1']],
    ['an empty idempotency key', [2, '', 2, 'a', null]],
    ['an idempotency key of 256 characters', [2, 'x'.repeat(256), 2, 'a', null]],
    ['an idempotency key with a space', [2, 'a b', 2, 'a', null]],
    ['a non-text idempotency key', [2, 7, 2, 'a', null]],
  ])('reports %s as malformed', (_, value) => {
    expect(decodeCommand(new Packr({ useRecords: false }).pack(value))).toHaveProperty('malformed')
  })

  it('accepts the valid versions of the rows above', () => {
    const replica = decodeCommand(pack([2, null, 4, 'n1', 1, 'files', 1, 1, '', -3, offer, 2, 1, ['a', 'b']]))
    expect(replica).toEqual(
      bare({
        kind: 'replica-set',
        replica: {
          node: 'n1' as NodeId,
          generation: 1,
          server: 'files' as ServerName,
          transport: 'http',
          status: 'ready',
          reason: '',
          priority: -3,
          offer: {
            initialize: toJsonText({}),
            tools: asJsonText('[]'),
            resources: asJsonText('[]'),
            resourceTemplates: asJsonText('[]'),
            prompts: asJsonText('[]'),
          },
          isolation: 'asking',
          whenUnavailable: 'hide',
          groups: ['a', 'b'],
        },
      }),
    )
  })

  it('accepts the valid versions of the sessions above, and a thousand at once', () => {
    expect(decodeCommand(pack([2, null, 13, ...opening({})]))).toEqual(
      bare({
        kind: 'session-open',
        session: {
          id: sessionIdOf(1),
          path: '/mcp',
          transport: 'streamable-http',
          protocolVersion: 'v',
          clientInfo: toJsonText({}),
          capabilities: toJsonText({}),
          idleMs: 1000,
        },
      }),
    )
    const long = opening({ clientInfo: 'é'.repeat(2048), capabilities: 'x'.repeat(4096), idleMs: 604_800_000 })
    expect(decodeCommand(pack([2, null, 13, ...long]))).toHaveProperty('command')
    const ids = Array.from({ length: 1000 }, (_, n) => sessionIdOf(n))
    const touch = bare({ kind: 'session-touch', ids })
    expect(decodeCommand(encodeCommand(touch))).toEqual(touch)
    const subscribe = [2, null, 17, sessionIdOf(1), 'files', 'x'.repeat(4096)]
    expect(decodeCommand(pack(subscribe))).toMatchObject({ command: { kind: 'session-subscribe', server: 'files' } })
  })

  it('never throws on random, truncated or mutated bytes', async () => {
    const decode = (bytes: Uint8Array): void => {
      expect(typeof decodeCommand(bytes)).toBe('object')
    }
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), decode), { numRuns: scaled(500) })
    await fc.assert(
      fc.property(anyEnvelope, fc.nat(), fc.nat({ max: 255 }), (command, place, byte) => {
        const bytes = encodeCommand(command)
        decode(bytes.subarray(0, place % bytes.length))
        bytes[place % bytes.length] = byte
        decode(bytes)
      }),
      { numRuns: scaled(500) },
    )
  })

  it('reports bytes truncated at any position as malformed', () => {
    const bytes = encodeCommand(set('a/b', '{"x":[1,2,3]}'))
    for (let length = 0; length < bytes.length; length += 1) {
      expect(decodeCommand(bytes.subarray(0, length))).toHaveProperty('malformed')
    }
  })
})
