/** The operation that ends a protected server's claim to its names. */
import { z } from 'zod'
import { defineOperation } from '../../../operations/operation.ts'

export const serverFreeNames = defineOperation({
  name: 'server.free-names',
  summary: 'Let other servers have the tool and prompt names that a protected server has served',
  description: 'The server need not exist any more. Names that it still serves are reserved again.',
  method: 'DELETE',
  path: '/v1/servers/{name}/names',
  input: () => z.strictObject({ name: z.string().max(200) }),
  output: () =>
    z.object({ name: z.string(), freed: z.int().describe('How many names were reserved, over all endpoints.') }),
  permission: 'admin',
  mutates: true,
})
