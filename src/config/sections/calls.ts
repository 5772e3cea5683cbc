/** The `calls` section: the record of recent calls. */
import { z } from 'zod'
import { flag, wholeNumber } from '../keys.ts'

export const callsSection = z.strictObject({
  enabled: flag({ default: true, about: 'keep a record of recent calls in memory' }),
  payloads: flag({ default: false, about: 'also keep arguments and results, masked and truncated' }),
  recentMax: wholeNumber({
    default: 1000,
    unit: 'calls',
    min: 1,
    max: 10_000,
    about: 'how many successful, failed and refused calls to keep of each',
  }),
})

export type CallsConfig = z.output<typeof callsSection>
