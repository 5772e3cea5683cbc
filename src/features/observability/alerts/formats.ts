/** The request bodies of each `alerts.webhook.format`. */
import type { AlertsConfig } from '../../../config/sections/alerts.ts'
import type { Alert } from './operations.ts'

export type Sender = { readonly cluster: string; readonly node: string }
type Webhook = Pick<AlertsConfig['webhook'], 'format' | 'routingKey' | 'repeatIntervalMs'>
type Notice = Omit<Alert, 'rule' | 'severity'> & { readonly rule: string; readonly severity: string }
type Format = (notice: Notice, context: Sender & Webhook & { readonly now: number }) => object

export function notificationOf(alert: Notice, sender: Sender, webhook: Webhook, now: number): object {
  return formats[webhook.format](alert, { ...sender, ...webhook, now })
}

/** The posts of `alert test`. They show up at the receiver, and leave nothing open there. */
export function testNotifications(sender: Sender, webhook: Webhook, now: number): object[] {
  const { cluster, node } = sender
  const message = `test notification from node ${node}`
  const test = { rule: 'test', subject: node, message }
  const firing: Notice = { ...test, state: 'firing', severity: 'info', since: now, resolvedAt: null }
  const text = `[TEST] ${cluster}: ${message}`
  switch (webhook.format) {
    case 'json':
      return [{ dedupKey: dedupKeyOf(firing, cluster), ...test, state: 'resolved', cluster, node, text }]
    case 'slack':
      return [slackMessage(text)]
    case 'discord':
      return [discordMessage(text)]
    case 'alertmanager':
      // It expires by itself, but not before the default `group_wait` of 30 s is over.
      return [notificationOf(firing, sender, { ...webhook, repeatIntervalMs: 60_000 }, now)]
    case 'pagerduty':
      return [firing, { ...firing, state: 'resolved' as const }].map((each) =>
        notificationOf(each, sender, webhook, now),
      )
  }
}

/** Alertmanager forgets its alerts when it restarts and removes duplicates itself, so it gets them every minute. */
export function repeatMsOf({ format, repeatIntervalMs }: Webhook): number {
  return format === 'alertmanager' ? Math.min(repeatIntervalMs, 60_000) : repeatIntervalMs
}

const formats: Readonly<Record<Webhook['format'], Format>> = {
  json(alert, { cluster, node }) {
    const text = summaryOf({ ...alert, message: escapeSlack(alert.message) }, cluster)
    return { dedupKey: dedupKeyOf(alert, cluster), ...alert, cluster, node, text }
  },
  slack: (alert, { cluster }) => slackMessage(summaryOf(alert, cluster)),
  discord: (alert, { cluster }) => discordMessage(summaryOf(alert, cluster)),
  alertmanager({ rule, subject, severity, message, since, resolvedAt }, { cluster, node, repeatIntervalMs, now }) {
    // Without an end, Alertmanager would resolve a firing alert after its own `resolve_timeout`.
    const endsAt = Math.max(since, resolvedAt ?? now + 2 * Math.max(repeatIntervalMs, 60_000))
    return [
      {
        // Labels identify the alert, so they must not depend on the sender.
        labels: { alertname: rule, cluster, subject, severity, service: 'quorate' },
        annotations: { summary: message, node },
        startsAt: new Date(since).toISOString(),
        endsAt: new Date(endsAt).toISOString(),
      },
    ]
  },
  pagerduty(alert, { cluster, node, routingKey }) {
    const { rule, subject, state, severity, message, since } = alert
    const event = { routing_key: routingKey, dedup_key: cut(dedupKeyOf(alert, cluster), 255) }
    if (state === 'resolved') return { ...event, event_action: 'resolve' }
    const payload = {
      summary: cut(`${cluster} ${rule} ${subject}: ${message}`, 1024),
      source: cluster,
      severity,
      timestamp: new Date(since).toISOString(),
      component: subject,
      class: rule,
      custom_details: { message, node },
    }
    return { ...event, event_action: 'trigger', client: 'Quorate', payload }
  },
}

const dedupKeyOf = ({ rule, subject }: Notice, cluster: string): string => `${cluster}/${rule}/${subject}`

const summaryOf = ({ state, rule, subject, message }: Notice, cluster: string): string =>
  `[${state.toUpperCase()}] ${cluster} ${rule} ${subject}: ${message}`

/** Slack reads mentions and links between angle brackets. */
const escapeSlack = (text: string): string =>
  text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')

const slackMessage = (text: string): object => ({ text: escapeSlack(cut(text, 3000)), mrkdwn: false })

function discordMessage(text: string): object {
  const content = cut(text.replaceAll(/[\\*_~`|<>[\]#]/g, String.raw`\$&`), 2000)
  return { content, allowed_mentions: { parse: [] } }
}

/** Never splits a surrogate pair, which strict receivers refuse. */
function cut(text: string, lengthMax: number): string {
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax - 3).replace(/[\uD800-\uDBFF]$/, '')}...`
}
