import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'
import { upgradeStates } from './core/readiness.ts'

/** Operations on the cluster's feature level. */
export const upgradeView = z.lazy(() =>
  z.object({
    featureLevel: z.int(),
    supportedLevel: z.int().describe('The highest level that the answering node supports'),
    nodes: z.array(
      z.object({
        id: z.string(),
        version: z.string().nullable(),
        supports: z.int().nullable(),
        heldAt: z.int().nullable(),
        state: z.enum(upgradeStates),
      }),
    ),
    nextSteps: z.array(z.string()),
  }),
)

export const upgradeStatus = defineOperation({
  name: 'upgrade.status',
  summary: 'Show the feature level and which nodes support the next one',
  method: 'GET',
  path: '/v1/upgrade',
  input: () => z.strictObject({}),
  output: upgradeView,
  permission: 'read',
  mutates: false,
})

export const upgradeFinalize = defineOperation({
  name: 'upgrade.finalize',
  summary: 'Raise a held feature level; this cannot be undone',
  method: 'POST',
  path: '/v1/upgrade/finalize',
  input: () => z.strictObject({}),
  output: upgradeView,
  permission: 'admin',
  mutates: true,
  deadline: true,
})
