import type { Mutant } from './mutant.ts'

const rightsCheck = 'test/cluster-simulation/rights/rights.test.ts'
const oversteps = `${rightsCheck}#lets nothing through`
const after = (ending: string): string => `${rightsCheck}#rights that are ${ending}`

/** Each takes out the fix of a vulnerability in docs/reference/security/vulnerabilities.md that concerns rights. */
export const rightsMutants: readonly Mutant[] = [
  {
    name: 'has-ignores-an-optional',
    what: 'a policy with has() after ".?" never applies',
    file: 'src/expressions/evaluator.ts',
    search: 'contentOf(evaluator.run(tested[0], context))',
    replace: 'evaluator.run(tested[0], context)',
    within: oversteps,
  },
  {
    name: 'retry-keeps-an-approval',
    what: 'a retry pays a new amount under the old approval',
    file: 'src/features/workflows/core/kept-approvals.ts',
    search: 'if (setup.keep.length === 0) return',
    replace: 'if (setup.keep.length >= 0) return',
    within: oversteps,
  },
  {
    name: 'claim-takes-a-protected-name',
    what: "an operator's claim lets an admin's prune free a protected name",
    file: 'src/node/cluster/managed.ts',
    search: "if (kind === 'server') await trust.authorizeClaim(name, request)",
    replace: '',
    within: oversteps,
  },
  {
    name: 'waiting-call-keeps-its-rights',
    what: 'only a removal stops a call that waits for a slot or a process',
    file: 'src/features/security/access/waiting-rights.ts',
    search: 'Promise.resolve(refusal) : this.#confirm(call)',
    replace: 'Promise.resolve(refusal) : null',
    within: after('replaced'),
  },
  {
    name: 'trigger-acts-as-a-replaced-key',
    what: 'a schedule or a webhook starts its runs as the ended key',
    file: 'src/features/security/access/run-bounds.ts',
    search: '{ ...applier, principal: successor }',
    replace: 'applier',
    within: after('replaced'),
  },
  {
    name: 'users-share-a-poll',
    what: "a user consumes another's polled events",
    file: 'src/features/clients/events/subscription-owners.ts',
    search: 'isLeaseMethod(call.method) ?',
    replace: 'false ?',
    within: oversteps,
  },
  {
    name: 'group-name-is-split',
    what: 'a member of "Printer Admins" gets the roles of "Admins"',
    file: 'src/features/security/access/core/claims.ts',
    search: 'return isList ? words : [text]',
    replace: 'return words',
    within: oversteps,
  },
  {
    name: 'in-ignores-an-optional',
    what: 'a policy with "in" after ".?" never applies',
    file: 'src/expressions/value.ts',
    search: 'if (left instanceof Optional || right instanceof Optional)',
    replace: 'if (false)',
    within: oversteps,
  },
  {
    name: 'link-sends-a-revoked-call',
    what: 'a call that waits for a pipe or a socket outlives its rights',
    file: 'src/mcp/upstream/connection/requests.ts',
    search: 'if (refusal && this.#link.withdraw(pending.id)) pending.settle(refusal)',
    replace: '',
    within: after('replaced'),
  },
  {
    name: 'opening-stream-outlives-its-key',
    what: 'a stream that begins after the revocation delivers events',
    file: 'src/features/security/access/open-responses.ts',
    search: 'if (this.#isStale(entry)) response.destroy()',
    replace: '',
    within: 'test/features/security/access/open-responses.test.ts',
  },
  {
    name: 'stream-outlives-its-grant',
    what: 'the end of a grant is noticed only by the next sweep',
    file: 'src/features/security/access/rights-changes.ts',
    search: '!authorization.tables.grants.has(id)',
    replace: 'false',
    within: after('withdrawn'),
  },
  {
    name: 'marked-call-keeps-its-rights',
    what: "a call that came during a reload of its node's access rules is never checked again",
    file: 'src/node/call-pipeline.ts',
    search: '    providers.rights.unmarkKnown,\n',
    replace: '',
    within: 'test/cluster-simulation/security/waiting-rights.test.ts#an unreplicated file',
  },
]
