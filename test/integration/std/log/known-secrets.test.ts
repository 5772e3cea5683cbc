import { inspect } from 'node:util'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { MaskedLines } from '../../../../src/process/child/masked-lines.ts'
import { KnownSecrets } from '../../../../src/std/log/known-secrets.ts'
import { Random } from '../../../../src/std/random.ts'

const hex = (code, digits) => code.toString(16).padStart(digits, '0')
const json = (text) => JSON.stringify(text).slice(1, -1)
const escapings = {
  plain: (text) => text,
  json,
  'ASCII JSON': (text) => json(text).replaceAll(/[^ -~]|[<>&]/g, (each) => `\\u${hex(each.charCodeAt(0), 4)}`),
  'JSON with escaped slashes': (text) => json(text).replaceAll('/', '\\/'),
  'nested JSON': (text) => json(json(text)),
  inspect: (text) => inspect(text),
  URL: encodeURIComponent,
  'lower-case URL': (text) => encodeURIComponent(text).replaceAll(/%../g, (each) => each.toLowerCase()),
  'URL twice': (text) => encodeURIComponent(encodeURIComponent(text)),
  form: (text) => new URLSearchParams({ a: text }).toString().slice(2),
  'JSON in a URL': (text) => encodeURIComponent(json(text)),
  HTML: (text) => text.replaceAll('&', '&amp;').replaceAll('"', '&quot;').replaceAll("'", '&#39;'),
  shell: (text) => text.replaceAll("'", String.raw`'\''`),
  bytes: (text) => [...Buffer.from(text)].map((byte) => `\\x${hex(byte, 2)}`).join(''),
  hex: (text) => Buffer.from(text).toString('hex'),
  base64: (text) => Buffer.from(text).toString('base64'),
  base64url: (text) => Buffer.from(text).toString('base64url'),
  'base64 in a URL': (text) => encodeURIComponent(Buffer.from(text).toString('base64')),
  'wrapped base64': (text) => Buffer.from(text).toString('base64').replaceAll(/.{7}/g, '$&\r\n'),
}

function secretOf(random) {
  const alphabet = Array.from('abnu14XZ"\'\\/%&<+ =:é€😀')
  return `K${Array.from({ length: 12 }, () => alphabet[random.below(alphabet.length)]).join('')}Q7wz9Lp`
}

it.each(Object.keys(escapings))('masks random secrets in the encoding: %s', (name) => {
  const random = new Random(1)
  for (let round = 0; round < 200; round++) {
    const secret = secretOf(random)
    const masked = new KnownSecrets([secret]).mask(`a%20\\n (${escapings[name](secret)}) &lt;b`)
    expect(masked, secret).toMatch(/^a%20\\n \(['"`]?\[redacted\][\s'"`=]*\) &lt;b$/)
  }
})

it.each(['', 'u:', 'me:', 'user:'])('masks a secret inside base64 data after %j', (prefix) => {
  const masked = new KnownSecrets(['correct-horse']).mask(Buffer.from(`${prefix}correct-horse!`).toString('base64'))
  expect(masked).toMatch(/^.{0,7}\[redacted\].{0,5}$/)
})

it('masks overlapping secrets whole, and leaves other text and short values alone', () => {
  const secrets = new KnownSecrets(['abcdefgh12', 'gh12345678', 'short'])
  expect(secrets.mask('abcdefgh12345678 short abcdefg %41\\n')).toBe('[redacted] short abcdefg %41\\n')
})

it('masks the common encodings in a text that is too long to decode', () => {
  const filler = '%41 \\n'.repeat(300_000)
  expect(new KnownSecrets(['pass"word/1']).mask(`${filler}pass\\"word/1`).slice(-12)).toBe('\\n[redacted]')
})

const unicode =
  (pattern, isUpper = false) =>
  (text) =>
    text.replaceAll(/[^]/g, (each) => {
      const digits = hex(each.charCodeAt(0), 4)
      return pattern.test(each) ? `\\u${isUpper ? digits.toUpperCase() : digits}` : each > '~' ? each : json(each)
    })
const jsonEncoders = {
  '.NET': unicode(/[^ -~]|["&'+<>`]/, true),
  Go: unicode(/[<>&]/),
  Gson: unicode(/[<>&=']/),
  Python: unicode(/[^ -~]/),
  PHP: (text) => unicode(/[^ -~]/)(text).replaceAll('/', '\\/'),
  'every character': unicode(/[^\\]/),
}

it.each(Object.keys(jsonEncoders))('masks the JSON of %s in a long text, also when it is nested', (name) => {
  const random = new Random(1)
  const filler = `${'x'.repeat(300_000)}\\u00e9\\\\n\\x4\\U0001F600\\uzz\\"`
  for (let round = 0; round < 10; round++) {
    const secret = secretOf(random)
    const once = jsonEncoders[name](secret)
    const text = `${filler}(${once}) (${json(once)}) (${jsonEncoders[name](Buffer.from(secret).toString('base64'))})`
    expect(new KnownSecrets([secret]).mask(text).slice(filler.length), secret).toBe(
      '([redacted]) ([redacted]) ([redacted])',
    )
  }
})

function stream(secret) {
  const lines = []
  const timers = new Set()
  const clock = { after: (_, run) => (timers.add(run), { cancel: () => timers.delete(run) }) }
  const secrets = new KnownSecrets([secret])
  const masked = new MaskedLines({ secrets: () => secrets, clock, line: (text) => lines.push(text) })
  const write = (text, isCut = false) => {
    masked.add(text, isCut)
    masked.release()
  }
  return { lines, write, wait: () => [...timers].forEach((run) => run()) }
}

const secret = 'S3cr"t-Value/0123'

it('masks a secret that is split over lines at any two places', () => {
  for (let first = 1; first < secret.length; first++)
    for (let second = first + 1; second < secret.length; second++) {
      const { lines, write, wait } = stream(secret)
      for (const line of [`(${secret.slice(0, first)}`, secret.slice(first, second), `${secret.slice(second)})`])
        write(line)
      wait()
      expect(lines).toEqual(['([redacted]', '[redacted]', '[redacted])'])
    }
})

it('masks both parts when the second comes late, and the start of a secret in a cut line', () => {
  const { lines, write, wait } = stream(secret)
  write(`(${secret.slice(0, 10)}`)
  wait()
  write(`${secret.slice(10)})`)
  write(`(${encodeURIComponent(secret).slice(0, 6)}`, true)
  wait()
  expect(lines).toEqual(['([redacted]', '[redacted])', '([redacted]'])
})

it('releases a held line unchanged when no secret follows', () => {
  const { lines, write, wait } = stream(secret)
  write('uses S3')
  write('still S3')
  expect(lines).toEqual(['uses S3'])
  wait()
  expect(lines).toEqual(['uses S3', 'still S3'])
})

it('finds one of thousands of values in a long text', () => {
  const secrets = new KnownSecrets(Array.from({ length: 3640 }, (_, at) => `line${String(at).padStart(4, '0')}`))
  const filler = 'x'.repeat(4_000_000)
  expect(secrets.find(`${filler}line1234 line9999`)).toEqual([{ start: 4_000_000, end: 4_000_008 }])
})

it('hides the rest of a text from the start of a value that is too long to search for', () => {
  const long = `K7${'0123456789'.repeat(2_900_000)}`
  const secrets = new KnownSecrets([long, 'correct-horse'])
  expect(secrets.mask('a correct-horse b')).toBe('a [redacted] b')
  for (const text of [long, Buffer.from(long.slice(0, 999)).toString('base64')])
    expect(secrets.mask(`a ${text} b`)).toBe('a [redacted]')
})

it('hides every text if there are too many values', () => {
  const secrets = new KnownSecrets(Array.from({ length: 4097 }, (_, at) => `secret-${at}0`))
  expect(secrets.mask('any other text')).toBe('[redacted]')
})

it('rules out only a text in which the full search finds nothing', async () => {
  const disguises = [
    ...['', ' \n', '\\n', '"+"', '\u001B[1m', '%20', '&quot;'].map((filler) => (unit) => unit + filler),
    ...['%', '\\u00', '%5Cx'].map((prefix) => (unit) => prefix + hex(unit.charCodeAt(0), 2)),
  ]
  const chosen = fc.array(fc.constantFrom(...disguises), { minLength: 1, maxLength: 3 })
  const property = fc.property(fc.string({ minLength: 8 }), chosen, fc.boolean(), (value, some, isEncoded) => {
    const text = Array.from(isEncoded ? btoa(`a${value}`) : value, (unit, at) => some[at % some.length](unit)).join('')
    const secrets = new KnownSecrets([value])
    return secrets.mayBeIn(text) || secrets.find(text).length === 0
  })
  await fc.assert(property, { numRuns: 500 })
  expect(new KnownSecrets(['a-long-token']).mayBeIn('{"text": "a long story"}')).toBe(false)
})
