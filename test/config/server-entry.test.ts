import { expect, it } from 'vitest'
import { loadConfigObject } from '../../src/config/load.ts'
import { parseServerEntry } from '../../src/config/server-entry.ts'

const url = 'http://127.0.0.1:9/mcp'
const scope = { env: { ALLOWED: 'yes', PRIVATE: 'no' }, allowEnv: ['ALLOWED'] }

it('inherits policies key by key and keeps variables out of the stored form', () => {
  const { orchestration } = loadConfigObject(
    { orchestration: { healthCheck: { intervalMs: 700 } } },
    { needsSecret: false },
  ).config
  const entry = {
    endpoints: [{ url }],
    headers: { A: '${ALLOWED}' },
    healthCheck: { timeoutMs: 300 },
    timeoutMs: 90_000,
    tools: { train: { resources: { memory: '1KiB' } } },
  }
  const { server, written } = parseServerEntry('s', entry, { ...scope, orchestration })
  expect(written).toEqual(entry)
  expect(server).toMatchObject({
    link: { url, headers: { A: 'yes' } },
    endpoints: [{ url, weight: 1, tier: 'primary' }],
    healthCheck: { intervalMs: 700, timeoutMs: 300 },
    startTimeoutMs: 90_000,
    tools: { train: { resources: { memory: 1024 } } },
  })
})

it.each([
  [{ url, headers: { A: '${PRIVATE:-x}' } }, 'headers.A: environment variable PRIVATE is not listed'],
  [{ url, bearer_token_env_var: 'PRIVATE' }, 'PRIVATE is not listed'],
  [{ url: `${url}/\${userHome}` }, 'userHome is not listed'],
  [{ command: 'x', envFile: '.env' }, 'envFile: only allowed in a configuration file'],
  [{ command: 'a', package: { includes: ['build'] } }, 'package.includes: unknown key; did you mean include?'],
  [{ command: 'a', volume: { colour: 1 } }, 'volume.colour: unknown key; expected one of bytesMax'],
  [{ endpoints: [{ url, tier: 'last' }] }, 'endpoints[0].tier: expected one of primary'],
  [{ endpoints: [{}] }, 'endpoints[0].url: expected an http'],
  [{ url, retry: { maxAttempts: 0 } }, 'retry.maxAttempts: expected a whole number'],
  [{ url, tools: { a: { readonly: true } } }, 'did you mean readOnly?'],
  [null, 'needs command'],
  ['text', 'expected a map'],
])('rejects %j', (entry, message) => {
  expect(() => parseServerEntry('s', entry, scope)).toThrow(
    expect.objectContaining({ code: 'bad-request', message: expect.stringContaining(message) }),
  )
})

it.each([
  [{ denny: null }, 'did you mean deny'],
  [{ placement: { where: { node: null } } }, 'got nothing'],
])('rejects %j, which a file only warns about', (keys, error) => {
  expect(() => parseServerEntry('s', { url, ...keys })).toThrow(error)
})
