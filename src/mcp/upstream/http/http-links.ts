import { unreachable } from '../../../std/assert.ts'
import { HttpLink } from './http-link.ts'
import { HttpServer, type HttpServerOptions } from './http-server.ts'
import { InferredLink, type Inference } from './inferred-link.ts'
import type { LinkSource } from '../connection/link.ts'
import { SseLink } from './sse-link.ts'
import { ModernHttpTransport } from '../eras/http-transport.ts'

/** Opens links to an HTTP server, using the configured transport or the one that the first link detects. */
export function httpLinks(options: HttpServerOptions): LinkSource {
  const { transport } = options.link
  const inference: Inference = { isSse: false }
  let server: HttpServer | null = null
  return {
    open(events) {
      server ??= new HttpServer(options)
      switch (transport) {
        case 'streamable-http':
          return new HttpLink(options, server, events)
        case 'sse':
          return new SseLink(options, server, events)
        case 'inferred':
          return new InferredLink({ ...options, http: server, inference }, events)
        default:
          return unreachable(transport)
      }
    },
    openModern: (events) => new ModernHttpTransport(options, (server ??= new HttpServer(options)), events),
    check: (...request) => (server ??= new HttpServer(options)).check(...request),
    async close() {
      await server?.close()
    },
  }
}
