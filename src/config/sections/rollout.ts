/** The `rollout` key of a server. */
import { z } from 'zod'
import { defaultRolloutSettings as defaults, type RolloutSettings } from '../../model/server/rollout-settings.ts'
import { oneOf, structure, text, wholeNumber } from '../keys.ts'

const duration = { unit: 'ms', min: 0, max: 86_400_000 }

const settings = z.strictObject({
  parallel: wholeNumber({
    default: defaults.parallel,
    unit: 'replicas',
    min: 1,
    max: 1000,
    about: 'replicas that are replaced at a time',
  }),
  healthyMs: wholeNumber({ default: defaults.healthyMs, ...duration, about: 'time a new process must stay healthy' }),
  drainMs: wholeNumber({ default: defaults.drainMs, ...duration, about: 'time an old process keeps its sessions' }),
  onFailure: text<RolloutSettings['onFailure']>({
    default: defaults.onFailure,
    about: 'what happens when a new process fails',
    ...oneOf(['rollback', 'pause']),
  }),
})

export const rolloutKey = structure(settings.nullable().default(null), {
  about: 'how a changed definition replaces the running one',
  expected: 'a map such as {parallel: 1, healthyMs: 5000, drainMs: 30000, onFailure: rollback}',
})
