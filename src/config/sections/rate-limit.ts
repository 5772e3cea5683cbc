/** The `rateLimit` key of roles and servers. */
import { z } from 'zod'
import { structure } from '../keys.ts'

const rateLimit = z.strictObject({
  requests: z
    .int()
    .min(1)
    .max(1_000_000_000)
    .describe('calls that are allowed in any period; a retry by the node does not count'),
  perMs: z.int().min(100).max(86_400_000).default(60_000).describe('length of the period'),
})
const about = 'cluster-wide rate limit'
const expected = 'a limit such as {requests: 100, perMs: 60000}, with at least 1 request and perMs from 100 to 86400000'

export const rateLimitKey = structure(rateLimit.nullable().default(null), { about, expected })

export const serverRateLimitKey = structure(
  rateLimit
    .extend({ per: z.literal('principal').optional().describe('count each principal separately') })
    .nullable()
    .default(null),
  { about, expected: `${expected}, and optionally per: principal` },
)
