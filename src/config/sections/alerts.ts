/** The `alerts` section: rules, thresholds and the webhook. */
import { z } from 'zod'
import { filled, flag, oneOf, optionalText, structure, text, textList, textMap, wholeNumber } from '../keys.ts'
import { targetHeaders, targetUrl } from './http-target.ts'

const monthMs = 2_592_000_000

function milliseconds(value: number, about: string, min = 0, max = monthMs): ReturnType<typeof wholeNumber> {
  return wholeNumber({ default: value, unit: 'ms', min, max, about })
}

function commonKeys(forMs: number): {
  enabled: ReturnType<typeof flag>
  forMs: ReturnType<typeof wholeNumber>
  ignore: ReturnType<typeof textList>
} {
  return {
    enabled: flag({ default: true, about: 'evaluate this rule' }),
    forMs: milliseconds(forMs, 'how long the condition must hold before the alert fires'),
    ignore: textList({
      about: 'subjects for which this rule never fires',
      ...filled,
      expected: 'a list of names, for example [n3]',
    }),
  }
}

const highLatency = z.strictObject({
  ...commonKeys(30_000),
  thresholdMs: milliseconds(5000, 'highest acceptable p95 latency', 1),
  windowMs: milliseconds(60_000, 'period over which latency is measured', 2000, 300_000),
  callsMin: wholeNumber({
    default: 5,
    unit: 'calls',
    min: 1,
    max: 1e9,
    about: 'fewest calls in the window that count',
  }),
  servers: structure(z.record(z.string(), milliseconds(5000, 'threshold of one server', 1)).default({}), {
    about: 'thresholds of single servers',
    expected: 'a map of server names to milliseconds, for example {compute: 600000}',
  }),
})

const resourceExhaustion = z.strictObject({
  ...commonKeys(60_000),
  thresholdPercent: wholeNumber({
    default: 90,
    unit: 'percent',
    min: 1,
    max: 100,
    about: 'use at which a resource counts as exhausted',
  }),
  diskFreeBytesMin: wholeNumber({
    default: 2 ** 30,
    unit: 'bytes',
    min: 0,
    max: 2 ** 50,
    about: 'least acceptable free disk space',
  }),
})

const undoneWork = z.strictObject({
  ...commonKeys(30_000),
  windowMs: milliseconds(86_400_000, 'how long a burst counts after its last event', 1000),
})

const rules = z.strictObject({
  no_quorum: z.strictObject(commonKeys(5000)).prefault({}),
  node_down: z.strictObject(commonKeys(10_000)).prefault({}),
  link_down: z.strictObject(commonKeys(30_000)).prefault({}),
  server_down: z.strictObject(commonKeys(10_000)).prefault({}),
  server_calls_failing: z.strictObject(commonKeys(0)).prefault({}),
  data_at_risk: z.strictObject(commonKeys(30_000)).prefault({}),
  high_latency: highLatency.prefault({}),
  resource_exhaustion: resourceExhaustion.prefault({}),
  volume_full: z
    .strictObject({
      ...commonKeys(0),
      thresholdPercent: wholeNumber({
        default: 90,
        unit: 'percent',
        min: 1,
        max: 100,
        about: 'use at which a volume counts as full',
      }),
    })
    .prefault({}),
  volume_failing: z.strictObject(commonKeys(0)).prefault({}),
  processes_evicted: z
    .strictObject({ ...commonKeys(0), windowMs: milliseconds(600_000, 'how long an eviction counts', 1000) })
    .prefault({}),
  node_overloaded: z
    .strictObject({ ...commonKeys(0), windowMs: milliseconds(60_000, 'how long a refusal counts', 1000) })
    .prefault({}),
  reload_failed: z.strictObject(commonKeys(0)).prefault({}),
  clock_skew: z.strictObject(commonKeys(10_000)).prefault({}),
  disk_slow: z.strictObject(commonKeys(10_000)).prefault({}),
  backup_failed: z.strictObject(commonKeys(0)).prefault({}),
  certificate_expiring: z
    .strictObject({
      ...commonKeys(0),
      thresholdMs: milliseconds(monthMs, 'how long before its end a certificate counts', 0, 12 * monthMs),
    })
    .prefault({}),
  approval_pending: z.strictObject(commonKeys(0)).prefault({}),
  compensation_failed: z.strictObject(commonKeys(0)).prefault({}),
  run_failed: z
    .strictObject({
      ...commonKeys(0),
      failuresMin: wholeNumber({
        default: 1,
        unit: 'runs',
        min: 1,
        max: 1000,
        about: 'fewest failed runs in a row that count',
      }),
      windowMs: milliseconds(86_400_000, 'how long a failed run counts', 1000),
    })
    .prefault({}),
  webhook_run_failed: undoneWork.prefault({}),
  delivery_lost: undoneWork.prefault({}),
  schedule_skipped: z
    .strictObject({
      ...commonKeys(0),
      skipsMin: wholeNumber({
        default: 10,
        unit: 'times',
        min: 1,
        max: 1e9,
        about: 'fewest overlaps in a row that count',
      }),
      thresholdMs: milliseconds(900_000, 'time after which fewer overlaps count too'),
    })
    .prefault({}),
  items_failed: z.strictObject(commonKeys(0)).prefault({}),
  keys_failed: z.strictObject(commonKeys(0)).prefault({}),
  run_stuck: z
    .strictObject({
      ...commonKeys(0),
      thresholdMs: milliseconds(3_600_000, 'longest acceptable time without progress', 1),
    })
    .prefault({}),
})

const formats = ['json', 'slack', 'discord', 'alertmanager', 'pagerduty'] as const

const webhook = z
  .strictObject({
    url: optionalText({ about: 'where to post alerts', ...targetUrl }),
    format: text<(typeof formats)[number]>({
      ...oneOf(formats),
      default: 'json',
      about: 'the body that the receiver expects',
    }),
    routingKey: optionalText({ about: 'the integration key for the format pagerduty', ...filled }),
    headers: textMap({ about: 'headers of each post', ...targetHeaders }),
    timeoutMs: milliseconds(10_000, 'time allowed for one post', 100, 120_000),
    repeatIntervalMs: milliseconds(14_400_000, 'how often a firing alert is posted again', 1000),
  })
  .superRefine(({ url, format, routingKey }, context) => {
    if (url !== null && format === 'pagerduty' && routingKey === null)
      context.addIssue({
        code: 'custom',
        path: ['format'],
        message: 'pagerduty needs routingKey, the integration key of an Events API v2 integration',
      })
  })

export const alertsSection = z.strictObject({
  enabled: flag({ default: true, about: 'evaluate alert rules' }),
  intervalMs: milliseconds(2000, 'how often the rules are evaluated', 50, 60_000),
  resolveAfterMs: milliseconds(5000, 'how long a condition must be absent before its alert resolves'),
  rules: rules.prefault({}),
  webhook: webhook.prefault({}),
})

export type AlertsConfig = z.output<typeof alertsSection>
export type AlertRules = AlertsConfig['rules']
