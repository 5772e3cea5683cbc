import { describe, expect, it } from 'vitest'
import type { Call, Caller, Outcome } from '../../../src/mcp/calls/call.ts'
import { makeCallIds } from '../../../src/mcp/calls/call-ids.ts'
import { Dispatch } from '../../../src/mcp/calls/dispatch.ts'
import { Serve } from '../../../src/mcp/calls/serve.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { routingOver } from '../routing/router-under-test.ts'
import { View } from '../../../src/mcp/routing/view.ts'
import type { Replica } from '../../../src/model/server/replica.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { CallId, NodeId, ServerName, SessionId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { indexed, member, replica } from '../routing/replicas.ts'
import { observing, type CallEnd } from '../../../src/mcp/calls/stages.ts'

const call: Call = {
  id: 'n1.1.1' as CallId,
  server: 'files' as ServerName,
  method: 'tools/call',
  params: asJsonText('{"name":"read"}'),
  timeoutMs: null,
  origin: null,
}
const done: Outcome = { kind: 'result', result: asJsonText('{"n":12345678901234567890}') }
const refused = (kind: 'not-sent' | 'rejected' | 'unknown'): Outcome => ({
  kind,
  error: new OperatingError('server-unavailable', 'no'),
})
const caller: Caller = { onEvent: () => undefined, cancelled: new AbortController().signal, left: null }

/**
 * A dispatch on n1 in a cluster with scripted nodes. `tried` records the node of each attempt, and `timesMs` its
 * timeout. Each attempt takes 5 ms.
 */
function scripted(options: { replicas: readonly Replica[]; answer: (node: string, try_: number) => Outcome }): {
  dispatch: Dispatch
  tried: string[]
  timesMs: (number | null)[]
  ended: CallEnd[]
} {
  const tried: string[] = []
  const timesMs: (number | null)[] = []
  const ended: CallEnd[] = []
  const perform = (node: string, given: Call): Promise<Outcome> => {
    expect({ ...given, timeoutMs: null }).toEqual(call)
    timesMs.push(given.timeoutMs)
    tried.push(node)
    now += 5
    return Promise.resolve(options.answer(node, tried.length))
  }
  const resumed = (node: string): Promise<Outcome> => {
    tried.push(`resume ${node}`)
    return Promise.resolve(options.answer(node, tried.length))
  }
  let now = 0
  const dispatch = new Dispatch({
    ...routingOver(
      new View({
        self: 'n1' as NodeId,
        state: indexed({
          catalogVersion: 1,
          members: () => ['n1', 'n2', 'n3', 'n4', 'n5'].map((node) => member(node)),
          replicas: () => options.replicas,
        }),
        reachable: () => true,
        draining: () => false,
        liveness: () => 'alive',
      }),
    ),
    here: { call: (given) => perform('local', given), resume: () => resumed('local') },
    peers: { call: (node, given) => perform(node, given), resume: (node) => resumed(node) },
    linkWaitMs: () => 0,
    sessions: {
      distancesOf: () => undefined,
      asks: () => true,
      pinOf: () => undefined,
      pin: () => expect.fail('nothing is pinned'),
    },
    clock: { monotonic: () => now, after: () => expect.fail('nothing is waited for') },
    log: silentLog,
  })
  dispatch.routeAfter([observing((end) => ended.push(end), { clock: { monotonic: () => now }, log: silentLog })])
  return { dispatch, tried, timesMs, ended }
}
/** Fails the test if it is called. */
const neverCalled = {
  call: (): Promise<Outcome> => expect.fail('nothing may be performed'),
  resume: (): Promise<Outcome> => expect.fail('nothing may be resumed'),
}
const on = (...nodes: string[]): Replica[] => nodes.map((node) => replica({ server: 'files', node }))

describe('dispatch', () => {
  it("executes a local server's call here and forwards a remote server's call to its node", async () => {
    const local = scripted({ replicas: on('n1'), answer: () => done })
    expect(await local.dispatch.call(call, caller)).toBe(done)
    expect(local.tried).toEqual(['local'])
    const remote = scripted({ replicas: on('n3'), answer: () => done })
    expect(await remote.dispatch.call(call, caller)).toBe(done)
    expect(remote.tried).toEqual(['n3'])
    const attempts = [{ node: 'n3', outcome: done, reason: 'the only replica' }]
    expect(remote.ended).toEqual([
      { call, tool: 'read', outcome: done, durationMs: 5, node: 'n3', attempts, cancelled: expect.any(AbortSignal) },
    ])
  })

  it.each(['not-sent', 'rejected'] as const)('tries the next replica after %s', async (kind) => {
    const { dispatch, tried, timesMs, ended } = scripted({
      replicas: on('n2', 'n3'),
      answer: (_, count) => (count === 1 ? refused(kind) : done),
    })
    expect(await dispatch.call(call, caller)).toBe(done)
    expect(tried).toEqual(['n2', 'n3'])
    expect(timesMs).toEqual([null, null])
    expect(dispatch.counters).toMatchObject({ active: 0, retries: 1 })
    expect(ended.map(({ outcome }) => outcome.kind)).toEqual(['result'])
  })

  it.each<Outcome>([
    refused('unknown'),
    { kind: 'error', error: asJsonText('{"code":-32603,"message":"x"}') },
    { kind: 'cancelled' },
    done,
  ])('returns $kind unchanged and does not retry', async (outcome) => {
    const { dispatch, tried } = scripted({ replicas: on('n2', 'n3'), answer: () => outcome })
    expect(await dispatch.call(call, caller)).toBe(outcome)
    expect(tried).toHaveLength(1)
  })

  it('returns the last failure after three attempts', async () => {
    const { dispatch, tried } = scripted({ replicas: on('n2', 'n3', 'n4', 'n5'), answer: () => refused('rejected') })
    expect((await dispatch.call(call, caller)).kind).toBe('rejected')
    expect(tried).toEqual(['n2', 'n3', 'n4'])
  })

  it('counts the forwarded calls in flight', async () => {
    const waiting: number[] = []
    const { dispatch } = scripted({
      replicas: on('n2'),
      answer: () => {
        waiting.push(dispatch.counters.forwarded)
        return done
      },
    })
    await dispatch.call(call, caller)
    expect([...waiting, dispatch.counters.forwarded]).toEqual([1, 0])
    const local = scripted({
      replicas: on('n1'),
      answer: () => (waiting.push(local.dispatch.counters.forwarded), done),
    })
    await local.dispatch.call(call, caller)
    expect(waiting).toEqual([1, 0])
  })

  it('gives a retry only the remaining time', async () => {
    const { dispatch, tried, timesMs } = scripted({ replicas: on('n2', 'n3', 'n4'), answer: () => refused('not-sent') })
    expect((await dispatch.call({ ...call, timeoutMs: 59 }, caller)).kind).toBe('not-sent')
    expect(tried).toEqual(['n2', 'n3'])
    expect(timesMs).toEqual([59, 54])
    expect(dispatch.counters.retries).toBe(1)
  })

  it('stops retrying once the caller has cancelled', async () => {
    const cancellation = new AbortController()
    const { dispatch, tried } = scripted({
      replicas: on('n2', 'n3'),
      answer: () => {
        cancellation.abort()
        return refused('not-sent')
      },
    })
    expect(await dispatch.call(call, { ...caller, cancelled: cancellation.signal })).toEqual({ kind: 'cancelled' })
    expect(tried).toEqual(['n2'])
  })

  it('returns not-sent with the cause when no replica is available', async () => {
    const { dispatch, tried, ended } = scripted({
      replicas: [replica({ server: 'files', node: 'n1', status: 'failed', reason: 'exit code 3' })],
      answer: () => done,
    })
    const outcome = await dispatch.call(call, caller)
    expect(outcome).toMatchObject({ kind: 'not-sent', error: { code: 'server-unavailable' } })
    expect(outcome.kind === 'not-sent' && outcome.error.message).toContain('exit code 3')
    expect(tried).toEqual([])
    expect(ended).toMatchObject([{ outcome: { kind: 'not-sent' }, node: null }])
  })
})

describe('a resumed call', () => {
  const ref = { id: call.id, session: 's' as SessionId, after: 3 }

  it('goes only to its executing node, local or remote', async () => {
    const { dispatch, tried } = scripted({ replicas: on('n2', 'n3'), answer: () => refused('unknown') })
    expect((await dispatch.resume('n1' as NodeId, ref, caller)).kind).toBe('unknown')
    expect((await dispatch.resume('n9' as NodeId, ref, caller)).kind).toBe('unknown')
    expect(tried).toEqual(['resume local', 'resume n9'])
    expect(dispatch.counters).toMatchObject({ active: 0, retries: 0 })
  })
})

describe('serve', () => {
  it('rejects a call for a server that does not run here', async () => {
    const serve = new Serve({
      here: neverCalled,
      runs: () => false,
      takes: () => true,
    })
    expect(await serve.call(call, caller)).toMatchObject({
      kind: 'rejected',
      error: { code: 'not-here', retry: 'elsewhere' },
    })
    expect(serve.counters).toEqual({ active: 0, served: 0, refused: 1 })
  })

  it('rejects every call while draining', async () => {
    const serve = new Serve({
      here: neverCalled,
      runs: () => true,
      takes: () => false,
    })
    expect(await serve.call(call, caller)).toMatchObject({
      kind: 'rejected',
      error: { code: 'draining', retry: 'elsewhere', message: expect.stringContaining('the node of server') as string },
    })
  })

  it('rejects calls above its limit and accepts them again once others have ended', async () => {
    const answer = Promise.withResolvers<Outcome>()
    const serve = new Serve({
      here: { ...neverCalled, call: () => answer.promise },
      runs: () => true,
      takes: () => true,
      activeMax: 1,
    })
    const first = serve.call(call, caller)
    expect(await serve.call(call, caller)).toMatchObject({ kind: 'rejected', error: { code: 'overloaded' } })
    answer.resolve(done)
    expect(await first).toBe(done)
    expect(await serve.call(call, caller)).toBe(done)
    expect(serve.counters).toEqual({ active: 0, served: 2, refused: 1 })
  })
})

describe('call ids', () => {
  it('contain the node and generation and never repeat', () => {
    const next = makeCallIds('n1' as NodeId, 7)
    expect([next(), next()]).toEqual(['n1.7.1', 'n1.7.2'])
  })
})
