import { afterEach, describe, expect, it } from 'vitest'
import type { NodeId } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { pair, startNode, stopNodes } from '../../mcp/forwarding/lane-rig.ts'
import { waitFor } from '../../wait.ts'

afterEach(stopNodes)
const method = { name: 'test' }

describe('peer RPC', () => {
  it('carries JSON and bytes to a peer and to the node itself', async () => {
    const [a, b] = await pair()
    b.lane.rpc.handle(method, (input) => input)
    for (const value of [{ text: 'ä', list: [1] }, null, undefined, new Uint8Array([1, 2])])
      for (const from of [a, b]) expect(await from.lane.rpc.request(b.node, method, value)).toEqual(value)
  })

  it('passes expected errors on and masks the others', async () => {
    const [a, b] = await pair()
    b.lane.rpc.handle(method, (isExpected) => {
      throw isExpected ? new OperatingError('not-found', 'no such run') : new Error('private')
    })
    await expect(a.lane.rpc.request(b.node, method, true)).rejects.toMatchObject({ code: 'not-found' })
    await expect(a.lane.rpc.request(b.node, method, false)).rejects.toThrow(/^test failed; see the log/)
  })

  it('distinguishes a request that never ran from one whose result was lost', async () => {
    const [a, b] = await pair()
    const huge = new Uint8Array(17 * 1024 * 1024)
    for (const node of [b.node, 'absent' as NodeId])
      await expect(a.lane.rpc.request(node, method, 1)).rejects.toMatchObject({ code: 'server-unavailable' })
    b.lane.rpc.handle(method, () => huge)
    await expect(a.lane.rpc.request(b.node, method, huge)).rejects.toMatchObject({ code: 'too-large' })
    await expect(a.lane.rpc.request(b.node, method, 1)).rejects.toMatchObject({ code: 'outcome-unknown' })
  })

  it.each([
    ['timeout', 'outcome-unknown'],
    ['cancel', 'cancelled'],
    ['disconnect', 'outcome-unknown'],
  ])('aborts the handler on %s', async (how, code) => {
    const [a, b] = await pair()
    const signals: AbortSignal[] = []
    b.lane.rpc.handle(method, (_, { signal }) => new Promise(() => signals.push(signal)))
    const controller = new AbortController()
    const options = { signal: controller.signal, timeoutMs: how === 'timeout' ? 20 : 600_000 }
    const failure = a.lane.rpc.request(b.node, method, 1, options).catch((error: unknown) => error)
    await waitFor('the handler', () => signals.length === 1)
    if (how === 'cancel') controller.abort()
    if (how === 'disconnect') await a.links.close()
    expect(await failure).toMatchObject({ code })
    await waitFor('the abort', () => signals[0]?.aborted)
  })
})

describe('a request to a peer whose link is still opening', () => {
  const limits = { expectsLink: () => true, rpcLinkWaitMs: 60_000 }
  const patient = { timeoutMs: 600_000 }

  it('is delivered once the link opens, unless it was cancelled', async () => {
    const a = await startNode('a', { limits })
    const controller = new AbortController()
    const outcomes = Promise.allSettled([
      a.lane.rpc.request('b', method, 'cancelled', { ...patient, signal: controller.signal }),
      a.lane.rpc.request('b', method, 'wanted', patient),
    ])
    controller.abort()
    const b = await startNode('b', { join: [a.address] })
    const received = []
    b.lane.rpc.handle(method, (input) => received.push(input))
    expect(await outcomes).toMatchObject([{ reason: { code: 'cancelled' } }, { value: 1 }])
    expect(received).toEqual(['wanted'])
  })

  it.each(['timeout', 'stop', 'failed dial'])('fails as never sent after a %s', async (how) => {
    let isDialing = true
    const a = await startNode('a', { limits: { ...limits, expectsLink: () => isDialing } })
    const request = a.lane.rpc.request('b', method, 1, how === 'timeout' ? { timeoutMs: 20 } : patient)
    if (how === 'stop') a.lane.stop()
    isDialing = how !== 'failed dial'
    await expect(request).rejects.toMatchObject({ code: 'server-unavailable' })
  })
})
