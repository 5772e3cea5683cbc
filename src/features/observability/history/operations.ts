/** The operation that reads metric history. */
import { z } from 'zod'
import { integerBetween, nodeId, timeInput, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { metricNames } from './core/metrics.ts'

const timeForms = 'Milliseconds since the Unix epoch, an ISO 8601 time, or an age such as `15m`, `6h` or `30d`.'

const series = z.lazy(() =>
  z.object({
    metric: z.enum(metricNames),
    unit: z.enum(['calls/s', 'ratio', 'ms', 'cores', 'bytes', 'calls', 'amount']),
    node: z.string().nullable(),
    server: z.string().nullable(),
    resource: z.string().nullable().describe('A name in node.capacity. Amounts of `memory` are bytes.'),
    values: z.array(z.number().nullable()).describe('One for each of `times`; null where nothing was recorded.'),
  }),
)

export const historyShow = defineOperation({
  name: 'history.show',
  summary: 'Read time series of throughput, errors, latency and resource use',
  method: 'GET',
  path: '/v1/history',
  input: () =>
    z.strictObject({
      metric: z
        .array(z.enum(metricNames))
        .min(1)
        .default(['throughput', 'error_rate', 'latency_p95', 'cpu', 'memory'])
        .describe('Repeat the parameter for several metrics.'),
      from: timeInput.optional().describe(`${timeForms} Default: 15 minutes before \`to\`.`),
      to: timeInput.optional().describe(`${timeForms} Default: now.`),
      stepMs: integerBetween(1, 2_592_000_000).optional().describe('Rounded up to a multiple of a stored resolution.'),
      by: z.enum(['cluster', 'node', 'server']).default('cluster'),
      node: nodeId.optional(),
      server: z.string().min(1).max(256).optional(),
    }),
  output: () =>
    z.object({
      from: timestamp,
      to: timestamp,
      stepMs: z.int(),
      times: z.array(timestamp).describe('The start of each step.'),
      series: z.array(series),
      unreachable: z.array(z.string()).describe('The nodes whose share is missing.'),
    }),
  permission: 'read',
  mutates: false,
})

export type HistoryInput = z.output<typeof historyShow.input>
export type HistoryView = View<typeof historyShow.output>
