import { describe, expect, it } from 'vitest'
import { PendingControlMessages } from '../../../src/mcp/forwarding/pending-control-messages.ts'
import type { NodeId } from '../../../src/model/ids.ts'

const [b, c] = ['b' as NodeId, 'c' as NodeId]

function make() {
  let now = 0
  const dropped: string[] = []
  const waiting = new PendingControlMessages({
    clock: { monotonic: () => now },
    dropped: (node, { type }) => void dropped.push(`${node} ${type}`),
  })
  return {
    waiting,
    dropped,
    wait: (ms: number) => (now += ms),
    /** The frame type serves as the message number. */
    add: (node: NodeId, type: number, bytes = 1) => waiting.add(node, { type, payload: new Uint8Array(bytes) }),
    returned: (node: NodeId, generation = 1) => waiting.returned(node, generation).map(({ type }) => type),
  }
}

describe('pending control messages', () => {
  it('go once and in order to the generation that was connected, or to the first if none was', () => {
    const { waiting, add, returned, dropped } = make()
    add(b, 1)
    expect(returned(b, 7)).toEqual([1])
    waiting.lost(b, 7)
    waiting.lost(c, 1)
    for (const type of [2, 3]) add(b, type)
    add(c, 4)
    expect(waiting.nodes()).toEqual([b, c])
    expect([returned(b, 7), returned(b, 7), waiting.nodes()]).toEqual([[2, 3], [], [c]])
    expect([returned(c, 2), dropped]).toEqual([[], ['c 4']])
  })

  it('are dropped after a minute', () => {
    const { waiting, add, returned, dropped, wait } = make()
    waiting.lost(b, 1)
    add(b, 1)
    wait(59_000)
    add(b, 2)
    expect(waiting.nodes()).toEqual([b])
    wait(1000)
    expect([waiting.nodes(), returned(b), dropped]).toEqual([[], [2], ['b 1']])
  })

  it('are limited in count and bytes, and the oldest is dropped', () => {
    const { add, returned, dropped } = make()
    for (let type = 0; type < 1025; type += 1) add(b, type)
    expect(dropped).toEqual(['b 0'])
    expect(returned(b)).toHaveLength(1024)
    const half = 2 * 1024 * 1024
    for (const type of [1, 2, 3]) add(type === 1 ? c : b, type, half)
    expect([dropped.slice(1), returned(b), returned(c)]).toEqual([['c 1'], [2, 3], []])
    for (const type of [4, 5]) add(b, type, half)
    expect(returned(b)).toEqual([4, 5])
  })
})
