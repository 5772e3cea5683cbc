/** The `workflows` section: how long finished runs are kept. The leader's values apply. */
import { z } from 'zod'
import { wholeNumber } from '../keys.ts'

export const workflowsSection = z.strictObject({
  retentionMs: wholeNumber({
    default: 604_800_000,
    unit: 'ms',
    min: 1000,
    max: 315_360_000_000,
    about: 'time for which a finished run is kept',
  }),
  retainedRunsMax: wholeNumber({
    default: 2000,
    unit: 'runs',
    min: 1,
    max: 1_000_000,
    about: 'finished runs that are kept',
  }),
  retainedStepsMax: wholeNumber({
    default: 100_000,
    unit: 'steps',
    min: 1,
    max: 10_000_000,
    about: 'step records above which finished runs are deleted',
  }),
})
