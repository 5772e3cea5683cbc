import { describe, expect, it } from 'vitest'
import { evaluatePolicies } from '../../../../../src/features/security/policies/core/evaluate.ts'
import { PolicySet } from '../../../../../src/features/security/policies/core/policy-set.ts'
import { Listing } from '../../../../../src/mcp/routing/listing.ts'

const inputSchema = {
  type: 'object',
  properties: {
    amount: { type: 'integer' },
    force: { anyOf: [{ type: 'boolean' }, { type: 'null' }] },
    items: { type: 'array', items: { $ref: '#/$defs/item' } },
    loose: { anyOf: [{ type: 'boolean' }, {}] },
  },
  $defs: { item: { type: 'object', properties: { isAdmin: { type: 'boolean' } } } },
}
const text = JSON.stringify({ inputSchema, annotations: { destructiveHint: true } })
const listing = new Listing(
  'tools',
  ['refund', 'git__push', 'a b'].map((own) => ({ server: 'pay', name: own, own, text })),
)
const policy = (changes) => ({
  name: 'p',
  tools: ['*'],
  when: null,
  deny: 'No',
  approval: null,
  check: null,
  mode: 'enforce',
  ...changes,
})

function verdict(when, given, principal = null) {
  const rules = new PolicySet([policy({ when })]).forTool('pay', 'refund', listing)
  const [finding] = evaluatePolicies(
    rules,
    `{"name":"refund"${given === undefined ? '' : `,"arguments":${given}`}}`,
    principal,
  )
  return finding.reason ?? finding.effect
}

describe('a condition', () => {
  it.each([
    ['arguments.amount > 100', '{"amount":101}', 'No'],
    ['arguments.amount > 100', '{"amount":1e2}', 'none'],
    ['arguments.amount > 100', '{"\\u0061mount":101}', 'No'],
    ['arguments.amount > 100', '{"amount":1,"id":12345678901234567890,"ratio":0.1000000000000000055}', 'none'],
    [
      'arguments.amount > 100',
      '{"amount":1,"a":{"amount":2},"b":[{"x":1},{"x":"}\\"x\\":"}],"x":"\\ud83d\\ude00"}',
      'none',
    ],
    ['arguments.amount > 100', '{"amount":1e999}', 'No'],
    ['has(arguments.amount)', undefined, 'none'],
    ['has(arguments.?options.force)', '{"options":{"force":true}}', 'No'],
    ['has(arguments.?options.force)', '{}', 'none'],
    ['arguments.?amount in [1, 2]', '{"amount":2}', 'No'],
    ['has(arguments.amount)', 'null', 'none'],
    ['arguments.force == true', '{"force":null}', 'none'],
    ['arguments.loose == true', '{"loose":"true"}', 'none'],
    ['annotations.destructiveHint && tool == "pay__refund"', '{}', 'No'],
    ['annotations.?readOnlyHint.orValue(false)', '{}', 'none'],
    ['"admin" in principal.roles || principal.id != "anonymous"', '{}', 'none'],
  ])('%s of %s is %s', (when, given, expected) => expect(verdict(when, given)).toBe(expected))

  it.each([
    ['arguments.amount > 100', '{}', 'cannot evaluate'],
    ['arguments.amount', '{"amount":1}', 'true or false'],
    ['false', '"{}"', 'must be a JSON object'],
    ['false', '[]', 'must be a JSON object'],
    ['false', `{"a":${'['.repeat(200)}${']'.repeat(200)}}`, 'levels of nesting'],
    ['false', '{"a":[{"b":{"c":1,"c" :2}}]}', '"c" is repeated'],
    ['false', '{"a":1,"\\u0061":2}', '"a" is repeated'],
    ['false', '{"task":1,"ta\u017F\u212A":2}', 'differ only in case'],
    ['false', '{},"argument\u017F":{}', 'differ only in case'],
    ['false', '{"a\\u0000b":1}', 'NUL'],
    ['false', '{"a":"\\uD800"}', 'surrogate'],
    ['has(arguments.force)', '{"Force":true}', 'only in case from "force"'],
    ['has(arguments.other.x)', '{"other":{"X":1}}', 'only in case from "x"'],
    ['"force" in arguments', '{"FORCE":true}', 'only in case from "force"'],
    ['arguments.items.exists(i, has(i.isAdmin))', '{"items":[{},{"isadmin":true}]}', 'only in case from "isAdmin"'],
    ['arguments.force == true', '{"force":"true"}', 'has the type string'],
    ['arguments.amount == 5', '{"amount":"5"}', 'has the type string'],
    ['arguments.amount > 100', '{"amount":100.00000000000000000001}', '64-bit float'],
    ['arguments.amount > 0', '{"amount":1e-999}', '64-bit float'],
    ['arguments.amount == 9007199254740992', '{"amount":9007199254740993}', '64-bit float'],
  ])('%s denies %s', (when, given, reason) => expect(verdict(when, given)).toContain(reason))

  it('sees the principal', () => {
    const principal = { id: 'key:ci', roles: ['client'], data: { tenant: 'a' } }
    expect(verdict('principal.data.tenant == "a" && "client" in principal.roles', '{}', principal)).toBe('No')
  })
})

it.each([
  ['pay__*', 'refund', true],
  ['ref*', 'refund', true],
  ['*__refund', 'refund', true],
  ['pay__*', 'unlisted', true],
  ['git__*', 'git__push', true],
  ['pay__a_b_*', 'a b', true],
  ['pay__refund', 'Re-fund ', true],
  ['other__*', 'refund', false],
  ['pay__refund', 'refunds', false],
])('whether the pattern %s names the tool %s is %s', (pattern, own, expected) => {
  expect(new PolicySet([policy({ tools: [pattern] })]).forTool('pay', own, listing).rules.length > 0).toBe(expected)
})

describe('the work for one call', () => {
  const judged = (conditions, given) => {
    const policies = conditions.map((when, at) => policy({ name: `p${at}`, when }))
    return evaluatePolicies(
      new PolicySet(policies).forTool('pay', 'refund', listing),
      JSON.stringify({ arguments: given }),
      null,
    )
  }

  it('is shared by all policies, so many of them can read a wide object', () => {
    const wide = Object.fromEntries(Array.from({ length: 100_000 }, (_, at) => [`k${at}`, 0]))
    const conditions = Array.from({ length: 100 }, (_, at) => `has(arguments.a${at})`)
    const findings = judged([...conditions, 'has(arguments.K7)'], wide)
    expect(findings.map(({ effect }) => effect)).toEqual([...conditions.map(() => 'none'), 'deny'])
  })

  it('is refused for an object that is too wide', () => {
    const wide = Object.fromEntries(Array.from({ length: 330_000 }, (_, at) => [`k${at}`, 0]))
    expect(judged(['false'], wide)[0].reason).toContain('exceeds the limit of 100000 keys in one object')
  })

  it('has a limit, which the denial names', () => {
    const conditions = Array.from({ length: 20 }, (_, at) => `has(arguments.items.a${at})`)
    const findings = judged(conditions, { items: Array.from({ length: 300_000 }, () => null) })
    expect(findings.at(-1).reason).toContain('cost limit of 2000000 operations')
  })
})

it.each([
  [{ tools: ['workflows__deploy'] }, 'hidden', []],
  [{ tools: ['workflows__*'] }, 'hidden', ['No']],
  [{ tools: ['*'] }, 'deploy', []],
  [{ tools: ['*'], when: 'tool == "workflows__hidden"' }, 'hidden', ['No']],
  [{ tools: ['deploy'] }, 'deploy', ['No']],
  [{ tools: ['hidden'] }, 'hidden', []],
  [{ tools: ['deploy'], deny: null, approval: {} }, 'deploy', [expect.stringContaining('cannot wait')]],
  [{ tools: ['deploy'], deny: null, check: { on: 'result' } }, 'deploy', [expect.stringContaining('call its tool')]],
])('the policy %j applies to a start of %s with %j', (changes, workflow, reasons) => {
  const exposed = new Listing('tools', [{ server: 'workflows', name: 'deploy', own: 'deploy', text: '{}' }])
  const rules = new PolicySet([policy(changes)]).forStart(workflow, exposed, { canWait: false })
  expect(evaluatePolicies(rules, '{}', null).map(({ reason }) => reason)).toEqual(reasons)
})
