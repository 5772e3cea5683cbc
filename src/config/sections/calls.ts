/** The `calls` section: the record of recent calls. */
import { z } from 'zod'
import { flag, wholeNumber } from '../keys.ts'

export const callsSection = z.strictObject({
  enabled: flag({ default: true, about: 'keep a record of recent calls' }),
  keepMs: wholeNumber({
    default: 7 * 86_400_000,
    unit: 'milliseconds',
    min: 0,
    max: 400 * 86_400_000,
    about: 'how far back calls are listed; 0 lists only those in memory, and stores no errors',
  }),
  payloads: flag({ default: false, about: 'also keep arguments and results in memory, masked and truncated' }),
  recentMax: wholeNumber({
    default: 1000,
    unit: 'calls',
    min: 1,
    max: 10_000,
    about: 'how many successful, failed and refused calls to keep in memory, of each',
  }),
})

export type CallsConfig = z.output<typeof callsSection>
