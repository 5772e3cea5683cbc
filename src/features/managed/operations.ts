/** The operations on the record of which set of files manages which object. */
import { z } from 'zod'
import { managedKinds, managedOwner, sourceLengthMax } from '../../model/cluster/managed.ts'
import { consistency } from '../../operations/fields.ts'
import { defineOperation, type AuditRule } from '../../operations/operation.ts'
import { pageInput, pageOutput } from '../../operations/paging.ts'

export const objectsPerRequestMax = 256

const kind = z.enum(managedKinds).describe('`section` is a whole stored section of the settings.')
const object = z.strictObject({ kind, name: z.string().min(1).max(256) })
const owner = z.string().regex(managedOwner.pattern, managedOwner.rule)

const source = z
  .string()
  .min(1)
  .max(sourceLengthMax)
  .optional()
  .describe('Where the files come from: a Git repository, or else a key.')

const audit: AuditRule = {
  hidesArguments: true,
  fields({ owner: name, objects, dryRun }) {
    const names = Array.isArray(objects) ? objects.map((each) => `${each.kind} ${each.name}`) : []
    return { target: `${String(name)}${dryRun === true ? ' (dry run)' : ''}: ${names.join(', ')}` }
  },
}

export const managedList = defineOperation({
  name: 'managed.list',
  summary: 'List the objects that "quorate apply" manages, with their owners',
  method: 'GET',
  path: '/v1/managed',
  input: () =>
    z.strictObject({
      kind: kind.optional(),
      name: z.string().optional(),
      owner: z.string().optional(),
      ...pageInput,
      consistency,
    }),
  output: () =>
    z.object({
      objects: z.array(
        z.object({
          kind,
          name: z.string(),
          owner: z.string().describe('The name of the set of files.'),
          source,
          exists: z.boolean().describe('False before it is created, and after it was deleted by hand.'),
          prunable: z.boolean().describe('Whether the owner has created it or taken it over.'),
        }),
      ),
      recordsSources: z.boolean().describe('Always true: a claim may have a source.'),
      ...pageOutput,
    }),
  permission: 'read',
  mutates: false,
})

export const managedClaim = defineOperation({
  name: 'managed.claim',
  summary: 'Record that a set of files manages these objects',
  description:
    'The caller needs the right to change each object. The claim of an object that does not exist ends if a request without this `owner` creates it.',
  method: 'POST',
  path: '/v1/managed/claim',
  input: () =>
    z.strictObject({
      owner,
      source,
      objects: z
        .array(
          object.extend({
            definition: z
              .string()
              .optional()
              .describe('The definition of a group, used to check the permissions of the caller.'),
          }),
        )
        .max(objectsPerRequestMax),
      takeOver: z.boolean().default(false).describe('Also claims the objects of other owners, and makes all prunable.'),
      dryRun: z.boolean().default(false).describe("Only checks the caller's rights."),
    }),
  output: () => z.object({ owner: z.string() }),
  permission: 'operate',
  mutates: true,
  audit,
})

export const managedRelease = defineOperation({
  name: 'managed.release',
  summary: 'Record that a set of files no longer manages these objects',
  description: 'The objects stay. The caller needs the right to change each.',
  method: 'POST',
  path: '/v1/managed/release',
  input: () => z.strictObject({ owner, objects: z.array(object).max(objectsPerRequestMax) }),
  output: () => z.object({ owner: z.string() }),
  permission: 'operate',
  mutates: true,
  audit,
})
