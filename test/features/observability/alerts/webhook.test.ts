import { once } from 'node:events'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { z } from 'zod'
import { masked } from '../../../../src/config/secret-keys.ts'
import { alertsSection } from '../../../../src/config/sections/alerts.ts'
import { notificationOf, repeatMsOf, testNotifications } from '../../../../src/features/observability/alerts/formats.ts'
import { postWebhook } from '../../../../src/features/observability/alerts/webhook.ts'

const routingKey = 'a1'.repeat(16)
const text = (max) =>
  z
    .string()
    .min(1)
    .max(max)
    .regex(/^\P{Cs}*$/u)
const event = { routing_key: z.literal(routingKey), dedup_key: text(255) }

/** What each service documents. Anything else gets a 400. */
const receivers = {
  slack: z.strictObject({ text: text(40_000).regex(/^[^<>]*$/), mrkdwn: z.boolean().optional() }),
  discord: z.strictObject({ content: text(2000), allowed_mentions: z.strictObject({ parse: z.tuple([]) }) }),
  alertmanager: z.array(
    z
      .strictObject({
        labels: z.object({ alertname: text(200) }).and(z.record(z.string().regex(/^[a-z_]\w*$/i), z.string().min(1))),
        annotations: z.record(z.string(), z.string()),
        startsAt: z.iso.datetime(),
        endsAt: z.iso.datetime(),
      })
      .refine(({ startsAt, endsAt }) => startsAt <= endsAt),
  ),
  pagerduty: z.union([
    z.strictObject({ ...event, event_action: z.literal('resolve') }),
    z.strictObject({
      ...event,
      event_action: z.literal('trigger'),
      client: z.string().optional(),
      payload: z.strictObject({
        summary: text(1024),
        source: text(255),
        severity: z.enum(['critical', 'error', 'warning', 'info']),
        timestamp: z.iso.datetime().optional(),
        component: z.string().optional(),
        class: z.string().optional(),
        custom_details: z.object({}).optional(),
      }),
    }),
  ]),
}

const server = createServer((req, res) => {
  void json(req).then((body) => {
    const name = req.url.split('/')[1]
    if (name === 'stalled') return res.writeHead(500).write('never ends')
    if (name === 'echo')
      return res.writeHead(404).end(`Cannot POST ${req.url}\n${String(req.headers['x-route'])} ${JSON.stringify(body)}`)
    const isValid = req.headers['content-type'] === 'application/json' && receivers[name].safeParse(body).success
    return isValid ? res.writeHead(202).end() : res.writeHead(400).end(`not a ${name} payload`)
  })
})
beforeAll(() => once(server.listen(0, '127.0.0.1'), 'listening'))
afterAll(() => void server.close())

const settings = (format, path = format, more = {}) =>
  alertsSection.parse({
    webhook: { url: `http://127.0.0.1:${server.address().port}/${path}`, format, routingKey, ...more },
  }).webhook
const post = (webhook, body) => postWebhook(webhook, body, new AbortController().signal)
const sender = { cluster: 'prod', node: 'n1' }
const now = 1_790_000_000_000
const firing = {
  rule: 'node_down',
  subject: 'n3',
  state: 'firing',
  severity: 'critical',
  message: 'down',
  since: now,
  resolvedAt: null,
}
const resolved = { ...firing, state: 'resolved', resolvedAt: now + 1000 }

it.each(Object.keys(receivers))('%s accepts its format and refuses the default', async (format) => {
  const webhook = settings(format)
  const alerts = [
    firing,
    resolved,
    { ...resolved, resolvedAt: now - 5000 },
    { ...firing, subject: 's'.repeat(300), message: '<!channel> @everyone *_'.repeat(400) },
    ...['', 'x'].map((shift) => ({ ...firing, message: shift + '😀'.repeat(3000) })),
  ]
  for (const body of [
    ...alerts.map((alert) => notificationOf(alert, sender, webhook, now)),
    ...testNotifications(sender, webhook, now),
  ])
    expect(await post(webhook, body)).toBeNull()
  expect(await post(webhook, notificationOf(firing, sender, settings('json'), now))).toMatchObject({
    reason: `HTTP 400: not a ${format} payload`,
    isPermanent: true,
  })
})

it('resolves an alert under the identity with which another node announced it', () => {
  const pair = (format) => [
    notificationOf(firing, sender, settings(format), now),
    notificationOf(resolved, { ...sender, node: 'n2' }, settings(format), now + 2000),
  ]
  const [[opened], [closed]] = pair('alertmanager')
  expect(closed.labels).toEqual(opened.labels)
  expect([opened, closed].map(({ endsAt }) => Date.parse(endsAt) - now)).toEqual([8 * 3_600_000, 1000])
  expect(repeatMsOf(settings('alertmanager'))).toBe(60_000)
  expect(pair('pagerduty')).toMatchObject([
    { event_action: 'trigger', dedup_key: 'prod/node_down/n3' },
    { event_action: 'resolve', dedup_key: 'prod/node_down/n3' },
  ])
})

it("keeps the webhook's credentials out of the receiver's explanation and the configuration", async () => {
  const webhook = settings('pagerduty', 'echo/hunter2hunter2?sig=swordfish9', {
    headers: { 'X-Route': 'Key opensesame' },
  })
  const { reason } = await post(webhook, { echoed: routingKey })
  expect(reason).toContain('HTTP 404: Cannot POST')
  for (const shown of [reason, JSON.stringify(masked({ webhook }, ['alerts'], new Map()))])
    expect(shown).not.toMatch(/hunter2|swordfish|opensesame|a1a1/)
})

it('does not wait for ever for an explanation', async () => {
  expect(await post(settings('json', 'stalled', { timeoutMs: 1000 }), {})).toMatchObject({ reason: 'HTTP 500' })
})

it('refuses the format pagerduty without a routing key', () => {
  expect(() => settings('pagerduty', 'pagerduty', { routingKey: null })).toThrow('needs routingKey')
})
