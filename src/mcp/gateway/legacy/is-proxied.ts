import type { IncomingMessage } from 'node:http'

/** Whether a request shows signs of a reverse proxy. Clients control these signs, so they must not grant anything. */
export function isProxied(request: IncomingMessage): boolean {
  const { headers, httpVersion, socket } = request
  // An application that embeds the node has stripped a path prefix.
  if ('originalUrl' in request && request.originalUrl !== request.url) return true
  if (httpVersion === '1.0' || Object.keys(headers).some((name) => proxyHeader.test(name))) return true
  const port = /:(\d+)$/.exec(headers.host ?? '')?.[1]
  return !(port === undefined ? [80, 443] : [Number(port)]).includes(socket.localPort ?? 0)
}

const proxyHeader = /^(?:forwarded$|via$|x-forwarded-|x-real-ip$)/
