/** Operations on the caller's own credentials. Every role has them, and none of them returns a value. */
import { z } from 'zod'
import { timestamp } from '../../../../operations/fields.ts'
import { defineOperation } from '../../../../operations/operation.ts'
import { credentialDelete, credentialSet } from '../named/operations.ts'

const personal = z
  .boolean()
  .refine((flag) => flag, 'leave it out for a shared credential')
  .describe("Selects the caller's own credential.")

export const personalCredentialSet = defineOperation({
  name: 'credential.setPersonal',
  summary: "Store the caller's own credential",
  method: 'PUT',
  path: '/v1/credentials/{name}',
  selectedBy: 'personal',
  query: ['personal'],
  input: () => credentialSet.input.extend({ personal }),
  output: () =>
    credentialSet.output.extend({
      withheldFrom: z
        .array(z.string())
        .describe('Servers that refer to it, but receive it only if `servers` names them.'),
    }),
  permission: 'discover',
  mutates: true,
  audit: { hidesArguments: true },
})

export const personalCredentialDelete = defineOperation({
  name: 'credential.deletePersonal',
  summary: "Delete the caller's own credential",
  method: 'DELETE',
  path: '/v1/credentials/{name}',
  selectedBy: 'personal',
  input: () => credentialDelete.input.extend({ personal }),
  output: credentialDelete.output,
  permission: 'discover',
  mutates: true,
})

export const connectionList = defineOperation({
  name: 'connection.list',
  summary: "List the servers that use the caller's own accounts, and what each still needs",
  method: 'GET',
  path: '/v1/connections',
  input: () =>
    z.strictObject({
      for: z.string().max(64).optional().describe('From a link to connect. Any other principal is denied.'),
    }),
  output: () =>
    z.object({
      connections: z.array(
        z.object({
          server: z.string(),
          isConnected: z.boolean(),
          login: z
            .object({
              status: z.enum(['none', 'active', 'login-required', 'unknown']),
              issuer: z.string().nullable(),
              reason: z.string().nullable().describe('Why the login ended, or why its status is unknown.'),
            })
            .nullable()
            .describe('Null if the server needs no login.'),
          credentials: z.array(
            z.object({
              name: z.string(),
              setAt: timestamp.nullable().describe('Null unless it is set for this server.'),
            }),
          ),
        }),
      ),
    }),
  permission: 'discover',
  mutates: false,
})
