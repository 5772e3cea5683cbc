/** One delivery to the alert webhook. */
import type { AlertsConfig } from '../../../config/sections/alerts.ts'
import { alertKey } from './core/tracker.ts'
import type { Alert } from './operations.ts'

export type Sender = { readonly cluster: string; readonly node: string }

/** `reason` never quotes the URL, whose path is often the credential. */
export type DeliveryFailure = { readonly reason: string; readonly isPermanent: boolean; readonly retryAfterMs: number }

export function notificationOf(alert: Alert, { cluster, node }: Sender): object {
  // Chat services show `text`, and read mentions and links between angle brackets.
  const message = alert.message.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
  const text = `[${alert.state.toUpperCase()}] ${cluster} ${alert.rule} ${alert.subject}: ${message}`
  return { dedupKey: `${cluster}/${alertKey(alert)}`, ...alert, cluster, node, text }
}

export function testNotification({ cluster, node }: Sender): object {
  const message = `test notification from node ${node}`
  return {
    dedupKey: `${cluster}/test/${node}`,
    rule: 'test',
    subject: node,
    state: 'resolved',
    message,
    cluster,
    node,
    text: `[TEST] ${cluster}: ${message}`,
  }
}

/** Resolves with null on a 2xx response. Redirects are not followed, so the headers reach only the configured host. */
export async function postWebhook(
  { url, headers, timeoutMs }: AlertsConfig['webhook'],
  body: object,
  signal: AbortSignal,
): Promise<DeliveryFailure | null> {
  const { openPool } = await import('../../../net/http-client/http-pool.ts')
  const { origin, pathname, search } = new URL(url ?? '')
  const pool = openPool(origin, { connectTimeout: timeoutMs, headersTimeout: timeoutMs }, process.env)
  const named = Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value] as const)
  try {
    const response = await pool.request({
      origin,
      path: pathname + search,
      method: 'POST',
      headers: { 'content-type': 'application/json', 'user-agent': 'quorate', ...Object.fromEntries(named) },
      body: JSON.stringify(body),
      signal,
    })
    response.body.on('error', () => undefined).resume()
    const status = response.statusCode
    if (status < 300) return null
    const retryAfterMs = Number(response.headers['retry-after']) * 1000 || 0
    return { reason: `HTTP ${status}`, isPermanent: bodyRefusals.includes(status), retryAfterMs }
  } catch (error) {
    return { reason: (error as NodeJS.ErrnoException).code ?? 'request failed', isPermanent: false, retryAfterMs: 0 }
  } finally {
    await pool.destroy()
  }
}

/** These concern one notification, which must not block the rest. Others, such as 401, end once the settings are fixed. */
const bodyRefusals = [400, 409, 413, 422]
