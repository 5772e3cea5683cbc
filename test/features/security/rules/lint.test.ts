import { expect, it } from 'vitest'
import { loadConfigObject } from '../../../../src/config/load.ts'
import { fileWarnings } from '../../../../src/features/security/rules/file-warnings.ts'
import { offer } from '../../../mcp/routing/replicas.ts'

const properties = {
  amount: { type: 'number' },
  force: { type: 'boolean' },
  env: { enum: ['prod', 'test'] },
  card: { type: 'object', properties: { country: { type: 'string' } } },
  labels: { type: 'object', additionalProperties: { type: 'string' } },
}
const tools = ['refund', 'delete_card'].map((name) => ({ name, inputSchema: { type: 'object', properties } }))
const listed = new Map([['pay', offer({ tools: JSON.stringify(tools) })]])
const ann = { name: 'ann', key: 'ann-0123456789abcdef', roles: ['client'] }

function warningsOf({ server = {}, auth = {}, ...sections }, offers = listed) {
  const file = { mcpServers: { pay: { command: 'pay', ...server } }, auth: { apiKeys: [ann], ...auth }, ...sections }
  return fileWarnings(loadConfigObject(file, { env: {}, needsSecret: false }).config, offers)
}

const policy = (keys) => ({ policies: [{ name: 'p', tools: ['pay__refund'], deny: 'No', ...keys }] })
const when = (condition, sections = {}) => ({ ...policy({ when: condition }), ...sections })
const jwt = { issuer: 'https://id.example.org', audience: 'a', claims: ['tenant'] }
const support = { support: { tools: { pay_back: { tool: 'pay__refund', arguments: { env: 'test' } } } } }
const held = { agent: { groups: ['support'] } }

it.each([
  [policy({ tools: ['pay__refund', 'pay__delete_crad'] }), 'pay__delete_crad; did you mean pay__delete_card?'],
  [policy({ tools: ['pay__refund', 'pya__*'] }), 'no server pya in this file; did you mean pay__*?'],
  [policy({ tools: ['refnud'] }), 'did you mean refund?'],
  [{ ...policy({ tools: ['pay_back'] }), groups: support }, 'policies see the real tool'],
  [policy({ deny: null, check: { tool: 'pay__scan' } }), 'no server lists the guard pay__scan'],
  [when('has(arguments.amout)'), 'arguments.amout, which none of its tools declares; did you mean amount?'],
  [when('"amout" in arguments'), 'arguments.amout'],
  [when('arguments.?card.?contry.orValue("") == "x"'), 'arguments.card.contry'],
  [when('arguments.force == "true"'), 'expect the type boolean'],
  [when('arguments.env in ["prod", "production"]'), 'accept only "prod", "test"'],
  [when('has(annotations.destructivHint)'), 'did you mean destructiveHint?'],
  [when('tool == "refund"'), 'tool has the form server__name'],
  [when('principal.id == "ann"'), 'did you mean key:ann?'],
  [when('principal.id in ["key:ann", "key:anne"]'), 'no such key in this file; did you mean key:ann?'],
  [when('principal.id.startsWith("ci-")'), 'an id starts with its source'],
  [when('"clinet" in principal.roles'), 'did you mean client?'],
  [when('has(principal.tenant)'), 'a principal has only id, roles, claims, data'],
  [when('has(principal.claims.tenat)', { auth: { jwt } }), 'auth.jwt.claims does not list; did you mean tenant?'],
  [when('principal.id == "key:ann"', { auth: { apiKeys: [] } }), 'every caller is anonymous'],
  [{ auth: { roles: { agent: { groups: ['suport'] } } }, groups: support }, 'did you mean support?'],
  [{ auth: { roles: held, apiKeys: [] }, groups: support }, 'authentication is off'],
  [
    { auth: { roles: held, apiKeys: [{ ...ann, roles: ['agent', 'client'] }] }, groups: support },
    'key "ann" also has the role "client"',
  ],
  [{ auth: { roles: held, jwt: { ...jwt, defaultRoles: ['client'] } }, groups: support }, 'every token also has'],
  [{ groups: { g: { include: ['pay__*'], exclude: ['pay__delete_crad'] } } }, 'exclude: pay__delete_crad matches no'],
  [{ groups: { g: { tools: { t: { tool: 'pay__refund', arguments: { amout: 1 } } } } } }, 'has no such argument'],
  [{ server: { deny: { tools: ['pay__refund'] } } }, 'does not hide refund'],
  [{ server: { deny: { tools: ['deleteCard'] } } }, 'does not hide delete_card'],
  [{ server: { sandbox: { read: ['/usr'], denyRead: ['/usr/no-such-path'] } } }, 'denyRead protects nothing'],
  [{ server: { sandbox: { denyWrite: ['/usr/no-such-path'] } } }, 'denyWrite protects nothing'],
])('reports %j', (sections, warning) => {
  expect(warningsOf(sections)).toEqual([expect.stringContaining(warning)])
})

it.each([
  policy({ tools: ['*', 'pay__*', 'refund', '*__delete_*', 'workflows__deploy'] }),
  when('arguments.amount > 1 && arguments.amount != 5 && arguments.env == "prod" && has(arguments.labels.any)'),
  when('arguments.card.country == "x" && annotations.?readOnlyHint.orValue(false) && tool.startsWith("pay__")'),
  when('principal.id == "key:ann" || principal.id.startsWith("key:") || "admin" in principal.roles'),
  when('"beta-testers" in principal.roles && principal.claims.tenant == "a" && principal.id != "jwt:b"', {
    auth: { jwt },
  }),
  { auth: { roles: held, apiKeys: [{ ...ann, roles: ['agent', 'viewer'] }] }, groups: support },
  { server: { sandbox: { read: ['/usr'], denyRead: ['/usr/bin'] }, deny: { tools: ['drop_*'] } } },
])('accepts %j', (sections) => expect(warningsOf(sections)).toEqual([]))

it('reports only what is certain of a server whose tools are not known', () => {
  const sections = {
    ...policy({ tools: ['pay__other', 'bare', 'pya__refund'], when: 'has(arguments.amout) && principal.id == "ann"' }),
    groups: { g: { include: ['*'], exclude: ['pay__other', '*__other'] } },
  }
  expect(warningsOf(sections, new Map())).toEqual([
    expect.stringContaining('no server pya'),
    expect.stringContaining('did you mean key:ann?'),
  ])
})
