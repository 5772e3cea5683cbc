import { replay } from '../replay.ts'
import type { QuorateNode } from './types.ts'

/** Adapts the node's request listener to a host application. */
export function embeddedHandlers(handle: QuorateNode['handler']): Pick<QuorateNode, 'handler' | 'handlerAt'> {
  const handler: QuorateNode['handler'] = (request, response) => {
    if (!response.destroyed) handle(request.readableEnded ? replay(request) : request, response)
  }
  return {
    handler,
    handlerAt(given) {
      if (!given.startsWith('/')) throw new TypeError(`handlerAt: the prefix must start with "/", as in "/${given}"`)
      const prefix = given.replace(/\/$/, '')
      return (request, response, next = () => void response.writeHead(404).end()) => {
        const { url = '' } = request
        const rest = url.slice(prefix.length)
        if (!url.startsWith(prefix) || !/^(?:[/?]|$)/.test(rest)) return next()
        // Express also keeps the whole URL in `originalUrl`.
        handler(Object.assign(request, { originalUrl: url, url: rest.startsWith('/') ? rest : `/${rest}` }), response)
      }
    },
  }
}
