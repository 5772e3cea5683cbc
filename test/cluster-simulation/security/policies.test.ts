/** The rules of policies and held calls, on two nodes. Only the first node's file has the policies. */
import { describe, expect, it } from 'vitest'
import { adminKey, simulate, type Cluster } from '../world/cluster.ts'

const [n1, n2] = ['n1', 'n2']
const mail = 'ada@example.org'
const finance = { roles: ['finance'] }
const policies = [
  { name: 'huge', tools: ['pay__refund'], when: 'arguments.amount > 1000', deny: 'At most 1000' },
  { name: 'big', tools: ['pay__refund'], when: 'arguments.amount > 100', approval: finance },
  { name: 'forced', tools: ['pay__refund'], when: 'has(arguments.force)', approval: {} },
  { name: 'risky', tools: ['pay__crash'], approval: finance },
  { name: 'brief', tools: ['pay__echo'], when: 'has(arguments.brief)', approval: { timeoutMs: 300 } },
  { name: 'trial', tools: ['pay__echo'], when: 'has(arguments.trial)', deny: 'Not yet', mode: 'report' },
  { name: 'absent', tools: ['pay__echo'], when: 'has(arguments.absent)', check: { tool: 'missing__scan' } },
]
const holdRefunds = { name: 'careful', tools: ['pay__refund'], approval: {} }
const roleOf = {
  admin: 'admin',
  ops: 'operator',
  agent: 'client',
  other: 'client',
  viewer: 'viewer',
  clerk: 'finance',
  boss: 'finance',
}

let cluster: Cluster
/** The text of each call that has reached a server. */
let ledger: string[]

/** `who` is the name of a key in the file, or a created key. */
const keyOf = (who) => (who === 'admin' ? adminKey : who in roleOf ? `the-key-of-${who}-0123456789` : who)

function pay(process) {
  const echo = (input, { name }, { text }) => {
    ledger.push(text)
    if (name === 'crash') process.exit(1)
    return JSON.stringify(input)
  }
  const withProperties = (properties) => ({ inputSchema: { type: 'object', properties } })
  return {
    tools: { refund: echo, echo, free: echo, crash: echo, unlock: echo },
    listings: {
      refund: withProperties({ id: { type: 'string' }, amount: { type: 'number' }, force: { type: 'boolean' } }),
      unlock: withProperties({ pin: { writeOnly: true } }),
    },
  }
}

/** Denies a private key, and replaces the mail address. */
function scan(input) {
  const text = JSON.stringify(input[input.on])
  if (text.includes('PRIVATE KEY')) return JSON.stringify({ decision: 'deny' })
  return JSON.stringify({ decision: 'redact', [input.on]: JSON.parse(text.replaceAll(mail, '[address]')) })
}

function play(scenario: () => Promise<void>) {
  ledger = []
  const apiKeys = Object.entries(roleOf).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] }))
  const entry = { sandbox: false, isolation: 'auto', placement: { replicas: 1 } }
  const mcpServers = {
    pay: { ...entry, command: 'pay', tools: { crash: { idempotent: true } } },
    guard: { ...entry, command: 'guard' },
    scarce: { ...entry, command: 'pay', rateLimit: { requests: 2, perMs: 3_600_000, per: 'principal' } },
  }
  const config = {
    auth: { apiKeys, roles: { finance: { tools: ['pay__*'] } } },
    mcp: { builtinTools: 'all' },
    groups: { desk: { tools: { goodwill: { tool: 'pay__refund', arguments: { amount: 200 } } } } },
    mcpServers,
  }
  return simulate({ nodes: 2, config, scripts: { pay, guard: () => ({ tools: { scan } }) } }, async (started) => {
    cluster = started
    await replicated(policies)
    for (const node of [n1, n2])
      await sendUntil(node, 'admin', 'GET /tools', ({ tools }) =>
        Object.keys(mcpServers).every((name) => tools.some(({ server }) => server === name)),
      )
    await scenario()
  })
}

const send = (node, who, route, body?) => cluster.send(keyOf(who), route, body, { machine: cluster.machine(node) })
const executions = (id) => ledger.filter((text) => text.includes(`"id":"${id}"`))
const call = (node, tool, given, rest = {}, who = 'agent') =>
  send(node, who, `POST /tools/${tool}/call`, { arguments: given, ...rest })
const decide = (who, id, verdict = 'approve', body = {}) => send(n2, who, `POST /approvals/${id}/${verdict}`, body)
const statusIs = (id, status) => sendUntil(n2, 'admin', `GET /approvals/${id}`, (body) => body.status === status)

function sendUntil(node, who, route, condition) {
  return cluster.waitFor(String(condition), async () => {
    const { body } = await send(node, who, route)
    return condition(body) && body
  })
}

async function pending(id) {
  const isIt = (each) => each.arguments?.id === id
  const { approvals } = await sendUntil(n2, 'admin', 'GET /approvals?status=pending', (body) =>
    body.approvals.some(isIt),
  )
  return approvals.find(isIt)
}

/** Holds a call and leaves, as a client does after its timeout. */
async function held(tool, given, rest = {}, who = 'agent') {
  const { body } = await call(n1, tool, given, { timeoutMs: 50, ...rest }, who)
  expect(body.error.code).toBe('approval-pending')
  return body.error.details.approval
}

/** A legacy session that can send params as raw text. */
async function session(node, path) {
  const headers = {
    authorization: `Bearer ${keyOf('agent')}`,
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  }
  async function request(method, params) {
    const text = typeof params === 'string' ? params : JSON.stringify(params)
    const body = `{"jsonrpc":"2.0","id":1,"method":"${method}","params":${text}}`
    const response = await cluster.fetch(path, { method: 'POST', headers, body }, cluster.machine(node))
    headers['mcp-session-id'] ??= response.headers['mcp-session-id']
    return JSON.parse(/\{.*\}(?=\s*$)/.exec(response.text)[0])
  }
  await request('initialize', {
    protocolVersion: '2025-11-25',
    capabilities: {},
    clientInfo: { name: 'test', version: '1' },
  })
  return { request }
}

function reload(next) {
  cluster.machine(n1).config.policies = next
  return send(n1, 'admin', 'POST /config/reload', {})
}

async function replicated(next) {
  expect((await reload(next)).status).toBe(200)
  await sendUntil(n2, 'admin', 'GET /policies', (body) => body.policies.length === next.length)
}

async function startRun(name, steps) {
  await cluster.admin(`PUT /workflows/${name}`, { steps })
  return (await send(n1, 'agent', `POST /workflows/${name}/runs`, {})).body.id
}

describe('denials', () => {
  it('refuse params that a server could read in another way than the policy does', () =>
    play(async () => {
      const own = await session(n2, '/mcp/pay')
      for (const [params, reason] of [
        ['{"name":"refund","name":"free","arguments":{"id":"twice","amount":5000}}', 'is repeated'],
        ['{"name":"free","Name":"refund","arguments":{"id":"twice","amount":5000}}', 'differ only in case'],
        ['{"name":"refund","arguments":{"id":"twice","amount":5000},"arguments":{"amount":1}}', 'is repeated'],
        ['{"name":"refund","arguments":{"id":"twice","amount":5000,"\\u0061mount":1}}', 'is repeated'],
        ['{"name":" REFUND","arguments":{"id":"twice","amount":5000}}', 'only resembles pay__refund'],
        ['{"name":["refund"],"arguments":{"id":"twice","amount":5000}}', 'must be a string'],
        ['{"name":"refund","arguments":{"id":"twice"}}', 'cannot evaluate'],
      ])
        expect((await own.request('tools/call', params)).error.message, params).toContain(reason)
      expect(executions('twice')).toEqual([])
    }))

  it('only audit in report mode', () =>
    play(async () => {
      expect((await call(n2, 'pay__echo', { trial: true })).status).toBe(200)
      const { records } = await sendUntil(n1, 'admin', 'GET /audit?kind=policy', (body) => body.records.length > 0)
      expect(records).toMatchObject([
        { policy: 'trial', code: 'would-deny', target: 'pay__echo', principal: 'key:agent' },
      ])
    }))

  it('stay in force when a reload is refused', () =>
    play(async () => {
      const { status, body } = await reload([{ name: 'typo', tools: ['*'], when: 'argument.x', deny: 'No' }])
      expect(status).toBe(400)
      expect(body.error.message).toMatch(/policies\[0\]\.when: policy "typo": unknown variable "argument"/)
      expect((await call(n1, 'pay__refund', { amount: 5000 })).status).toBe(403)
    }))
})

describe('approvals', () => {
  it('need each matching policy, and never the caller', () =>
    play(async () => {
      const id = await held('pay__refund', { id: 'both', amount: 200, force: true }, {}, 'clerk')
      expect((await decide('clerk', id)).body.error.message).toContain('nobody may approve their own call')
      expect((await decide('boss', id)).body.status).toBe('pending')
      await decide('ops', id)
      await statusIs(id, 'executed')
      expect(executions('both')).toHaveLength(1)
    }))

  it('tell the caller of a rejection or expiry', () =>
    play(async () => {
      const rejected = call(n1, 'pay__refund', { id: 'no', amount: 200 })
      await decide('clerk', (await pending('no')).id, 'reject', { comment: 'wrong order' })
      expect((await rejected).body.error).toMatchObject({
        code: 'denied',
        message: expect.stringContaining('wrong order'),
      })
      const { error } = (await call(n2, 'pay__echo', { id: 'no', brief: true })).body
      expect(error.message).toContain('expired')
      expect((await decide('ops', error.details.approval)).status).toBe(409)
      expect(executions('no')).toEqual([])
    }))

  it('check rights and policies again before the call', () =>
    play(async () => {
      const { key } = (await send(n1, 'admin', 'POST /keys', { name: 'temporary', roles: ['client'] })).body
      const revoked = await held('pay__refund', { id: 'late', amount: 200 }, {}, key)
      const outlawed = await held('pay__refund', { id: 'late', amount: 201 })
      await send(n1, 'admin', 'DELETE /keys/temporary')
      await replicated([...policies, { name: 'new', tools: ['refund'], when: 'arguments.amount == 201', deny: 'No' }])
      for (const id of [revoked, outlawed]) await decide('clerk', id)
      await Promise.all([statusIs(revoked, 'cancelled'), statusIs(outlawed, 'refused')])
      expect(executions('late')).toEqual([])
    }))

  it('keep a retry attached after its policy is removed', () =>
    play(async () => {
      const given = { id: 'lifted', amount: 200 }
      const id = await held('pay__refund', given)
      await replicated([])
      expect(await held('pay__refund', given)).toBe(id)
      expect((await decide('agent', id, 'reject')).body.status).toBe('cancelled')
      expect((await call(n1, 'pay__refund', given)).status).toBe(200)
    }))

  it('end with the run of a held step', () =>
    play(async () => {
      const run = await startRun('dropped', {
        refund: { tool: 'pay__refund', arguments: { id: 'dropped', amount: 200 } },
      })
      const { id } = await pending('dropped')
      await send(n1, 'agent', `POST /runs/${run}/cancel`, {})
      await statusIs(id, 'cancelled')
      expect(executions('dropped')).toEqual([])
    }))

  it("hold a group's tool under its real name, with its fixed arguments", () =>
    play(async () => {
      const desk = await session(n1, '/mcp/group/desk')
      const answer = desk.request('tools/call', { name: 'goodwill', arguments: { id: 'group', amount: 1 } })
      const { id, ...approval } = await pending('group')
      expect(approval).toMatchObject({ tool: 'pay__refund', arguments: { amount: 200 } })
      await decide('clerk', id)
      expect((await answer).result.content[0].text).toBe('{"id":"group","amount":200}')
    }))
})

describe('checks', () => {
  it('deny while the guard is missing', () =>
    play(async () => {
      expect((await call(n2, 'pay__echo', { absent: true })).body.error.message).toContain(
        'missing__scan is not available',
      )
      expect((await send(n2, 'admin', 'GET /status')).text).toContain('no server lists the guard')
    }))
})

it('applies the checks that were added while a call was held', () =>
  play(async () => {
    await replicated([holdRefunds])
    const check = (on) => ({
      name: on,
      tools: ['pay__refund'],
      when: `arguments.id.startsWith("${on}")`,
      check: { tool: 'guard__scan', on },
    })
    const waiting = call(n1, 'pay__refund', { id: 'result', mail })
    const [redacted, denied] = [
      await held('pay__refund', { id: 'arguments', mail }),
      await held('pay__refund', { id: 'arguments denied', text: '-----BEGIN PRIVATE KEY-----' }),
    ]
    const { id } = await pending('result')
    await replicated([holdRefunds, check('arguments'), check('result')])
    for (const each of [id, redacted, denied]) await decide('ops', each)
    expect((await waiting).body.result.content[0].text).toBe('{"id":"result","mail":"[address]"}')
    await Promise.all([statusIs(redacted, 'executed'), statusIs(denied, 'refused')])
    expect([executions('arguments'), executions('arguments denied')]).toEqual([
      [expect.stringContaining('[address]')],
      [],
    ])
  }))

it('shows no declared secret to an approver or a viewer', () =>
  play(async () => {
    await replicated([
      { ...holdRefunds, tools: ['pay__refund', 'pay__unlock', 'quorate__register_server', 'quorate__run_workflow'] },
      { name: 'relay', tools: ['quorate__call_tool'], when: 'arguments.name == "pay__unlock"', approval: {} },
    ])
    const inputs = { type: 'object', properties: { code: { type: 'string', writeOnly: true } } }
    const steps = { refund: { tool: 'pay__refund', arguments: { id: 'step', note: 'code ${{ inputs.code }}' } } }
    await cluster.admin('PUT /workflows/coded', { inputs, steps })
    const run = (await send(n1, 'agent', 'POST /workflows/coded/runs', { inputs: { code: 'planted-input' } })).body.id
    const unlock = { id: 'unlock', pin: 'planted-pin' }
    const server = { name: 'crm', url: 'http://crm.test/mcp', headers: { 'X-Licence': 'planted-header' } }
    const ids = [
      (await pending('step')).id,
      await held('pay__unlock', unlock),
      await held('quorate__call_tool', { name: 'pay__unlock', arguments: unlock }),
      await held('quorate__run_workflow', { name: 'coded', inputs: { code: 'planted-input' } }),
      await held('quorate__register_server', server, {}, 'admin'),
    ]
    for (const who of ['ops', 'viewer']) {
      const shown = await Promise.all(
        ids.map(async (id) => (await send(n2, who, `GET /approvals/${id}`)).body.arguments),
      )
      expect(shown, who).toEqual([
        { id: 'step', note: 'code [redacted]' },
        { id: 'unlock', pin: '[redacted]' },
        { name: 'pay__unlock', arguments: { id: 'unlock', pin: '[redacted]' } },
        { name: 'coded', inputs: { code: '[redacted]' } },
        { ...server, headers: { 'X-Licence': '[redacted]' } },
      ])
      expect((await send(n2, who, 'GET /approvals')).text).not.toContain('planted')
    }
    await send(n1, 'agent', `POST /runs/${run}/cancel`, {})
    await statusIs(ids[0], 'cancelled')
  }))

it("counts a server's rate limit per principal", () =>
  play(async () => {
    const statuses = []
    for (const who of ['agent', 'agent', 'agent', 'other'])
      statuses.push((await call(n1, 'scarce__free', {}, {}, who)).status)
    expect(statuses).toEqual([200, 200, 429, 200])
  }))

it('never repeats an approved call, even if its tool is idempotent', () =>
  play(async () => {
    const id = await held('pay__crash', { id: 'once' })
    await decide('clerk', id)
    await statusIs(id, 'unknown')
    expect(executions('once')).toHaveLength(1)
  }))
