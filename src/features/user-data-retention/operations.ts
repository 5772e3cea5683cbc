/** Operations that bring users' files back. */
import { z } from 'zod'
import { timestamp } from '../../operations/fields.ts'
import { defineOperation } from '../../operations/operation.ts'
import { pageInput, pageOutput } from '../../operations/paging.ts'

const dryRun = z.boolean().optional().describe('Show what would happen, and change nothing.')
const warnings = z.array(z.string())
const isComplete = z.boolean().describe('False if files have stayed behind, or a node did not answer. See `warnings`.')

export const removedServerList = defineOperation({
  name: 'removed-server.list',
  summary: 'List the removed servers that can be restored',
  method: 'GET',
  path: '/v1/removed-servers',
  input: () => z.strictObject(pageInput),
  output: () =>
    z.object({
      servers: z.array(
        z.object({
          name: z.string(),
          id: z.int().describe('Tells apart the removals of one name.'),
          removedAt: timestamp,
          removedBy: z.string().nullable(),
          keptUntil: timestamp.describe('It is kept longer if the cluster is stopped meanwhile.'),
          users: z.int().describe('How many users have files in its homes and package, or a volume under its name.'),
          hasSharedFiles: z.boolean(),
          isAddedAgain: z.boolean().describe('Whether another server has its name now.'),
        }),
      ),
      unreachable: z.array(z.string()).describe('Nodes that did not answer, and whose files are not counted.'),
      ...pageOutput,
    }),
  permission: 'read',
  mutates: false,
})

export const serverRestore = defineOperation({
  name: 'server.restore',
  summary: "Bring a removed server back with its users' files",
  description:
    'If the name was added again, the present server is restarted with the files instead. No file is overwritten.',
  method: 'POST',
  path: '/v1/servers/{name}/restore',
  input: () =>
    z.strictObject({
      name: z.string(),
      id: z.int().optional().describe('Which removal to undo. Default: the last.'),
      intoRevision: z
        .int()
        .optional()
        .describe('Needed if the name was added again: the revision of the server that gets the files.'),
      dryRun,
    }),
  output: () =>
    z.object({
      name: z.string(),
      id: z.int(),
      into: z
        .object({ revision: z.int(), authors: z.array(z.string()) })
        .nullable()
        .describe('The present server, if the name was added again.'),
      isComplete,
      warnings,
    }),
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
})

const person = z.string().min(1).max(1024)
const auditedPairsMax = 10

const transferResult = z.lazy(() =>
  z.object({
    transfers: z.array(
      z.object({
        from: z.string(),
        to: z.string(),
        name: z.string().nullable().describe("The successor's name at the issuer."),
        fromOwner: z.string().describe('The credential that has the files.'),
        toOwner: z.string(),
        servers: z.array(z.string()),
      }),
    ),
    skipped: z.array(z.string()).describe('With `issuer`: the people who are removed.'),
    isComplete,
    warnings,
  }),
)

export const personTransfer = defineOperation({
  name: 'person.transfer',
  summary: "Give a person's files to a successor",
  description:
    'Takes `from` and `to`, or `issuer`. No file is overwritten, and stored accounts never move. It is safe to repeat.',
  method: 'POST',
  path: '/v1/people/transfer',
  input: () =>
    z.strictObject({
      from: person.optional().describe('A principal, its name, or the `owner` of its files.'),
      to: person.optional().describe('An active key, or a user who has made a request.'),
      issuer: z
        .string()
        .min(1)
        .max(2048)
        .optional()
        .describe('An earlier issuer. Each subject gets the files that it had there.'),
      only: z.array(person).optional().describe('With `issuer`: only these principals, such as those of a dry run.'),
      dryRun,
    }),
  output: transferResult,
  permission: 'admin',
  needsPermissionItself: true,
  mutates: true,
  audit: {
    // The input may be a secret that was given by mistake, so only what the cluster has recognized is recorded.
    fields(input, output) {
      const { transfers = [] } = (output ?? {}) as Partial<z.output<typeof transferResult>>
      if (transfers.length === 0) return {}
      const pairs = transfers.slice(0, auditedPairsMax).map(({ from, to }) => `${from} to ${to}`)
      const source = typeof input['issuer'] === 'string' ? `${transfers.length} of ${input['issuer']}: ` : ''
      return { target: `${input['dryRun'] === true ? 'dry run: ' : ''}${source}${pairs.join(', ')}` }
    },
  },
})
