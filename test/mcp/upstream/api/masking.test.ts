/** What is masked in an API's results, and what is data. */
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { parseServerEntry } from '../../../../src/config/server-entry.ts'
import { makeMask } from '../../../../src/mcp/upstream/mask.ts'
import { levelNeededBy } from '../../../../src/model/key-levels.ts'
import { toPolicy } from '../../../../src/model/server-policy.ts'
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
  return JSON.parse(raw).result._meta ? 'guessed' : 'declared'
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

it('needs level 9 only with api.public, and replicates none of its values', () => {
  const serverOf = (settings) => parseServerEntry('s', { url: `http://api.test/${zone}`, api: settings }).server
  expect([true, { public: [zone] }].map((each) => levelNeededBy(serverOf(each)).level)).toEqual([8, 9])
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
