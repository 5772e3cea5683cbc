import type { LookupFunction } from 'node:net'
import type { Readable } from 'node:stream'
import { EnvHttpProxyAgent, Pool, type Dispatcher } from 'undici'
import { invalidProxy, proxyFor, type Environment } from './proxy-settings.ts'
import { realClock } from '../../std/clock.ts'
import { proxyGuard } from './proxy-guard.ts'
import type { Sender } from './sender.ts'

/**
 * Opens a connection pool for one origin, through the proxy that the environment names for it. `guard` checks a proxied
 * host.
 */
export function openPool(origin: string, given: Pool.Options, env: Environment, guard?: LookupFunction): Dispatcher {
  // With HTTP/2, undici may send a request again after the server has turned it away.
  const options = { ...given, allowH2: false }
  const proxy = proxyFor(origin, env)
  if (proxy === null) return new Pool(origin, options)
  const host = new URL(origin).hostname.replace(/^\[(.*)\]$/, '$1')
  try {
    const agent = new EnvHttpProxyAgent({
      ...options,
      // The tunnel replaces `connect`, so its certificate authorities are passed on separately.
      ...(typeof options.connect === 'object' && { requestTls: options.connect }),
      httpProxy: proxy,
      httpsProxy: proxy,
      noProxy: '',
      // Proxies commonly allow CONNECT only to port 443, so plain HTTP is forwarded instead of tunnelled.
      proxyTunnel: false,
      factory: (target, own) => new Pool(target, { ...options, ...(own as Pool.Options) }),
    })
    return guard === undefined ? agent : agent.compose(proxyGuard(host, guard, realClock))
  } catch {
    // Bypassing a mistyped proxy would defeat it. The value may hold a password, so it is not quoted.
    const error = Object.assign(new Error('invalid proxy'), { code: invalidProxy })
    return new Pool(origin, { connect: (_, done) => queueMicrotask(() => done(error, null)) })
  }
}

/** Also sends a request's `stream`. undici takes any async iterable, although its types name only streams. */
export function withStreams(pool: Dispatcher): Sender {
  return {
    dispatch(request, handler) {
      const { stream } = request
      if (stream === undefined) return pool.dispatch(request, handler)
      const headers = { ...request.headers, 'content-length': String(stream.bytes) }
      return pool.dispatch({ ...request, headers, body: stream as unknown as Readable }, handler)
    },
    destroy: () => pool.destroy(),
  }
}
