import type { Metrics } from '../../../std/metrics.ts'
import type { AlertsConfig } from '../../../config/sections/alerts.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Timer } from '../../../std/clock.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { testNotifications } from './formats.ts'
import { alertKey, AlertTracker, type Condition } from './core/tracker.ts'
import { Notifier, type NotifierOptions } from './notifier.ts'
import { alertList, alertSchema, alertTest, type Alert } from './operations.ts'
import { postWebhook } from './webhook.ts'

/** Evaluates the rules on this node and reports the result. Nothing here uses Raft, so alerts work without a quorum. */
export class Alerts {
  readonly #options: AlertsOptions
  readonly #tracker = new AlertTracker()
  readonly #notifier: Notifier
  /** The last time at which this node had not caught up, and so could not see every problem. */
  #behindAtMs: number
  #timer: Timer

  constructor(options: AlertsOptions) {
    this.#options = options
    this.#behindAtMs = options.clock.monotonic()
    const count = registerMetrics(options.metrics, () => this.firing)
    this.#notifier = new Notifier({ ...options, count, settings: () => options.settings().webhook })
    this.#timer = this.#schedule()
    options.operations.register(alertList, ({ state, rule }) => ({
      alerts: [...this.#tracker.open, ...this.#tracker.resolved].filter(
        (alert) => (state === 'all' || alert.state === state) && (rule === undefined || alert.rule === rule),
      ),
    }))
    options.operations.register(alertTest, (_, { signal }) => this.#sendTest(signal))
  }

  get firing(): Alert[] {
    return this.#tracker.open.filter(({ state }) => state === 'firing')
  }

  /**
   * The firing alerts whose condition holds at this moment. The others only wait to be resolved, and would contradict a
   * status.
   */
  get current(): Alert[] {
    const { firing } = this
    if (firing.length === 0) return []
    const holding = new Map(this.#options.observe(this.#tracker.open).map((each) => [alertKey(each), each.message]))
    return firing.flatMap((alert) => {
      const message = holding.get(alertKey(alert))
      return message === undefined ? [] : [{ ...alert, message }]
    })
  }

  get warnings(): string[] {
    const { warnings, settings } = this.#options
    return [...this.#notifier.warnings, ...(warnings?.(settings().rules) ?? [])]
  }

  stop(): Promise<void> {
    this.#timer.cancel()
    return this.#notifier.stop()
  }

  #schedule(): Timer {
    const { clock, settings, log } = this.#options
    return clock.after(settings().intervalMs, () => {
      this.#timer = this.#schedule()
      try {
        this.#evaluate()
      } catch (error) {
        log.error('alert-evaluation-failed', { error })
      }
    })
  }

  #evaluate(): void {
    const { settings, observe, isSender, publish, clock, log } = this.#options
    const { enabled, rules, resolveAfterMs } = settings()
    const observed = enabled ? observe(this.#tracker.open) : []
    const conditions = observed.filter(
      // A newer node may report a rule that this one does not know.
      ({ rule, subject }) => rule in rules && rules[rule].enabled && !rules[rule].ignore.includes(subject),
    )
    const monotonicMs = clock.monotonic()
    const delays = { forMs: (rule: Alert['rule']) => rules[rule].forMs, resolveAfterMs }
    for (const alert of this.#tracker.update(conditions, delays, { now: clock.now(), monotonicMs })) {
      const { rule, subject, state, message } = alert
      log[state === 'firing' ? 'warn' : 'info'](`alert-${state}`, { rule, subject, message })
      publish(`alert-${state}`, alert)
    }
    const { open, resolved } = this.#tracker
    if (!this.#options.isCaughtUp()) this.#behindAtMs = monotonicMs
    this.#notifier.update({ open, resolved, isSender: isSender(), isWarm: monotonicMs - this.#behindAtMs >= warmUpMs })
  }

  async #sendTest(signal: AbortSignal): Promise<{ delivered: true }> {
    const { settings, sender, clock } = this.#options
    const { webhook } = settings()
    if (webhook.url === null)
      throw new OperatingError('not-configured', `node ${sender.node} has no alert webhook; set alerts.webhook.url`)
    for (const body of testNotifications(sender, webhook, clock.now())) {
      const failure = await postWebhook(webhook, body, signal)
      if (failure === null) continue
      const setting = failure.isPermanent
        ? `that the receiver takes alerts.webhook.format "${webhook.format}"`
        : 'alerts.webhook'
      throw new OperatingError('server-failed', `the alert webhook failed (${failure.reason}); check ${setting}`)
    }
    return { delivered: true }
  }
}

export type AlertsOptions = Omit<NotifierOptions, 'settings' | 'count'> & {
  readonly settings: () => AlertsConfig
  readonly observe: (open: readonly Alert[]) => readonly Condition[]
  /** The warnings of the status that use a rule's threshold. They also appear while alerts are off. */
  readonly warnings?: (rules: AlertsConfig['rules']) => readonly string[]
  readonly isSender: () => boolean
  readonly isCaughtUp: () => boolean
  readonly publish: (kind: string, alert: Alert) => void
  readonly operations: OperationRegistry
  readonly metrics: Metrics
}

const warmUpMs = 30_000

function registerMetrics(metrics: Metrics, firing: () => readonly Alert[]): NotifierOptions['count'] {
  metrics.gauge('quorate_alerts_firing', 'Firing alerts in the cluster, as this node sees them.', ['rule'], () =>
    alertSchema.shape.rule.options.map((rule) => [rule, firing().filter((alert) => alert.rule === rule).length]),
  )
  const notifications = metrics.eventCounter(
    'quorate_alert_notifications_total',
    'Webhook notifications that were delivered, failed and will be retried, or were dropped.',
    ['result'],
  )
  for (const result of ['delivered', 'failed', 'dropped']) notifications.inc({ result }, 0)
  return (result, amount) => notifications.inc({ result }, amount)
}
