import { expect, it, onTestFinished } from 'vitest'
import { StoredProcessRecords } from '../../../../src/features/servers/bindings/process-records.ts'
import { processesState } from '../../../../src/features/servers/bindings/state.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { Random } from '../../../../src/std/random.ts'
import { countingClock } from '../../../counting-clock.ts'
import { memoryState } from '../../../doubles/memory-state.ts'
import { recordedLog } from '../../../integration/mcp/upstream/upstreams-under-test.ts'
import { waitFor } from '../../../wait.ts'

/**
 * The records of several nodes on one state. Each node can be cut off from the quorum.
 */
function cluster(now = Date.now) {
  const { handle } = memoryState(processesState, { now })
  const entries = new Map([['notes', {}]])
  const listeners = []
  const node = (name) => {
    const link = { isUp: true }
    const state = Object.create(handle, {
      propose: {
        value: (...command) =>
          link.isUp ? handle.propose(...command) : Promise.reject(new OperatingError('no-leader', 'no quorum')),
      },
    })
    const registry = { entries, onChange: (listener) => listeners.push(listener) }
    const ports = { clock: { ...countingClock(new Set()), now }, random: new Random(1), log: recordedLog() }
    const records = new StoredProcessRecords({ ...ports, node: name, state, registry, revocations: undefined })
    const moved = []
    records.onMoved((_, owner) => moved.push(owner))
    onTestFinished(() => records.stop())
    const call = (client, process, { isRead = true } = {}) => {
      const use = { server: 'notes', owner: 'ada', client, process }
      const isOwed = records.follow(use)
      if (isRead) records.told(use)
      return isOwed
    }
    return { records, link, moved, call }
  }
  const stored = (process) => waitFor('the record', () => handle.tables.records.get('notes/ada')?.process === process)
  const remove = () => {
    entries.clear()
    for (const listener of listeners) listener()
  }
  return { node, stored, remove, handle }
}

it('tells each earlier client once, also after several replacements, and no client that came later', () => {
  const { call } = cluster().node('a')
  expect([call('api', 'p1'), call('editor', 'p1'), call('api', 'p1')]).toEqual([false, false, false])
  expect([call('api', 'p2'), call('api', 'p2'), call('later', 'p2')]).toEqual([true, false, false])
  expect([call('new', 'p3'), call('editor', 'p3'), call('editor', 'p3')]).toEqual([true, true, false])
})

it('repeats a lost-state notification until it was read, also if the client returns to the process before', () => {
  const { call } = cluster().node('a')
  call('api', 'p1')
  const unread = { isRead: false }
  expect([call('api', 'p2', unread), call('api', 'p2', unread), call('api', 'p1')]).toEqual([true, true, true])
  expect(call('api', 'p1')).toBe(false)
})

it('tells a client on another node, and has the first node end its process', async () => {
  const { node, stored } = cluster()
  const [a, b] = [node('a'), node('b')]
  a.call('api', 'p1')
  await stored('p1')
  b.moved.length = 0
  expect(b.call('api', 'p2')).toBe(true)
  await stored('p2')
  expect([new Set(a.moved), b.moved]).toEqual([new Set(['ada']), []])
})

it('tells a client that went back to the old process before the new one could be committed', async () => {
  let now = Date.now()
  const { node, stored, handle } = cluster(() => now)
  const [a, b] = [node('a'), node('b')]
  a.call('api', 'p1')
  await stored('p1')
  b.link.isUp = false
  now += 5000
  expect(b.call('api', 'p2')).toBe(true)
  now += 5000
  expect(a.call('api', 'p1')).toBe(false)
  now += 5000
  b.link.isUp = true
  await waitFor('the mark', () => handle.tables.records.get('notes/ada').behind.includes('api'))
  expect([b.call('api', 'p2'), b.call('api', 'p2')]).toEqual([true, false])
})

it("tells a client whose first process was on a cut-off node, if another node's is recorded as the first", async () => {
  let now = Date.now()
  const { node, stored, handle } = cluster(() => now)
  const [a, b] = [node('a'), node('b')]
  a.link.isUp = false
  a.call('api', 'p1')
  now += 5000
  expect([b.call('api', 'p2'), b.call('editor', 'p2')]).toEqual([false, false])
  await stored('p2')
  a.link.isUp = true
  await waitFor('the mark', () => handle.tables.records.get('notes/ada').behind.includes('api'))
  expect([b.call('api', 'p2'), b.call('api', 'p2'), b.call('editor', 'p2')]).toEqual([true, false, false])
})

it.each(['a b', 'b a'])(
  'tells a client that used two nodes without a quorum, if their records are committed in the order %s',
  async (order) => {
    let now = Date.now()
    const { node, stored, handle } = cluster(() => now)
    const nodes = { a: node('a'), b: node('b') }
    const { a, b } = nodes
    a.link.isUp = false
    a.call('api', 'p1')
    b.call('api', 'p2')
    await stored('p2')
    b.link.isUp = false
    now += 5000
    expect(b.call('api', 'p3')).toBe(true)
    now += 5000
    expect(a.call('api', 'p1')).toBe(false)
    now += 5000
    const isMarked = () => handle.tables.records.get('notes/ada').behind.includes('api')
    const commits = { a: () => waitFor('the mark', isMarked), b: () => stored('p3') }
    for (const name of order.split(' ')) {
      nodes[name].link.isUp = true
      await commits[name]()
    }
    await new Promise(setImmediate)
    expect([b.call('api', 'p3'), b.call('api', 'p3')]).toEqual([true, false])
    await waitFor('the receipt', () => !isMarked())
  },
)

it('does not let a node that was cut off take a principal back', async () => {
  const { node, stored, handle } = cluster()
  const [a, b] = [node('a'), node('b')]
  a.link.isUp = false
  a.call('api', 'p1')
  b.call('api', 'p2')
  await stored('p2')
  a.link.isUp = true
  await waitFor('the end of its process', () => a.moved.length > 0)
  expect(handle.tables.records.get('notes/ada')?.process).toBe('p2')
})

it('forgets a server that was removed', async () => {
  const { node, stored, remove, handle } = cluster()
  const a = node('a')
  a.call('api', 'p1')
  await stored('p1')
  remove()
  await stored(undefined)
  expect([handle.tables.servers.has('notes'), a.call('api', 'p2')]).toEqual([false, false])
})

it('tells only the runs that used the replaced process, and lets no number of runs displace a client', () => {
  const { call } = cluster().node('a')
  call('editor', 'p1')
  for (let run = 0; run < 100; run += 1) call(`run ${run}`, 'p1')
  expect(['run new', 'run 98', 'run 99', 'editor'].map((client) => call(client, 'p2'))).toEqual([
    false,
    true,
    true,
    true,
  ])
})

it('takes a session back whose first pin names another node than one that has served it', () => {
  const { records } = cluster().node('a')
  const pin = { server: 'notes', session: 's1', node: 'b' }
  expect(records.hasServedSince(pin)).toBe(false)
  records.usedBySession('notes', 's1')
  expect([records.hasServedSince({ ...pin, node: 'a' }), records.hasServedSince(pin)]).toEqual([false, true])
})
