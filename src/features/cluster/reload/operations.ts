/** The operation that reloads a node's configuration file. */
import { z } from 'zod'
import { nodeId } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'

const names = z.array(z.string())

export const configReload = defineOperation({
  name: 'config.reload',
  summary: "Read a node's configuration file again and apply its changes",
  description:
    'An invalid file changes nothing. If a key needs a restart, the other changes are applied and the response is a 409, whose `details` list the `keys` that wait and those that were `applied`.',
  method: 'POST',
  path: '/v1/config/reload',
  input: () => z.strictObject({ node: nodeId.optional().describe('Default: the node that receives the request.') }),
  output: () =>
    z.object({
      node: z.string().optional().describe('The node that reloaded. Absent up to 0.2.0.'),
      file: z.string(),
      added: names.describe('Servers that are new in the file.'),
      changed: names,
      removed: names,
      replacing: names
        .optional()
        .describe('Servers whose definition in the file is not in force yet, also from earlier reloads.'),
      settings: names.describe('Other keys that changed.'),
      warnings: names,
    }),
  permission: 'operate',
  mutates: true,
  audit: { isNeverBlocked: true },
  worksWithoutLeader: true,
})
