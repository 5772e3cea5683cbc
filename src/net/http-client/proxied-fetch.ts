import { Agent, fetch as fetchWithAgent } from 'undici'
import { openPool } from './http-pool.ts'
import { proxyAdvice } from './proxy-advice.ts'
import { proxyVariable } from './proxy-settings.ts'

/**
 * A GET like that of `fetch`, through the proxy settings. Without them it is the global `fetch`, which a program may
 * replace.
 */
export async function proxiedFetch(url: string, signal: AbortSignal): Promise<Response> {
  const { env } = process
  if (proxyVariable(env, 'https_proxy') + proxyVariable(env, 'http_proxy') === '') return fetch(url, { signal })
  // A redirect may lead to an origin with other settings.
  const dispatcher = new Agent({ factory: (origin) => openPool(String(origin), {}, env) })
  try {
    return await fetchWithAgent(url, { signal, dispatcher })
  } catch (error) {
    // Callers recognize a timeout or a cancellation by the error itself.
    if (!signal.aborted && error instanceof Error && URL.canParse(url))
      error.message += proxyAdvice(url, env, error.cause)
    throw error
  } finally {
    // Closing waits for the body.
    dispatcher.close().catch(() => {})
  }
}
