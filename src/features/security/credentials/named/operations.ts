/** Operations on stored credentials. None of them returns a value. */
import { z } from 'zod'
import { credentialNamePattern, credentialNameRule } from '../../../../model/server/credential-references.ts'
import { timestamp } from '../../../../operations/fields.ts'
import { defineOperation } from '../../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../../operations/paging.ts'

export const credentialLengthMax = 32_768

const name = z.string().refine((text) => credentialNamePattern.test(text), `expected ${credentialNameRule}`)

const credential = z.object({
  name: z.string(),
  personal: z.boolean(),
  owner: z.string().nullable().describe('The principal that set it.'),
  status: z.enum(['set', 'missing']).describe('`missing`: a server refers to it, but it has no value.'),
  setAt: timestamp.nullable(),
  servers: z.array(z.string()).describe('The servers that use it.'),
})

export const credentialSet = defineOperation({
  name: 'credential.set',
  summary: 'Store a credential, and roll the servers that use it',
  method: 'PUT',
  path: '/v1/credentials/{name}',
  input: () =>
    z.strictObject({
      name,
      value: z
        .string()
        .refine(
          (text) => text !== '' && text.length <= credentialLengthMax && !/[\0\p{Cs}]/u.test(text),
          `expected text of 1 to ${credentialLengthMax} characters, without NUL`,
        ),
      ifSetAt: z
        .int()
        .min(0)
        .optional()
        .describe('Apply only if it still has this `setAt`; 0 means that it must not be set.'),
      servers: z
        .array(z.string().max(48))
        .max(100)
        .optional()
        .describe(
          'Registered servers that may receive the value under their present definition, besides those that already do.',
        ),
    }),
  output: () => credential.extend({ changed: z.boolean().describe('False if it already had this value.') }),
  permission: 'operate',
  mutates: true,
  audit: { hidesArguments: true },
})

export const credentialDelete = defineOperation({
  name: 'credential.delete',
  summary: 'Delete a credential, and stop the servers that use it',
  method: 'DELETE',
  path: '/v1/credentials/{name}',
  input: () => z.strictObject({ name }),
  output: () => z.object({ name: z.string(), deleted: z.literal(true), servers: z.array(z.string()) }),
  permission: 'operate',
  mutates: true,
})

export const credentialList = defineOperation({
  name: 'credential.list',
  summary: 'List credentials, their owners and the servers that use them',
  description: "Shared credentials need the `read` permission, and other principals' personal ones need `admin`.",
  method: 'GET',
  path: '/v1/credentials',
  input: () => z.strictObject(pageInput),
  output: () => z.object({ credentials: z.array(credential), ...pageOutput }),
  permission: 'discover',
  mutates: false,
})
