import { once } from 'node:events'
import { createServer } from 'node:http'
import { gzipSync } from 'node:zlib'
import { expect, it, onTestFinished } from 'vitest'
import { fetchOnce } from '../../../src/net/http-client/fetch-once.ts'

async function fetchCompressed(text, status = 200, encode = gzipSync) {
  const server = createServer((_, res) => res.writeHead(status, { 'content-encoding': 'gzip' }).end(encode(text)))
  onTestFinished(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return fetchOnce(`http://127.0.0.1:${server.address().port}/`, { purpose: 'test', timeoutMs: 30_000, bytesMax: 1000 })
}

it.each([200, 404])('reads a compressed response with the status %i', async (status) => {
  const response = await fetchCompressed('{"name":"é"}', status)
  expect([response.status, await response.json()]).toEqual([status, { name: 'é' }])
})

it.each([302, 401])('reads the status %i of an empty body that is said to be compressed', async (status) => {
  expect((await fetchCompressed('', status, String)).status).toBe(status)
})

it('refuses a compressed body that is cut off', async () => {
  await expect(fetchCompressed('{}', 200, (text) => gzipSync(text).subarray(0, -4))).rejects.toThrow('invalid response')
})

it('applies its limit to the decompressed size', async () => {
  await expect(fetchCompressed('a'.repeat(2000))).rejects.toThrow('UND_ERR_RES_EXCEEDED_MAX_SIZE')
})
