/** What is masked in an API's results, and what is data. */
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { parseServerEntry } from '../../../../../src/config/server-entry.ts'
import { makeMask } from '../../../../../src/mcp/upstream/mask.ts'
import { guessWarnings } from '../../../../../src/model/secrets.ts'
import { toPolicy } from '../../../../../src/model/server/server-policy.ts'
import { spansMax } from '../../../../../src/std/text/text-search.ts'
import { linkTo, reply, startApi } from './api-under-test.ts'

const api = await startApi()
afterAll(api.stop)
const zone = '023e105f4ecef8ad9ca31a8372d0c353'

function call(entry, answer, tool = 'get', options = {}) {
  const link = linkTo({ url: api.url, ...entry }, options)
  onTestFinished(link.close)
  api.answer(answer)
  return link.call(tool)
}

async function fateOf(value, entry, options) {
  const { output, raw } = await call(entry, reply(200, { value, other: 1 }), 'get', options)
  if (output.body.value === value) return 'kept'
  expect(output.body).toEqual({ value: '[redacted]', other: 1 })
  return JSON.parse(raw).result._meta['quorate/maskedSetting'] ? 'guessed' : 'declared'
}

it.each([
  ['X-Scope-OrgID', 'production', 'kept'],
  ['X-Tenant', 'Acme Corporation', 'kept'],
  ['x-amz-region', 'ap-southeast-2', 'kept'],
  ['X-Environment', 'staging_eu1', 'kept'],
  ['X-Tenant-Id', 'f47ac10b-58cc-4372-a567-0e02b2c3d479', 'guessed'],
  ['OpenAI-Organization', 'org-Xk2fP9qLmZ', 'guessed'],
  ['X-Tenant', 'qzxkvbnmwrtp', 'guessed'],
  ['X-Tenant', 'hunter2pw', 'guessed'],
  ['X-Org-Passcode', 'correct-horse', 'guessed'],
  ['X-Account', 1_234_567_890, 'guessed'],
  ['X-Org-Key', 'production', 'declared'],
  ['X-Secret-Tenant', 'production', 'declared'],
])('%s: %s is %s', async (name, value, fate) => {
  const headers = { [name]: String(value) }
  expect(await fateOf(value, { headers })).toBe(fate)
  const listed = fateOf(value, { headers, api: { public: [value] } })
  expect(await listed.catch(({ message }) => message)).toMatch(fate === 'declared' ? 'always masked' : 'kept')
})

it('only guesses that a single cookie is secret, unless its name says so', async () => {
  const headers = { Cookie: `auth_token=Xk2fP9qLmZ81; uid=48151623; sid=${zone}` }
  expect(await fateOf('Xk2fP9qLmZ81', { headers })).toBe('declared')
  expect(await fateOf('48151623', { headers })).toBe('kept')
  expect(await fateOf(zone, { headers })).toBe('guessed')
  expect(await fateOf(zone, { headers, api: { public: [zone] } })).toBe('kept')
})

it('masks a stored credential under any name, even if api.public lists it', async () => {
  const entry = { headers: { 'X-Tenant': '${credential:c}' }, api: { public: ['production'] } }
  expect(await fateOf('production', entry, { secrets: { c: 'production' } })).toBe('declared')
})

it('masks the value of a secret variable wherever the entry has it, and refuses to list it', () => {
  const env = { HOOK_TOKEN: 'correct-horse', ORG_KEY: 'production' }
  const entry = { url: 'http://api.test/${HOOK_TOKEN}', headers: { 'X-Org': '${ORG_KEY}' } }
  const parse = (settings) => parseServerEntry('s', { ...entry, api: settings }, { env, allowEnv: Object.keys(env) })
  const { server } = parse(true)
  expect(makeMask(server.link, env, server).inResults().mask('correct-horse, production')).toBe(
    '[redacted], [redacted]',
  )
  for (const value of ['${HOOK_TOKEN}', 'production']) expect(() => parse({ public: [value] })).toThrow('always masked')
})

it('replicates none of the values of api.public', () => {
  const serverOf = (settings) => parseServerEntry('s', { url: `http://api.test/${zone}`, api: settings }).server
  expect(JSON.stringify(toPolicy(serverOf({ public: [zone] })))).not.toContain(zone)
  expect(toPolicy(serverOf({ openapi: 'a.json' })).api).not.toHaveProperty('public')
})

it('returns no bytes that masking has altered', async () => {
  const bytes = Buffer.from(`\0\0${zone}`)
  const file = reply(200, bytes, { 'content-type': 'application/octet-stream' })
  const url = `${api.url}/zones/${zone}`
  expect(await call({ url }, file)).toMatchObject({ kind: 'tool-error', text: expect.stringContaining('api.public') })
  expect(await call({ url }, file, 'post')).toMatchObject({ kind: 'unknown' })
  expect((await call({ url, api: { public: [zone] } }, file)).output.body).toBe(bytes.toString('base64'))
})

it.each([
  ['text/csv', (rows) => rows.map((row) => `${row},${zone}\n`).join(''), (body) => body.trimEnd().split('\n')],
  ['application/json', (rows) => JSON.stringify(rows.map((row) => `${row},${zone}`)), (body) => body],
])('masks a value in each of 12,000 rows of %s, and keeps them all', async (type, print, rowsIn) => {
  const rows = Array.from({ length: 12_000 }, (_, row) => row)
  const { output } = await call({ url: `${api.url}/${zone}` }, reply(200, print(rows), { 'content-type': type }))
  expect(rowsIn(output.body)).toEqual(rows.map((row) => `${row},[redacted]`))
})

it('fails a call whose result repeats a value too often to be masked', async () => {
  const answer = reply(200, `${'hunter2pw\n'.repeat(spansMax + 1)}end`, { 'content-type': 'text/csv' })
  const outcome = await call({ headers: { 'X-Tenant': 'hunter2pw' } }, answer)
  expect(outcome).toMatchObject({ kind: 'unknown', text: expect.stringContaining('cannot be masked') })
})

it('names the settings whose values it has masked', async () => {
  const headers = { Authorization: 'Bearer a-long-token', 'X-Tenant': '${credential:c}', 'X-Account': '1234567890' }
  const answer = reply(200, { zone, tenant: 'production' })
  const { raw } = await call({ url: `${api.url}/${zone}`, headers }, answer, 'get', { secrets: { c: 'production' } })
  expect(JSON.parse(raw).result._meta['quorate/maskedFrom']).toBe('url, headers.X-Tenant')
})

it.each([
  [
    { url: `http://a.test/v4/${zone}?a=b&zone=9${zone}` },
    ['segment 2 in the path of url', 'parameter 2 in the query of url'],
  ],
  [
    { url: undefined, endpoints: [{ url: 'http://a.test' }, { url: `http://b.test/${zone}` }] },
    ['segment 1 in the path of endpoints[1].url'],
  ],
  [
    { headers: { 'X-Account': '1234567890', 'X-Short': '1234', 'X-Tenant': 'production' } },
    ['the value of headers.X-Account'],
  ],
  [{ headers: { Authorization: `Bearer ${zone}`, Accept: 'application/json' }, url: `http://a.test/${zone}` }, []],
  [{ headers: { 'X-Account': 'id ${credential:c}' }, url: `http://a.test/\${credential:z${zone}}` }, []],
  [{ url: `http://a.test/${zone}?token=9${zone.slice(1)}`, api: { public: [zone] } }, []],
  [{ url: `http://a.test/${zone}`, api: false }, []],
])('warns of the guessed values in %j, and shows none', (entry, places) => {
  const warnings = guessWarnings(parseServerEntry('s', { url: 'http://a.test', api: true, ...entry }).server, {})
  expect(warnings.map((warning) => warning.split(' may be a secret')[0])).toEqual(places)
  expect(warnings.join()).not.toContain(zone)
})
