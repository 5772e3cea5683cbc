import { expect, it } from 'vitest'
import { Handover } from '../../src/state/handover.ts'
import { Proposals } from '../../src/state/proposals.ts'
import { OperatingError } from '../../src/model/operating-error.ts'

/** A node that follows n1 in term 1. A proposal's content is its name. */
function follower() {
  let now = 0
  const timers = new Set<{ at: number; run: () => void }>()
  const clock = {
    monotonic: () => now,
    after(ms, run) {
      const timer = { at: now + ms, run }
      timers.add(timer)
      return { cancel: () => timers.delete(timer) }
    },
  }
  const sent = []
  const outcomes = {}
  const handover = new Handover(clock)
  handover.observe({ term: 1, leader: 'n1' })
  const submit = (_, name) => sent.push(name)
  const proposals = new Proposals({ submit, nextId: () => `id-${sent.length}`, term: () => 1, handover, clock })
  const idOf = (name): string => `id-${sent.lastIndexOf(name)}`
  return {
    sent,
    outcomes,
    handover,
    proposals,
    timers,
    propose(name, timeoutMs = 10_000) {
      void proposals.propose({ content: name, title: name, change: null, timeoutMs }).then(
        () => (outcomes[name] = 'done'),
        ({ code }) => (outcomes[name] = code),
      )
    },
    refuse: (name, why) => proposals.refused(idOf(name), why),
    apply: (name) => proposals.applied(idOf(name), 1, { kind: 'done' }),
    async pass(ms) {
      for (const end = now + ms; now < end; now += 1)
        for (const timer of timers) if (timer.at <= now && timers.delete(timer)) timer.run()
      await Promise.resolve()
    },
  }
}

it('submits a proposal again until the new leader takes it', async () => {
  const node = follower()
  node.propose('a')
  node.refuse('a', 'transferring')
  await node.pass(30)
  node.handover.observe({ term: 2, leader: null })
  node.refuse('a', 'no-leader')
  await node.pass(30)
  node.apply('a')
  await node.pass(5000)
  expect([node.sent, node.outcomes]).toEqual([['a', 'a', 'a'], { a: 'done' }])
})

it.each([
  ['overwritten', 'outcome-unknown'],
  ['overloaded', 'overloaded'],
  ['disk-full', 'disk-full'],
])('does not repeat a proposal after %s, even during a handover', async (why, code) => {
  const node = follower()
  node.propose('a')
  node.handover.observe({ term: 2, leader: null })
  node.refuse('a', why)
  await node.pass(100)
  expect([node.sent, node.outcomes]).toEqual([['a'], { a: code }])
})

it.each(['no-leader', 'not-leader'])('fails at once with %s if the leader was lost', async (why) => {
  const node = follower()
  node.handover.observe({ term: 1, leader: null })
  node.handover.observe({ term: 2, leader: null })
  node.propose('a')
  node.refuse('a', why)
  await node.pass(0)
  expect(node.outcomes).toEqual({ a: 'no-leader' })
})

it.each([10, 1000, 60_000])(
  'is certain that nothing was applied if no leader comes within %d ms',
  async (timeoutMs) => {
    const node = follower()
    node.propose('a', timeoutMs)
    for (let ms = 0; ms < 3100; ms += 1) {
      node.refuse('a', 'transferring')
      await node.pass(1)
    }
    expect([node.outcomes, node.proposals.size]).toEqual([{ a: 'no-leader' }, 0])
  },
)

it('keeps the order of proposals', async () => {
  const node = follower()
  node.propose('a')
  node.propose('b')
  node.refuse('a', 'transferring')
  node.propose('c')
  await node.pass(100)
  expect(node.sent).toEqual(['a', 'b'])
  node.refuse('b', 'transferring')
  await node.pass(30)
  expect(node.sent).toEqual(['a', 'b', 'a', 'b', 'c'])
})

it('fails a proposal that a later one has overtaken', async () => {
  const node = follower()
  node.propose('a')
  node.propose('b')
  node.refuse('a', 'transferring')
  node.apply('b')
  await node.pass(100)
  expect([node.sent, node.outcomes]).toEqual([['a', 'b'], { a: 'no-leader', b: 'done' }])
})

it('tells held proposals from submitted ones when the node stops', async () => {
  const node = follower()
  node.propose('a')
  node.propose('b')
  node.refuse('b', 'transferring')
  node.proposals.stop(new OperatingError('stopped', 'this node is stopping'))
  await node.pass(0)
  expect([node.outcomes, node.timers.size]).toEqual([{ a: 'outcome-unknown', b: 'stopped' }, 0])
})
