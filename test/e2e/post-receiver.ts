import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'

/**
 * A webhook or collector on loopback. It answers with `status`, and keeps the posts that it accepts. With `path`,
 * others get 404.
 */
export async function startReceiver(path?: string) {
  const receiver = {
    url: '',
    status: 200,
    refused: 0,
    posts: [],
    stop: () => server.close().closeAllConnections(),
  }
  const server = createServer((req, res) => {
    const answer = (body) => {
      if (path !== undefined && req.url !== path) return void res.writeHead(404).end()
      if (receiver.status === 200) receiver.posts.push({ path: req.url, headers: req.headers, body })
      else receiver.refused += 1
      res.writeHead(receiver.status).end()
    }
    buffer(req).then(answer, () => res.destroy())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  receiver.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return receiver
}
