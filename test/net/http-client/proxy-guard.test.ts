// The resolver and both of undici's connecting classes are replaced: nothing in this file can open a connection.
import type { LookupFunction } from 'node:net'
import { expect, it, vi } from 'vitest'
import { guardedLookup } from '../../../src/features/servers/registry/guarded-lookup.ts'
import { openPool } from '../../../src/net/http-client/http-pool.ts'
import { proxyGuard } from '../../../src/net/http-client/proxy-guard.ts'

vi.mock('undici', async (original) => {
  const { Dispatcher } = await original()
  class Unconnected extends Dispatcher {
    dispatch() {
      throw new Error('passed to the proxy')
    }
  }
  return { EnvHttpProxyAgent: Unconnected, Pool: null }
})

it.each([
  [null, [{ address: 'fe80::7' }], 'link-local'],
  [null, [{ address: '127.0.0.1' }], 'passed to the proxy'],
  [new Error('ENOTFOUND'), [], 'passed to the proxy'],
])('checks a proxied host that resolves to %s %j', async (error, addresses, outcome) => {
  const origin = 'http://a.test'
  const guard = guardedLookup((_host, _options, done) => done(error, addresses))
  const pool = openPool(origin, {}, { HTTP_PROXY: 'http://proxy.test' }, guard)
  await expect(pool.request({ origin, path: '/', method: 'GET' })).rejects.toThrow(outcome)
})

it('notices a changed address without a lookup for every request', async () => {
  let now = 0
  const resolve = vi.fn<LookupFunction>((_host, _options, done) => done(null, now === 0 ? '127.0.0.1' : 'fe80::7'))
  const guard = proxyGuard('a.test', guardedLookup(resolve), { monotonic: () => now })
  const send = () => new Promise((done) => guard(() => done('sent'))({}, { onResponseError: () => done('refused') }))
  expect([await send(), await send()]).toEqual(['sent', 'sent'])
  now = 10_000
  await send()
  expect(await send()).toBe('refused')
  expect(resolve).toHaveBeenCalledTimes(2)
})
