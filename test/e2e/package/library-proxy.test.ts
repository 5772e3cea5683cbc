import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import { expect, it, onTestFinished, vi } from 'vitest'

const { DiscoveryDocumentCache } = createRequire(import.meta.url)('quorate/fastmcp')

it('fetches a document through a proxy in the built library', async () => {
  const proxy = createServer((request, response) => response.end(JSON.stringify({ asked: request.url })))
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    vi.unstubAllEnvs()
    proxy.close().closeAllConnections()
  })
  vi.stubEnv('http_proxy', `http://127.0.0.1:${proxy.address().port}`)
  vi.stubEnv('no_proxy', 'localhost')
  const url = 'http://127.0.0.2:2/document'
  expect(await new DiscoveryDocumentCache().get(url)).toEqual({ asked: url })
})
