import { describe, expect, it } from 'vitest'
import { masked } from '../../../../src/config/secret-keys.ts'
import { alertsSection } from '../../../../src/config/sections/alerts.ts'
import { Outbox } from '../../../../src/features/observability/alerts/core/outbox.ts'
import {
  highLatency,
  resourcesExhausted,
  ServerOutages,
  serversDown,
} from '../../../../src/features/observability/alerts/core/rules.ts'
import { StuckRuns } from '../../../../src/features/observability/alerts/core/stuck-runs.ts'
import { AlertTracker } from '../../../../src/features/observability/alerts/core/tracker.ts'
import { addCall } from '../../../../src/features/observability/history/core/frame.ts'

const { rules } = alertsSection.parse({})
const down = { rule: 'node_down', subject: 'n3', message: 'unreachable' } as const
const subjects = (conditions) => conditions.map(({ subject }) => subject)

// One character a second. x: the condition holds; f: the alert fires; r: it resolves.
it.each([
  ['xx.xx.xx.', '.........'],
  ['xxxxx....', '..f...r..'],
  ['xxx.x.x..', '..f.....r'],
  ['xxx..xxx.', '..f.r..f.'],
])('turns the condition %s into %s', (seen, expected) => {
  const tracker = new AlertTracker()
  const delays = { forMs: () => 2000, resolveAfterMs: 2000 }
  const changes = seen
    .split('')
    .map((mark, second) => tracker.update(mark === 'x' ? [down] : [], delays, { now: 0, monotonicMs: second * 1000 }))
  expect(changes.map(([alert]) => alert?.state[0] ?? '.').join('')).toBe(expected)
})

describe('the outbox', () => {
  const firing = { ...down, state: 'firing', severity: 'critical', since: 0, resolvedAt: null }
  const ended = { ...firing, state: 'resolved', resolvedAt: 5 }
  const base = { open: [], resolved: [], isSender: true, isWarm: true, repeatMs: 100, now: 10 }
  const sent = (outbox, input) => {
    outbox.update({ ...base, ...input })
    return outbox.queue.splice(0).map(({ state }) => state)
  }

  it('announces as the sender, repeats, and resolves after losing that role', () => {
    const outbox = new Outbox()
    expect(sent(outbox, { open: [firing], isSender: false })).toEqual([])
    expect(sent(outbox, { open: [firing] })).toEqual(['firing'])
    expect(sent(outbox, { open: [firing], now: 109 })).toEqual([])
    expect(sent(outbox, { open: [firing], now: 110 })).toEqual(['firing'])
    expect(sent(outbox, { resolved: [ended], isSender: false })).toEqual(['resolved'])
  })

  it('repeats a recent resolution on takeover, unless the alert fires again', () => {
    expect(sent(new Outbox(), { resolved: [ended] })).toEqual(['resolved'])
    expect(sent(new Outbox(), { resolved: [ended], now: 1e6 })).toEqual([])
    expect(sent(new Outbox(), { resolved: [ended], open: [{ ...firing, since: 7 }] })).toEqual(['firing'])
  })

  it('resolves an alert from before a restart once the node has had time to see it again', () => {
    const before = new Outbox()
    sent(before, { open: [firing] })
    const after = new Outbox(structuredClone(before.saved))
    expect(sent(after, { isWarm: false })).toEqual([])
    expect(sent(after, {})).toEqual(['resolved'])
  })

  it('drops the oldest notifications when full', () => {
    const outbox = new Outbox()
    const open = Array.from({ length: 1002 }, (_, index) => ({ ...firing, subject: `n${index}` }))
    expect(outbox.update({ ...base, open })).toEqual({ added: 1002, dropped: 2 })
    expect(outbox.queue[0].subject).toBe('n2')
  })
})

it('reports the servers that cannot serve', () => {
  const failed = { node: 'n1', status: 'failed', health: 'disconnected', reason: 'exit 1' }
  const starting = { node: 'n1', status: 'starting', health: 'unknown', reason: '' }
  const servers = [
    { name: 'failed', replicas: [failed] },
    { name: 'drained', problem: 'on n1: its node is drained', replicas: [{ status: 'ready' }] },
    { name: 'degraded', problem: null, replicas: [failed, { health: 'healthy' }] },
    { name: 'disabled', replicas: [failed], disabled: true },
    { name: 'slow', replicas: [starting] },
    { name: 'looping', replicas: [starting] },
    { name: 'new', replicas: [], pending: { reason: 'waiting for n1 to start it', blocked: false } },
    { name: 'unplaced', replicas: [], pending: { reason: 'no gpu' } },
  ]
  expect(subjects(serversDown(servers, (name) => name === 'looping'))).toEqual([
    'failed',
    'drained',
    'looping',
    'unplaced',
  ])
})

// One word a look, one letter a replica. s: it starts; u: its node is unreachable; f: it has failed.
it.each([
  [true, 's u s s', '.x..'],
  [true, 'ss su ss', '...'],
  [true, 's f s u s', '.xxxx'],
  [false, 's u s', '.xx'],
])('sees in a server that is new (%s) and goes through %s the outage %s', (isNew, looks, expected) => {
  const causes = { s: 'fetching', u: 'unreachable', f: 'failed' }
  const outages = new ServerOutages()
  let open = []
  const seen = looks.split(' ').map((look) => {
    const replicas = look
      .split('')
      .map((each) => ({ status: each === 's' ? 'starting' : 'failed', cause: causes[each] }))
    open = subjects(outages.conditions([{ name: 'a', pending: null, problem: 'p', replicas, isNew }], new Set(open)))
    return open.length > 0 ? 'x' : '.'
  })
  expect(seen.join('')).toBe(expected)
})

it("reports latency above a server's threshold, given enough calls", () => {
  const cell = (count, ms) => {
    const sums = {}
    for (let index = 0; index < count; index++) addCall(sums, ms, false)
    return sums
  }
  const calls = new Map(
    Object.entries({ slow: cell(5, 9000), rare: cell(4, 9000), fast: cell(5, 4000), batch: cell(5, 9000) }),
  )
  expect(subjects(highLatency('n1', calls, { ...rules.high_latency, servers: { batch: 60_000 } }))).toEqual(['slow'])
})

it('reports each exhausted resource', () => {
  const seen = {
    measured: { cpu: { used: 1.7, limit: 2 }, memory: { used: 90, limit: 100 } },
    capacity: { gpu: 2, tpu: 0 },
    inUse: { gpu: 2, tpu: 0, cpu: 64 },
    queued: 3,
    diskFreeBytes: 2 ** 29,
    isDiskFull: false,
  }
  expect(subjects(resourcesExhausted('n1', seen, rules.resource_exhaustion))).toEqual([
    'n1/memory',
    'n1/gpu',
    'n1/disk',
  ])
})

it.each([
  ['running', { status: 'running' }, 0, true],
  ['running', { status: 'running' }, 950, false],
  ['running', { status: 'delayed', blockedSince: 0, wakeAt: 1001 }, 999, true],
  ['waiting', { status: 'waiting' }, 0, false],
  ['waiting', { status: 'waiting', wakeAt: 5000 }, 0, false],
  ['waiting', { status: 'waiting', wakeAt: 10 }, 0, true],
  ['paused', { status: 'succeeded' }, 0, false],
  ['paused', { status: 'unknown' }, 999, true],
])('at time 1000, a %s run with the task %j, updated at %d, is stuck: %s', (status, task, updatedAt, isStuck) => {
  const tables = {
    unfinished: new Set(['r']),
    runs: new Map([['r', { progress: { status }, updatedAt }]]),
    specs: new Map([['r', { workflow: 'w', createdAt: 0 }]]),
    tasks: { entries: () => [['r/step', task]] },
  }
  expect(subjects(new StuckRuns(tables).conditions(1000, 100))).toEqual(isStuck ? ['r'] : [])
})

it("masks the webhook's URL and headers", () => {
  const webhook = { url: 'https://chat.example.org/hunter2', headers: { 'X-Route': 'hunter2' } }
  expect(JSON.stringify(masked({ webhook }, ['alerts'], new Map()))).not.toContain('hunter2')
})
