import { afterEach, describe, expect, it } from 'vitest'
import { withAuthenticatedHandoffs } from '../../../src/features/security/access/handoffs.ts'
import type { HandoffResponse } from '../../../src/mcp/calls/call.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { NodeId } from '../../../src/model/ids.ts'
import type { OperatingError } from '../../../src/model/operating-error.ts'
import { frameTypes } from '../../../src/net/wire/frame-types.ts'
import { encodeHandoffMessage } from '../../../src/mcp/forwarding/handoff-codec.ts'
import { waitFor } from '../../wait.ts'
import { linked, pair, session, startNode, stopNodes } from './lane-rig.ts'
import type { RigNode } from './lane-rig.ts'
import { recordDuration } from '../../durations.ts'

afterEach(stopNodes)

const accepted: HandoffResponse = { status: 202, retryAfterS: null, body: null }
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()

/** Accepts handoffs and echoes each message in its response. */
function echoHandoffs(node: RigNode): string[] {
  const taken: string[] = []
  node.lane.handoffs.onHandoff(async (of, message) => {
    expect(of).toBe(session)
    taken.push(text(message))
    return { status: 503, retryAfterS: 7, body: asJsonText(text(message)) }
  })
  return taken
}

function codeOf(promise: Promise<HandoffResponse>): Promise<string> {
  return promise.then(
    ({ status }) => String(status),
    (error: unknown) => (error as OperatingError).code,
  )
}

describe('a handoff', () => {
  it('arrives unchanged and in order, and gets its own response', async () => {
    const [a, b] = await pair()
    const taken = echoHandoffs(b)
    const texts = Array.from({ length: 50 }, (_, at) => `${at}`)
    const answers = await Promise.all(texts.map((each) => a.lane.handoffs.handOff(b.node, session, Buffer.from(each))))
    expect(taken).toEqual(texts)
    expect(answers).toEqual(texts.map((each) => ({ status: 503, retryAfterS: 7, body: each })))
  })

  it.each([
    ['anonymous', undefined],
    ['authenticated', { principal: { name: 'agent' } }],
  ])('waits for a link that is still opening: %s', async (_, context) => {
    const handoffsOf = ({ lane }) => withAuthenticatedHandoffs(lane.handoffs, lane.rpc)
    const a = await startNode('a', { limits: { linkWaitMs: () => 30_000 } })
    const b = await startNode('b')
    handoffsOf(b).onHandoff(async () => accepted)
    const answer = codeOf(handoffsOf(a).handOff(b.node, session, Buffer.from('1'), context))
    a.transport.dial(b.address, 'calls')
    expect(await answer).toBe('202')
  })

  it('is refused if the node is unreachable or has no handler, or the message is too large', async () => {
    const [a, b] = await pair({ limits: { frameBytesMax: 4096, sendBufferBytesMax: 65_536 } })
    const handOff = (node: NodeId, bytes: number): Promise<string> =>
      codeOf(a.lane.handoffs.handOff(node, session, Buffer.alloc(bytes)))
    expect(await handOff('z' as NodeId, 1)).toBe('server-unavailable')
    expect(await handOff(b.node, 1)).toBe('server-unavailable')
    const stop = b.lane.handoffs.onHandoff(async () => accepted)
    expect(await handOff(b.node, 1)).toBe('202')
    expect(await handOff(b.node, 5000)).toBe('server-unavailable')
    stop()
    expect(await handOff(b.node, 1)).toBe('server-unavailable')
  })

  it.each(['its node dies', 'this node stops'])('has an unknown outcome when %s before the response', async (which) => {
    const [a, b] = await pair()
    const taken = Promise.withResolvers<void>()
    b.lane.handoffs.onHandoff(() => {
      taken.resolve()
      return new Promise(() => undefined)
    })
    const answer = codeOf(a.lane.handoffs.handOff(b.node, session, Buffer.from('1')))
    await taken.promise
    const closedAt = performance.now()
    await (which === 'its node dies' ? b : a).links.close()
    expect(await answer).toBe('outcome-unknown')
    recordDuration(performance.now() - closedAt, 3000)
  })

  it('does not receive the response meant for an earlier generation of this node', async () => {
    const b = await startNode('b')
    const held: ((answer: HandoffResponse) => void)[] = []
    b.lane.handoffs.onHandoff(() => new Promise((answer) => held.push(answer)))
    const before = await startNode('a', { join: [b.address] })
    await linked(before, b)
    const lost = codeOf(before.lane.handoffs.handOff(b.node, session, Buffer.from('1')))
    await waitFor('the first', () => held.length === 1)
    await before.links.close()
    expect(await lost).toBe('outcome-unknown')
    const after = await startNode('a', { join: [b.address], hello: { generation: 2, boot: 'another' } })
    await linked(after, b)
    const answer = codeOf(after.lane.handoffs.handOff(b.node, session, Buffer.from('2')))
    await waitFor('the second', () => held.length === 2)
    held[0]?.({ ...accepted, status: 404 })
    held[1]?.(accepted)
    expect(await answer).toBe('202')
  })

  it('accepts a response only from its target node', async () => {
    const b = await startNode('b')
    const c = await startNode('c')
    const a = await startNode('a', { join: [b.address, c.address] })
    await waitFor('both links', () => a.links.reachable(b.node) && a.links.reachable(c.node))
    await linked(a, b)
    const held = Promise.withResolvers<HandoffResponse>()
    const taken = Promise.withResolvers<void>()
    b.lane.handoffs.onHandoff(() => {
      taken.resolve()
      return held.promise
    })
    const answer = a.lane.handoffs.handOff(b.node, session, Buffer.from('1'))
    await taken.promise
    for (const number of [0, 1, 2]) {
      const { type, payload } = encodeHandoffMessage({ kind: 'handed', number, answer: { ...accepted, status: 404 } })
      c.transport.send(a.node, 'calls', type, payload)
    }
    c.transport.send(a.node, 'calls', frameTypes.handed, Uint8Array.of(0x90))
    await waitFor('all that c sent', () => a.lane.counters.framesMalformed === 1)
    held.resolve(accepted)
    expect(await answer).toEqual(accepted)
  })
})
