/**
 * The reader of bytes must accept, refuse and relay what release 0.4.0 did. That release decoded each message whole, as
 * the `released` functions here do, and gave the text to `readServerMessages`, which still reads text in the same way.
 */
import { createParser } from 'eventsource-parser'
import { describe, expect, it } from 'vitest'
import { readServerMessages } from '../../../../src/mcp/protocol/server-messages.ts'
import { maskMessage } from '../../../../src/mcp/upstream/connection/mask-message.ts'
import { makeBody } from '../../../../src/mcp/upstream/http/http-body.ts'
import { resultBulk } from '../../../../src/mcp/protocol/bulk.ts'
import { isToolError } from '../../../../src/mcp/protocol/results.ts'
import { LineSplitter } from '../../../../src/process/child/line-splitter.ts'
import { JsonScanner } from '../../../../src/std/json/json-scanner.ts'
import { KnownSecrets } from '../../../../src/std/log/known-secrets.ts'
import { Random } from '../../../../src/std/random.ts'
import { scaled } from '../../../scale.ts'

const secret = 'sk-a-long-secret-0123456789'
const secrets = new KnownSecrets([secret])
const bytesMax = 150_000
const pick = (random, choices) => choices[random.below(choices.length)]
const ignore = () => undefined

const letters = [
  'a',
  'QUJD',
  '€',
  '😀',
  '\u{10000}1',
  ' ',
  '\\"',
  '\\\\',
  '\\n',
  '\\/',
  '\\u00e9',
  '\\ud800',
  '{',
  ']',
  '\x7f',
  '\uFEFF',
]
const scalars = [
  '0',
  '-0',
  '12',
  '1.5',
  '-1e9',
  '0.1E+2',
  '2e-1',
  'true',
  'false',
  'null',
  '""',
  '{}',
  '[ ]',
  '"\\ud8000"',
]
const damage = [...'"\\{}[],:-+.eE01tnu \t\n\r\0\x1f'.split(''), '\\u12', '\\x'].map((text) => Buffer.from(text))
const invalidUtf8 = [[0xff], [0x80], [0xe2, 0x82], [0xc0, 0xaf], [0xed, 0xa0, 0x80], [0xf4, 0x90, 0x80, 0x80]].map(
  (bytes) => Buffer.from(bytes),
)

function stringOf(random, bytes) {
  const unit = Array.from({ length: 1 + random.below(9) }, () => pick(random, letters)).join('')
  return `"${unit.repeat(Math.ceil(bytes / Buffer.byteLength(unit)))}${pick(random, ['', secret])}"`
}

function valueOf(random, depth) {
  const kind = random.below(depth === 0 ? 2 : 4)
  if (kind < 2) return kind === 0 ? pick(random, scalars) : stringOf(random, 1)
  const values = Array.from({ length: random.below(4) }, () => valueOf(random, depth - 1))
  const comma = pick(random, [',', ' ,\t'])
  return kind === 2
    ? `[${values.join(comma)}]`
    : `{${values.map((each) => `${stringOf(random, 1)}: ${each}`).join(comma)}}`
}

function messageOf(random) {
  const size = pick(random, [66_000, 70_000, 70_000, 90_000, 149_900, 160_000])
  const [text, row] = [stringOf(random, size), valueOf(random, 3)]
  const rows = `[${`${row}${pick(random, [',', ',', ',', ',\r\n'])}`.repeat(size / (Buffer.byteLength(row) + 1))}1]`
  const result = pick(random, [
    `"content":[{"type":"text","text":${text}},{"text":${stringOf(random, 2000)}}]`,
    `"content":[{"data":${text},"type":"image"}],"isError":${pick(random, ['true', 'false'])}`,
    `"content":[{"resource":{"uri":"a:b","blob":${text}}}],"status":"failed"`,
    `"contents":[{"te\\u0078t":${text}}]`,
    `"messages":[{"content":{"text":${text}}}]`,
    `"structuredContent":{"rows":${rows}}`,
    `"structuredContent":${rows}`,
    `"structuredContent":{"a":${text}},"structuredContent":1`,
    `"structuredContent":${text},"_meta":[${'0,'.repeat(pick(random, [9999, 10_000]))}0]`,
    `"other":${text}`,
  ])
  const id = pick(random, ['"id":7', '"id":7', '"id":7', '"id":"7"', '"id":null'])
  const message = pick(random, [
    ...Array.from({ length: 4 }, () => `{"jsonrpc":"2.0",${id},"result":{${result}}}`),
    `{ "result" : {${result}} , ${id} } `,
    `{"result":{${result}},${id},"result":null}`,
    `{"result":{${result}},${id},"method":"a/b"}`,
    `{${id},"error":{"code":1,"message":"m","data":{${result}}}}`,
    `[{${id},"result":{${result}}}]`,
  ])
  return Buffer.from(pick(random, ['', '', '', '', '', ' ', '\uFEFF', '\uFEFF\uFEFF', 'log: ']) + message)
}

function damaged(random, bytes) {
  if (random.below(2) === 0) return bytes
  const near = Math.min(80, bytes.length)
  const at = pick(random, [random.below(bytes.length), random.below(near), bytes.length - random.below(near)])
  const inserted = pick(random, pick(random, [damage, damage, invalidUtf8, [Buffer.alloc(0)]]))
  return Buffer.concat([bytes.subarray(0, at), inserted, bytes.subarray(at + random.below(2))])
}

function chunksOf(random, bytes) {
  const sizes = pick(random, [[1, 2, 3, 5000], [1, 7, 300], [16_384], [65_536], [bytes.length]])
  const chunks = []
  for (let at = 0; at < bytes.length; at += chunks.at(-1).length)
    chunks.push(bytes.subarray(at, at + pick(random, sizes)))
  return chunks
}

function bodyReader(type) {
  return (chunks, seen) => {
    const body = makeBody('POST', type, {
      bytesMax,
      message: seen,
      other: (kind, data) => seen(`${kind} ${data}`),
      id: seen,
      retry: ignore,
    })
    if (chunks.every((chunk) => body.feed(chunk))) void body.finish()
    else seen('too large')
  }
}

const transports = {
  'a JSON body': {
    frame: (_, message) => message,
    read: bodyReader('application/json'),
    released(chunks, seen) {
      const whole = Buffer.concat(chunks)
      seen(whole.length > bytesMax ? 'too large' : whole.toString().replace(/^\uFEFF/, ''))
    },
  },
  'an event stream': {
    frame(random, message) {
      const end = pick(random, ['\n', '\n', '\r\n', '\r'])
      const head = pick(random, [
        'data: ',
        'data: ',
        'data:',
        `id: 1${end}data: `,
        `: hi${end}${end}event: message${end}data: `,
        '\uFEFFdata: ',
        `event: x${end}data: `,
        `data:${end}data: `,
        ': ',
      ])
      return Buffer.concat([
        Buffer.from(head),
        message,
        Buffer.from(`${end}${end}data: {"id":8,"result":{}}${end}${end}`),
      ])
    },
    read: bodyReader('text/event-stream'),
    released(chunks, seen) {
      let isTooLong = false
      const decoder = new TextDecoder()
      const parser = createParser({
        maxBufferSize: bytesMax,
        onEvent({ event, data, id }) {
          if (data.length > bytesMax) isTooLong = true
          else if (event !== undefined && event !== 'message') seen(`${event} ${data}`)
          else if (data !== '') seen(data)
          if (id && !isTooLong) seen(id)
        },
        onError: ({ type }) => (isTooLong ||= type === 'max-buffer-size-exceeded'),
      })
      for (const chunk of chunks) if (!isTooLong) parser.feed(decoder.decode(chunk, { stream: true }))
      if (isTooLong) seen('too large')
    },
  },
  'a pipe': {
    frame: (random, message) =>
      Buffer.concat([message, Buffer.from(`${pick(random, ['\n', '\r\n'])}{"id":8,"result":{}}\n`)]),
    read(chunks, seen) {
      const lines = new LineSplitter(bytesMax, {
        line: (text) => text.trim() === '' || seen(text),
        large: { shape: resultBulk, line: seen },
        tooLong: () => seen('too large'),
      })
      for (const chunk of chunks) lines.push(chunk)
    },
    released(chunks, seen) {
      for (const line of Buffer.concat(chunks).toString('latin1').split('\n')) {
        const text = Buffer.from(line, 'latin1').toString().replace(/\r$/, '')
        if (line.length > bytesMax) seen('too large')
        else if (text.trim() !== '') seen(text)
      }
    },
  },
}

/** What the node makes of the chunks, and the bytes that it would relay. */
function outcomesOf(transport, reader, chunks, counts = {}) {
  const all = []
  transport[reader](chunks, (received) => {
    if (typeof received === 'string' && received.length < 20) return void all.push(received)
    for (const { large, ...message } of readServerMessages(received).map((each) =>
      withLarge(maskMessage(each, secrets)),
    )) {
      const relayed = large
        ? Buffer.concat(large.pieces())
        : Buffer.from(message.result ?? message.error ?? message.text ?? '')
      const { kind, id, excess, result } = message
      const name = large ? 'bytes' : kind
      counts[name] = (counts[name] ?? 0) + 1
      all.push(`${kind} ${id} ${excess} ${result} ${relayed.toString('latin1')}`)
    }
  })
  return all.join('\n')
}

const withLarge = (message) => ({ ...message, large: message.large })

describe.each(Object.entries(transports))('over %s', (_, transport) => {
  it('large messages are accepted, refused, masked and relayed as in release 0.4.0', () => {
    const counts = {}
    for (let seed = 1; seed <= 300; seed += 1) {
      const random = new Random(seed)
      const chunks = chunksOf(random, transport.frame(random, damaged(random, messageOf(random))))
      expect(
        outcomesOf(transport, 'read', chunks, counts) === outcomesOf(transport, 'released', chunks),
        `seed ${seed}`,
      ).toBe(true)
    }
    for (const kind of ['bytes', 'result', 'rubbish']) expect(counts[kind], kind).toBeGreaterThan(5)
  })
})

it('the scanner accepts exactly the objects that JSON.parse does, in chunks of any size', () => {
  const count = scaled(6000)
  let accepted = 0
  const misjudged = []
  for (let seed = 1; seed <= count; seed += 1) {
    const random = new Random(seed)
    const bytes = Buffer.concat([Buffer.from('{'), damaged(random, Buffer.from(`"a":${valueOf(random, 2)}}`))])
    const scanner = new JsonScanner({ a: 'value' })
    const size = 1 + random.below(12)
    for (let at = 0; at < bytes.length; at += size) scanner.push(bytes.subarray(at, at + size))
    const isValid = parses(bytes.toString())
    if (isValid) accepted += 1
    if ((scanner.bulk !== null) !== isValid) misjudged.push(`seed ${seed}: ${bytes.toString()}`)
  }
  expect(misjudged).toEqual([])
  expect(accepted / count).toBeGreaterThan(1 / 2)
  expect(accepted / count).toBeLessThan(5 / 6)
})

it('the scanner accepts or rejects every short text as JSON.parse does, in an object and in an array', () => {
  const texts = ['']
  for (const text of texts) if (text.length < 4) texts.push(...'01-+.e",:[]{}\\\n'.split('').map((next) => text + next))
  const messages = texts.flatMap((text) => [`{"a":${text}}`, `{"a":[${text}]}`])
  const misjudged = messages.filter((message) => {
    const scanner = new JsonScanner({ a: 'value' })
    scanner.push(Buffer.from(message))
    return (scanner.bulk !== null) !== parses(message)
  })
  expect(misjudged).toEqual([])
})

function parses(text) {
  try {
    return JSON.parse(text) !== undefined
  } catch {
    return false
  }
}

it('a secret in the bulk of a failed result is masked', () => {
  const failed = {
    id: 1,
    result: { content: [{ type: 'text', text: `${'x'.repeat(100_000)} ${secret}` }], isError: true },
  }
  const seen = []
  transports['a JSON body'].read([Buffer.from(JSON.stringify(failed))], (json) =>
    seen.push(...readServerMessages(json)),
  )
  const masked = maskMessage(seen[0], secrets)
  expect([seen[0].large !== undefined, masked.large, masked.result.includes(secret)]).toEqual([true, undefined, false])
})

it.each(['"is\\u0045rror":true', '"result":{"isErro\\u0072":true}', '"status":"\\u0066ailed"'])(
  'a result that fails with %s is masked',
  (member) => {
    const [message] = readServerMessages(`{"id":1,"result":{"content":[{"text":"${secret}"}],${member}}}`)
    expect(maskMessage(message, secrets).result).not.toContain(secret)
    expect(isToolError(message)).toBe(JSON.parse(message.result).isError === true)
  },
)
