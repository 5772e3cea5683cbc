/** Schemas of fields that several features use. */
import { z } from 'zod'
import { isNodeId } from '../model/ids.ts'

export const nodeId = z.string().refine(isNodeId, 'expected a node id: 1 to 64 characters of A-Z a-z 0-9 . _ -')

export const timestamp = z.number().describe('Milliseconds since the Unix epoch.')

/** One end of a range, for `parseTime`. */
export const timeInput = z.union([z.number(), z.string().max(64)])

export const consistency = z
  .enum(['linearizable', 'stale'])
  .default('linearizable')
  .describe("`stale` reads this node's copy and works without a quorum.")

export type Consistency = z.output<typeof consistency>

/** Tells a creation by `quorate apply` from one by hand. */
export const managingOwner = z.string().max(1024).optional().describe('The set of files that has claimed the object.')

/** An integer whose error message states the whole range. */
export function integerBetween(min: number, max: number): z.ZodInt {
  return z.int(`expected an integer from ${min} to ${max}`).min(min).max(max)
}

/** The output field of an operation with `principals.shownIn`. */
export const namesOutput = {
  names: z
    .record(z.string(), z.string())
    .optional()
    .describe("The names of the issuer's users in this result, by principal."),
}

/** See model/consent.ts. */
export const confirm = z
  .boolean()
  .optional()
  .describe('Go ahead although effects can be repeated. Without it, such a request fails with `change-refused`.')
