import { gzipSync } from 'node:zlib'
import { expect, it, onTestFinished } from 'vitest'
import { startAdmin } from './scripted.ts'

async function start(options = {}) {
  const admin = await startAdmin({}, options)
  onTestFinished(() => admin.stop())
  return `http://127.0.0.1:${admin.port}`
}

it('serves the whole dashboard in under 150 kB gzipped, with a strict policy', async () => {
  const response = await fetch(await start())
  expect(Object.fromEntries(response.headers)).toMatchObject({
    'content-type': 'text/html; charset=utf-8',
    'content-encoding': 'gzip',
  })
  const policy = response.headers.get('content-security-policy')
  expect(policy).toMatch(/default-src 'none'.*frame-ancestors 'none'/)
  expect(policy).not.toMatch(/unsafe-|\*|https?:/)
  expect(gzipSync(await response.text()).length).toBeLessThan(150_000)
})

it('revalidates by ETag, and compresses only on request', async () => {
  const url = await start()
  const plain = await fetch(url, { headers: { 'accept-encoding': 'gzip;q=0, identity' } })
  expect(plain.headers.has('content-encoding')).toBe(false)
  expect(await plain.text()).toContain('<title>Quorate')
  expect((await fetch(url, { headers: { 'if-none-match': plain.headers.get('etag') } })).status).toBe(304)
})

it('leaves / to a health check that is configured there', async () => {
  const url = await start({ health: { path: '/', status: 200, message: 'up' } })
  expect(await (await fetch(url)).text()).toBe('up')
  expect(await (await fetch(`${url}/index.html`)).text()).toContain('<title>Quorate')
})
