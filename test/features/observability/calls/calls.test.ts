import { describe, expect, it } from 'vitest'
import { callsSection } from '../../../../src/config/sections/calls.ts'
import { handleCalls } from '../../../../src/features/observability/calls/handlers.ts'
import { callList, callShow, callWatch } from '../../../../src/features/observability/calls/operations.ts'
import { PayloadCapture } from '../../../../src/features/observability/calls/payloads.ts'
import { RecentCalls } from '../../../../src/features/observability/calls/recent-calls.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { KnownSecrets } from '../../../../src/std/log/known-secrets.ts'
import { RecentLines } from '../../../../src/std/log/recent-lines.ts'
import { waitFor } from '../../../wait.ts'

const result = (value) => ({ kind: 'result', result: JSON.stringify(value) })
const ok = result({ content: [] })
const failure = (text) => result({ content: [{ type: 'text', text }], isError: true })
const refusal = (code, kind = 'rejected') => ({ kind, error: new OperatingError(code, `it was ${code}`) })

/** Nodes n1 and n2 over an in-memory link. Only n2 knows the server's secret. Requests go to n1. */
function cluster(config = {}) {
  const [handlers, operations, down] = [new Map(), new Map(), new Set()]
  const state = { now: 1_790_000_000_000, count: 0 }
  const clock = { now: () => state.now, after: (_, run) => realClock.after(1, run) }
  const nodes = Object.fromEntries(
    ['n2', 'n1'].map((node) => {
      const rpc = {
        handle: ({ name }, handler) => handlers.set(`${node} ${name}`, handler),
        request: (to, { name }, input) =>
          down.has(to)
            ? Promise.reject(new Error('down'))
            : Promise.resolve(structuredClone(handlers.get(`${to} ${name}`)(input, {}))),
      }
      const secretsOf = () => (node === 'n2' ? [new KnownSecrets(['planted-by-operator'])] : null)
      const payloads = new PayloadCapture({ rpc, secretsOf, whyWithheld: () => null })
      const recent = new RecentCalls(callsSection.parse(config), {
        hasRunSecrets: ({ context }) => context.workflow !== undefined,
        hasWriteOnlyArgument: ({ tool }) => tool === 'login',
        onFailure: () => undefined,
        capture: (end, keep) => payloads.capture(end, keep),
        clock,
      })
      const allows = ({ principal }, permission) => principal.roles.includes(permission)
      const registry = { register: (operation, handler) => operations.set(operation, handler) }
      handleCalls(registry, {
        node,
        generation: 1,
        recent,
        rpc,
        search: (query) => handlers.get(`${node} calls.share`)(query),
        departures: () => [],
        members: () => ['n1', 'n2'],
        reachable: () => true,
        allows,
        clock,
      })
      return [node, recent]
    }),
  )
  const end = (
    outcome,
    { on = 'n1', by = 'ada', args = '{}', tool = 'read', attempts = [{ node: 'n2', outcome }], workflow, ...more } = {},
  ) => {
    const id = `${on}.1.${(state.count += 1)}`
    const params = `{"name":${JSON.stringify(tool)},"arguments":${args}}`
    const call = {
      id,
      server: 'files',
      method: 'tools/call',
      params,
      context: { principal: { id: by }, workflow },
      ...more,
    }
    nodes[on].callEnded({ call, tool, outcome, durationMs: 1, node: attempts.at(-1)?.node ?? null, attempts })
    return id
  }
  const ask = (operation, input = {}, principal = { id: 'root', roles: ['read', 'operate'] }) =>
    operations.get(operation)(operation.input.parse(input), { request: { principal } })
  const ids = async (...query) => (await ask(callList, ...query)).calls.map(({ id }) => id)
  const payloadsOf = (id) =>
    waitFor('the payloads', async () => ((await ask(callShow, { id })).arguments ? ask(callShow, { id }) : null))
  return { nodes, state, down, end, ask, ids, payloadsOf }
}

describe('the record', () => {
  it('sends the reasons of attempts to another node', async () => {
    const { end, ask } = cluster()
    const attempts = [{ node: 'n2', outcome: ok, reason: 'the only replica' }]
    for (const on of ['n1', 'n2']) end(ok, { on, attempts })
    const reasons = async () => (await ask(callList)).calls.map((call) => call.attempts[0].reason)
    expect(await reasons()).toEqual(['the only replica', 'the only replica'])
  })

  it('keeps failures through a flood of successes and refusals', async () => {
    const { end, ids } = cluster({ recentMax: 3 })
    const failed = [end(failure('boom')), end(refusal('outcome-unknown', 'unknown'))]
    for (let count = 0; count < 50; count++) for (const outcome of [ok, refusal('rate-limited')]) end(outcome)
    expect((await ids()).slice(6)).toEqual(failed.toReversed())
  })

  it('merges the nodes into pages without losing or repeating a call of the same millisecond', async () => {
    const { end, ask, state } = cluster()
    const made = Array.from({ length: 25 }, (_, index) => {
      state.now += index % 4 === 0 ? 1 : 0
      return end(index % 3 === 0 ? failure('x') : ok, { on: index < 7 || index % 2 === 0 ? 'n2' : 'n1' })
    })
    const seen = []
    let after
    do {
      const page = await ask(callList, { limit: 2, after })
      seen.push(...page.calls)
      after = page.next
    } while (after !== undefined)
    expect(seen.map(({ id }) => id).sort((a, b) => a.localeCompare(b))).toEqual(made.sort((a, b) => a.localeCompare(b)))
    expect(seen).toEqual(seen.toSorted((left, right) => right.time - left.time))
  })

  it('filters, and names the nodes whose calls are missing', async () => {
    const { end, ask, ids, down, state } = cluster()
    const early = end(refusal('denied'), { tool: 'write', by: 'bob', attempts: [] })
    state.now += 120_000
    const [late, remote] = [end(ok), end({ kind: 'cancelled' }, { on: 'n2' })]
    end(ok, { method: 'tools/list' })
    for (const filter of [
      { outcome: 'failed' },
      { tool: 'write' },
      { tool: 'files__w*' },
      { principal: 'b*' },
      { to: '1m' },
    ])
      expect(await ids(filter), JSON.stringify(filter)).toEqual([early])
    expect(await ids({ from: '1m' })).toEqual([remote, late])
    expect(await ids({ server: 'file' })).toEqual([])
    down.add('n2')
    expect(await ask(callList)).toMatchObject({ calls: [{ id: late }, { id: early }], unreachable: ['n2'] })
    await expect(ask(callShow, { id: remote })).rejects.toMatchObject({ code: 'server-unavailable' })
  })

  it("shows each attempt, and finds a trace's failed call", async () => {
    const { end, ask } = cluster()
    const context = { principal: null, traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01` }
    const last = { kind: 'error', error: '{"code":-32602,"message":"no such file"}' }
    end(last, {
      context,
      attempts: [
        { node: 'n1', outcome: refusal('draining', 'not-sent') },
        { node: 'n2', outcome: last },
      ],
    })
    end(ok, { context })
    expect(await ask(callShow, { id: 'a'.repeat(32) })).toMatchObject({
      error: 'no such file',
      code: '-32602',
      attempts: [
        { replica: 'n1', code: 'draining', error: 'it was draining' },
        { replica: 'n2', outcome: 'error' },
      ],
    })
  })

  it('forgets payloads and calls when their setting is turned off', async () => {
    const { end, ask, nodes, payloadsOf } = cluster({ payloads: true })
    const { id } = await payloadsOf(end(ok))
    nodes.n1.configure(callsSection.parse({}))
    expect(await ask(callShow, { id })).toMatchObject({ arguments: null, result: null })
    nodes.n1.configure(callsSection.parse({ enabled: false }))
    end(ok)
    expect(await ask(callList)).toMatchObject({ calls: [], disabled: ['n1'] })
  })
})

it("shows another principal's call in outline with read, whole with operate, and otherwise not at all", async () => {
  const { end, ask, ids, payloadsOf } = cluster({ payloads: true })
  const attempts = [
    { node: 'n1', outcome: { kind: 'not-sent', error: new OperatingError('draining', 'private') } },
    { node: 'n2', outcome: ok },
  ]
  const { id } = await payloadsOf(end(failure('private'), { args: '{"path":"private"}', attempts }))
  const read = { method: 'resources/read', params: '{"uri":"file:///private"}', tool: null }
  const allowed = end(ok, read)
  end(refusal('denied'), read)
  const seenBy = async (name, ...roles) =>
    JSON.stringify([await ask(callList, {}, { id: name, roles }), await ask(callShow, { id }, { id: name, roles })])
  expect(await seenBy('ada')).toContain('private')
  expect(await seenBy('bob', 'operate')).toContain('private')
  expect(await seenBy('bob', 'read')).toContain('files__read')
  expect(await seenBy('bob', 'read')).not.toContain('private')
  await expect(seenBy('bob')).rejects.toMatchObject({ code: 'not-found' })
  expect(await ids({}, { id: 'bob', roles: [] })).toEqual([])
  expect(await ids({}, { id: 'ada', roles: [] })).toEqual([allowed, id])
})

describe('secrets', () => {
  it.each([
    ['a token', 'refused Bearer hunter2hunter2', {}],
    ['a token at the cut', `${'x '.repeat(985)}https://user:hunter2${'2'.repeat(99)}@host`, {}],
    ['a secret argument', 'wrong: hunter2hunter2', { args: '{"login":[{"password":"hunter2hunter2"}]}' }],
    [
      'a secret in a large member',
      'wrong: hunter2hunter2',
      { args: JSON.stringify({ body: { scan: 'x '.repeat(400_000), password: 'hunter2hunter2' } }) },
    ],
    ['a writeOnly argument', 'wrong: hunter2hunter2', { tool: 'login', args: '{"word":"hunter2hunter2"}' }],
    ["a run's secret input", 'wrong: hunter2', { workflow: { run: 'r', step: 's' } }],
  ])('an error text hides %s', async (_, text, options) => {
    const { end, ask } = cluster()
    const { error } = await ask(callShow, { id: end(failure(text), options) })
    expect(error).toMatch(/\[redacted\]|\[withheld/)
    expect(error).not.toContain('hunter2')
  })

  it.each([[[1, 'x', [{ text: 'a' }], { text: 7 }]], ['text'], [null]])(
    'records a failure with the content %j',
    async (content) => {
      const { end, ask } = cluster()
      const id = end(result({ content, isError: true }), { args: '7' })
      expect(await ask(callShow, { id })).toMatchObject({ error: 'the tool failed without a message' })
    },
  )

  it('keeps an error text that only resembles JSON', async () => {
    const { end, ask } = cluster()
    const error = "[Errno 2] No such file or directory: 'a.txt'"
    expect(await ask(callShow, { id: end(failure(error)) })).toMatchObject({ error })
  })

  it("masks payloads with the secrets of the replica's node, and hides a result if that node is gone", async () => {
    const { end, down, payloadsOf } = cluster({ payloads: true })
    const leak = result({ content: [{ type: 'text', text: 'X=planted-by-operator, you sent hunter2hunter2' }] })
    const shown = await payloadsOf(end(leak, { args: '{"apiKey":"hunter2hunter2","n":1}' }))
    expect(shown.arguments).toEqual({ text: '{"apiKey":"[redacted]","n":1}', isExact: false })
    expect(shown.result.text).toContain('X=[redacted], you sent [redacted]')
    down.add('n2')
    expect((await payloadsOf(end(leak))).result.text).toContain('withheld')
  })

  it.each([
    ['{"id": 12345678901234567890}', true, 28],
    [JSON.stringify({ text: 'x'.repeat(5000) }), false, 4096],
    [JSON.stringify({ text: 'x'.repeat(1e6) }), false, 30],
    [`${'['.repeat(15_000)}${']'.repeat(15_000)}`, false, 28],
  ])('marks only unchanged arguments as exact (%#)', async (args, isExact, length) => {
    const { end, payloadsOf } = cluster({ payloads: true })
    const shown = (await payloadsOf(end(ok, { args }))).arguments
    expect([shown.isExact, shown.text.length]).toEqual([isExact, length])
  })
})

describe('watching', () => {
  it('sends each new call once, and reports what it missed', async () => {
    const { end, ask, down } = cluster({ recentMax: 2 })
    end(ok)
    const events = ask(callWatch, { follow: true })[Symbol.asyncIterator]()
    const next = async () => (await events.next()).value
    expect(await next()).toMatchObject({ event: 'open' })
    const made = [end(ok), end(failure('x'), { on: 'n2' })]
    expect([(await next()).data.id, (await next()).data.id]).toEqual(made)
    const flood = [end(ok), end(ok), end(ok)]
    expect([(await next()).data.id, (await next()).data.id]).toEqual(flood.slice(1))
    expect(await next()).toEqual({ event: 'gap', data: { node: 'n1', reason: 'overflow' } })
    down.add('n2')
    expect(await next()).toEqual({ event: 'gap', data: { node: 'n2', reason: 'unreachable' } })
    await events.return()
  })

  it('limits the open streams of one principal', () => {
    const { ask } = cluster()
    const streams = Array.from({ length: 32 }, () => ask(callWatch, { follow: true }))
    expect(() => ask(callWatch, { follow: true })).toThrow('at most 32')
    streams[0].feed.close()
    expect(ask(callWatch, { follow: true })).toBeDefined()
  })
})

it("keeps a log's errors through a flood of routine lines, and leaves out what servers print", () => {
  const recent = new RecentLines()
  recent.add(0, 'error', 'broke', { text: 'x'.repeat(9000) })
  for (let count = 0; count < 1500; count++) recent.add(0, 'info', 'routine', {})
  recent.add(0, 'info', 'upstream-stderr', { text: 'private' })
  const { lines, hasGap } = recent.read('debug', 0)
  expect([lines.length, lines[0].event, lines.at(-1).event, hasGap]).toEqual([1001, 'broke', 'routine', true])
  expect(JSON.parse(lines[0].fields).truncated).toHaveLength(2048)
  expect(recent.read('warn', 0)).toMatchObject({ lines: [{ event: 'broke' }], hasGap: false })
})
