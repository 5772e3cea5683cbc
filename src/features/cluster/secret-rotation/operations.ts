/** Operations on the cluster secret. */
import { z } from 'zod'
import { secretBytesMin } from '../../../model/cluster/handshake.ts'
import { defineOperation } from '../../../operations/operation.ts'

const secretBytesMax = 4096
const preparedBytesMax = 256 * 1024

export const secretView = z.lazy(() =>
  z.object({
    secretId: z.string().describe('A fingerprint of the secret in use'),
    nextSecretId: z.string().nullable().describe('Set while a rotation is in progress'),
    rotatedAt: z.int().nullable(),
    earlierSecretIds: z.array(z.string()).optional().describe('The fingerprints of retired secrets'),
    formerHolders: z
      .array(z.string())
      .optional()
      .describe('Nodes that were removed or replaced, and may have the newest secret'),
    canReplaceCa: z.boolean().optional().describe('Whether "secret.replace-ca" works in this cluster'),
    nodes: z.array(
      z.object({
        id: z.string(),
        state: z.enum(['pending', 'installed', 'current']).describe('An installed node holds both secrets'),
        reachable: z.boolean(),
      }),
    ),
  }),
)

export const secretStatus = defineOperation({
  name: 'secret.status',
  summary: 'Show which nodes hold the newest cluster secret',
  method: 'GET',
  path: '/v1/secret',
  input: () => z.strictObject({}),
  output: secretView,
  permission: 'read',
  mutates: false,
})

export const secretRotate = defineOperation({
  name: 'secret.rotate',
  summary: 'Start replacing the cluster secret on all nodes',
  method: 'POST',
  path: '/v1/secret/rotate',
  input: () =>
    z.strictObject({
      secret: z
        .string()
        .trim()
        .refine(
          (text) => Buffer.byteLength(text) >= secretBytesMin && Buffer.byteLength(text) <= secretBytesMax,
          `expected ${secretBytesMin} to ${secretBytesMax} bytes`,
        ),
      force: z.boolean().default(false).describe('Finish without unreachable nodes, which locks them out'),
    }),
  output: secretView,
  status: 202,
  permission: 'admin',
  mutates: true,
  deadline: true,
})

export const secretPrepareCa = defineOperation({
  name: 'secret.prepare-ca',
  summary: 'Make a new CA without using it',
  description: 'The caller can then trust it before "secret.replace-ca" puts it to use.',
  method: 'POST',
  path: '/v1/secret/ca/prepare',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      ca: z.string().describe('The certificate of the new CA.'),
      prepared: z.string().describe('The CA with its key, encrypted.'),
    }),
  permission: 'admin',
  mutates: true,
  deadline: true,
})

export const secretReplaceCa = defineOperation({
  name: 'secret.replace-ca',
  summary: 'Replace the CA of a cluster from "quorate create"',
  description: 'Every node replaces its certificate within seconds. Clients fail until they trust the new CA.',
  method: 'POST',
  path: '/v1/secret/ca',
  input: () =>
    z.strictObject({
      prepared: z.string().max(preparedBytesMax).optional().describe('From "secret.prepare-ca". Default: a new CA'),
    }),
  output: () => z.object({ ca: z.string().describe('The certificate of the new CA.') }),
  permission: 'admin',
  mutates: true,
  deadline: true,
})
