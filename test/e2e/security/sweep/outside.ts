/** All that the nodes contact over HTTP: an MCP server, an API, an issuer and receivers. Each quotes what it is sent. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { answer, lineOf, quoteOf } from '../../../fixtures/quoting.mjs'
import { planted } from './plants.ts'

/** `record` gets the bodies of alert notifications and traces. */
export async function startOutside(record: (output: string, text: string) => void) {
  const quotes = new Set<string>()
  function serve({ url, method, headers }, body: string, response) {
    const login = atob(/^Basic (.*)/.exec(headers.authorization ?? '')?.[1] ?? '')
    const [, service] = url.split(/[/?]/)
    const quote = quoteOf([
      url,
      headers,
      decodeURIComponent(login),
      service === 'refuse' && decodeURIComponent(body.replaceAll(/%(?![\da-f]{2})/gi, '')),
    ])
    quotes.add(quote)
    const send = (status, value, more = {}) =>
      response.writeHead(status, quote, { 'content-type': 'application/json', ...more }).end(JSON.stringify(value))
    if (service === 'notices' || service === 'traces') record(service, body)
    if (service === 'token') return send(200, { access_token: planted['oauth-token'], token_type: 'Bearer' })
    if (!/planted/i.test(quote)) return send(401, {}, { 'www-authenticate': 'Bearer' })
    if (service === 'api') {
      const link = `/elsewhere/${encodeURIComponent(quote)}`
      const status = Number(/status=(\d+)/.exec(url)?.[1] ?? 200)
      return send(status, { quote, [quote]: 1 }, { etag: quote, location: link, link: `<?q=${link}>; rel="next"` })
    }
    if (service !== 'mcp') return send(400, { error: quote, error_description: quote, message: quote })
    if (method !== 'POST') return send(405, { quote })
    const message = JSON.parse(body)
    if (message.id === undefined) return response.writeHead(202).end()
    const events = answer(message, quote).map((each) => `data: ${lineOf(each)}\n\n`)
    return response.writeHead(200, { 'content-type': 'text/event-stream' }).end(events.join(''))
  }
  const server = createServer((request, response) => {
    text(request).then(
      (body) => serve(request, body, response),
      () => response.destroy(),
    )
  })
  server.keepAliveTimeout = 0
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    quotes,
    stop: () => new Promise((resolve) => server.close(resolve).closeAllConnections()),
  }
}
