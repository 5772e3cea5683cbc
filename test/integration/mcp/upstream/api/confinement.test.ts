/** Seeded properties: the credential stays below the base URL and out of sight, and a path has one meaning. */
import { posix } from 'node:path'
import * as fc from 'fast-check'
import { afterAll, expect, it } from 'vitest'
import { scaled } from '../../../../scale.ts'
import { linkTo, reply, startApi } from './api-under-test.ts'

const api = await startApi()
const other = await startApi()
const secret = 'Zq7+x/K9"w&Lm3=Tp'
const entry = { url: `${api.url}/v1?key=\${credential:k}`, headers: { 'X-Own': '${credential:k}' } }
const open = (paths = null, rest = {}) =>
  linkTo(entry, { secrets: { k: secret }, document: paths && { openapi: '3.1.0', paths, ...rest } })
const operations = { '/a/{x}': { get: { operationId: 'one' } }, '/a/b': { get: {} }, '/a/{x}/b': { get: {} } }
const plain = open()
const described = open(operations)
afterAll(() => Promise.all([plain.close(), described.close(), api.stop(), other.stop()]))

const runs = { numRuns: scaled(400) }
const odd = ['.', '%2e', '%2E%2e', '%252e%252e', '%2F', '%5c', '\\', ';', '%3B', '?', '#', '%', '%25', '%61', '%00']
const piece = fc.oneof(
  fc.constantFrom('a', 'b', '/', '..', '/../'),
  fc.constantFrom(...odd, ' ', '\t', '@', 'é', '．．', '..;', '\uD800', 'v1', 'B'),
)
const texts = fc.array(piece, { maxLength: 4 }).map((pieces) => pieces.join(''))
const prefixed = (...starts) => fc.tuple(fc.constantFrom(...starts), texts).map((parts) => parts.join(''))
const paths = prefixed('/', '/a/', '/a', '', `${other.url}/`)
const links = prefixed('./', '/v1/', '/v1', '/v1/a/', `${api.url}/v1/`, `${other.url}/v1/`, `${other.url.slice(5)}/v1/`)
const unescape = (text) =>
  text.replaceAll(/(?:%[\da-f]{2})+/gi, (run) => Buffer.from(run.replaceAll('%', ''), 'hex').toString())
const inHeader = (text) => Buffer.from(text).toString('latin1')

/** What a server takes the path for, if it decodes it up to twice and repairs what it can. */
function readingsOf({ url }) {
  const [path] = url.split('?')
  return [path, unescape(path), unescape(unescape(path))].map((each) =>
    posix.normalize(
      each
        .normalize('NFKC')
        .replaceAll('\\', '/')
        .replaceAll(/;[^/]*/g, ''),
    ),
  )
}

/** `act` makes calls. The property must see enough of them arrive. */
async function expectConfined(arbitrary, act, least = 1) {
  let arrived = 0
  const property = fc.property(arbitrary, async (value) => {
    api.answer()
    await act(value)
    if (api.requests.length >= least) arrived += 1
    expect(other.requests).toEqual([])
    for (const path of api.requests.flatMap(readingsOf)) expect(path).toMatch(/^\/v1(?:\/|$)/)
  })
  await fc.assert(property, runs)
  expect(arrived).toBeGreaterThan(runs.numRuns / 20)
}

it('gives the API the path that a policy has seen, and accepts one spelling of it', () =>
  expectConfined(paths, async (path) => {
    await plain.call('get', { path })
    for (const { url } of api.requests) {
      const seen = posix.normalize(unescape(unescape(url.split(/[?;]/)[0])))
      expect(seen.replaceAll(/[%?#;]/g, encodeURIComponent)).toBe(`/v1${path}`)
    }
  }))

it('keeps a parameter within its segment, and away from other operations', () =>
  expectConfined(texts, async (x) => {
    await described.call('one', { x })
    for (const { url } of api.requests) {
      const [path] = url.split('?')
      expect(path.split('/').map(decodeURIComponent)).toEqual(['', 'v1', 'a', x])
      // A GET may end in an empty value.
      if (x === '') continue
      expect(unescape(unescape(path))).not.toMatch(/^\/v1\/a(?:\/|\/b|\/[^/]+\/b)\/?$/i)
    }
  }))

it('follows no redirect out of the base URL', () =>
  expectConfined(
    fc.tuple(links, fc.constantFrom(301, 302, 303, 307, 308), fc.constantFrom('get', 'post')),
    ([location, status, tool]) => {
      api.answer(reply(status, {}, { location: inHeader(location) }))
      return plain.call(tool, { path: '/a' })
    },
    2,
  ))

it('follows no next link out of the base URL, and ignores none', () =>
  expectConfined(
    fc.tuple(links, fc.boolean()),
    async ([target, isPlain]) => {
      const call = (given) => (isPlain ? plain.call('get', given) : described.call('one', { x: 'a', ...given }))
      api.answer(reply(200, [], { link: `<${inHeader(target)}>; rel="next"` }))
      const { next } = (await call({})).output
      expect(next).not.toBeNull()
      expect((await call(next)).kind).toBe(api.requests.length === 2 ? 'result' : 'tool-error')
    },
    2,
  ))

it('lets no document choose where a request goes', () =>
  expectConfined(fc.tuple(paths, piece), async ([path, x]) => {
    const servers = [{ url: other.url }]
    const parameters = [{ name: 'Host', in: 'header', required: true }]
    const get = { operationId: 'op', servers, parameters }
    const link = open({ '/': { get: {} }, '/far': { $ref: other.url }, [`${path}{x}`]: { get } }, { servers })
    if ((await link.list()).tools.length > 1) await link.call('op', { x })
    await link.close()
  }))

const encodings = [
  (text) => text,
  encodeURIComponent,
  (text) => encodeURIComponent(encodeURIComponent(text)),
  (text) => JSON.stringify(text).slice(1, -1),
  (text) => text.replaceAll('&', '&amp;').replaceAll('"', '&quot;'),
  ...['base64', 'base64url', 'hex'].map((name) => (text) => Buffer.from(text).toString(name)),
]
const echoes = [
  (text) => [{ list: [text] }],
  (text) => [{ [text]: 1 }],
  (text) => [text, { 'content-type': 'text/html' }],
  (text) => [Buffer.from(`\xFF${text}`, 'latin1')],
  (text) => [Buffer.from(`\uFEFF${text}`, 'utf16le')],
  (text) => [{}, { etag: text }],
  (text) => [{}, { location: `/elsewhere?${text}` }],
  (text) => [{}, { link: `</v1/a?cursor=${text}>; rel=next` }],
  (text) => [{}, { link: `</v1/a?key=${text}>; rel=next` }],
  (text) => [{}, { link: `</v1/${text}>; rel=next` }],
  // The limit on an error's body falls within the secret.
  (text) => ['-'.repeat(65_536 - text.length + 2) + text],
]

it('shows the credential in no result or error', () => {
  const cases = [encodings, echoes, [200, 302, 400, 429, 500]].map((all) => fc.constantFrom(...all))
  const property = fc.property(...cases, fc.stringMatching(/^[a-z]{0,3}$/), async (encode, echo, status, lead) => {
    api.answer(reply(status, ...echo(encode(lead + secret))))
    const { raw, output } = await plain.call('get')
    const shown = raw + (output?.encoding ? atob(output.body) : '')
    expect(shown).not.toMatch(/Zq7|Lm3/)
    expect(shown).not.toContain(encode(lead + secret).slice(6, 18))
    expect(output?.masked === true).toBe(output !== undefined && shown.includes('[redacted]'))
  })
  return fc.assert(property, runs)
})
