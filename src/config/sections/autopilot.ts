/** The `autopilot` section: automatic promotion, demotion and removal of members, and the leader's place. */
import { z } from 'zod'
import { flag, wholeNumber } from '../keys.ts'

export const autopilotSection = z.strictObject({
  deadVoterMs: wholeNumber({
    default: 60_000,
    unit: 'ms',
    min: 1000,
    max: 604_800_000,
    about: 'time before a voter that is down loses its vote',
  }),
  removeAfterMs: wholeNumber({
    default: 604_800_000,
    unit: 'ms',
    min: 1000,
    max: 315_360_000_000,
    about: 'time before a member that is down is removed',
  }),
  moveLeader: flag({ default: true, about: 'move leadership to a voter that is nearer to the others' }),
  stabilizationMs: wholeNumber({
    default: 2000,
    unit: 'ms',
    min: 100,
    max: 3_600_000,
    about: 'time that a node must be healthy before promotion',
  }),
})
