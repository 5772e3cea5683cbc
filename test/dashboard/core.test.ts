import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { boxSize, layOut, stagesOf } from '../../src/dashboard/core/graph-layout.ts'
import { allConcerns } from '../../src/dashboard/core/attention.ts'
import { quorumOf } from '../../src/dashboard/core/health.ts'
import { serverState } from '../../src/model/shown-states.ts'
import { patchOf } from '../../src/dashboard/core/merge-patch.ts'
import { entriesOf, fieldsOf, plainFieldsOf, startingEntries, valueOf } from '../../src/dashboard/core/schema-fields.ts'
import { trendOf, weightedMean } from '../../src/dashboard/core/series.ts'
import { decisionOf, tasksOf } from '../../src/dashboard/core/tasks.ts'
import { nameIn, stepIn } from '../../src/dashboard/core/workflow-text.ts'

describe('forms', () => {
  const fields = fieldsOf({
    $defs: { Page: { type: 'object', properties: { size: { type: 'integer' } } } },
    properties: {
      zip: { type: ['string', 'null'] },
      ratio: { anyOf: [{ type: 'number' }, { type: 'null' }] },
      dry: { type: 'boolean' },
      page: { $ref: '#/$defs/Page' },
      tags: { type: 'array' },
    },
  })

  it('gives each entry the type of its schema and omits empty ones', () => {
    expect(fields.map(({ kind }) => kind)).toEqual(['text', 'number', 'choice', 'group', 'json'])
    expect(valueOf(fields, {})).toEqual({})
    const entries = { '["zip"]': '01234', '["ratio"]': '.5', '["dry"]': 'false', '["page","size"]': '0' }
    expect(valueOf(fields, entries)).toEqual({ zip: '01234', ratio: 0.5, dry: false, page: { size: 0 } })
    expect(() => valueOf(fields, { '["tags"]': 'a, b' })).toThrow('"tags" is not valid JSON')
  })

  it('accepts recursive and malformed schemas', async () => {
    expect(fieldsOf({ $ref: '#' })).toEqual([])
    expect(fieldsOf({ properties: { next: { $ref: '#' } } })[0].fields[0].fields[0].kind).toBe('json')
    const schemas = fc.dictionary(
      fc.constantFrom('type', 'enum', '$ref', 'anyOf', 'properties', 'required'),
      fc.jsonValue(),
    )
    await fc.assert(
      fc.property(schemas, (a) => fieldsOf({ properties: { a } }).length === 1),
      { seed: 1 },
    )
  })
})

describe('runs', () => {
  it('places each step to the right of its dependencies, whatever its name', () => {
    const { boxes, edges } = layOut(
      new Map([
        ['c', ['constructor', '__proto__']],
        ['constructor', []],
        ['__proto__', ['constructor']],
      ]),
    )
    expect(edges).toHaveLength(3)
    for (const { from, to } of edges) expect(boxes.get(to).x).toBeGreaterThan(boxes.get(from).x + boxSize.width)
  })

  it('orders the longest allowed chain without laying it out', () => {
    const chain = new Map(Array.from({ length: 5000 }, (_, n) => [`s${n}`, n === 4999 ? [] : [`s${n + 1}`]]))
    expect(stagesOf(chain).get('s0')).toBe(4999)
    expect(layOut(chain)).toBeNull()
  })

  it('asks for the approval of items, but not of their group or of a sleep', () => {
    const status = 'waiting'
    const run = {
      steps: {
        a: { key: 'a', kind: 'approval', status, items: [{ key: 'a[0]', status }] },
        b: { key: 'b', kind: 'sleep', status },
      },
    }
    expect(tasksOf(run).map((task) => decisionOf(run, task))).toEqual([null, 'approve', null])
  })
})

describe('summaries', () => {
  it('counts only live voters toward the quorum', () => {
    const members = ['leader', 'voter', 'voter', 'learner', 'learner'].map((raft) => ({ raft, status: 'alive' }))
    expect(quorumOf({ members: members.with(1, { raft: 'voter', status: 'suspect' }) })).toMatchObject({
      alive: 2,
      voters: 3,
      needed: 2,
    })
  })

  it('lists a dead node first, and none of its alerts or replicas again', () => {
    const problems = [{ kind: 'node', subject: 'n3', severity: 'critical', message: 'n3 is down', advice: 'Start it.' }]
    const alerts = [
      { rule: 'node_down', subject: 'n3', message: 'unreachable' },
      { rule: 'clock_skew', subject: 'n2', message: 'a wrong clock' },
      { rule: 'high_latency', subject: 'sql', message: 'slow' },
    ]
    const replicas = [{ status: 'failed', cause: 'unreachable' }]
    const concerns = allConcerns({
      status: { verdict: { problems }, alerts, warnings: ['a wrong clock'] },
      servers: [{ name: 'sql', status: 'ready', rollout: {}, replicas }],
      approvals: { approvals: [] },
      failures: { runs: [] },
    })
    expect(concerns.map(({ message }) => message)).toEqual(['n3 is down', 'slow', 'a wrong clock'])
  })

  it('calls a server on every node ready while one node is down', () => {
    const up = { status: 'ready', health: 'healthy', breaker: 'closed', isServing: true }
    const replicas = [up, { status: 'failed', health: 'disconnected', cause: 'unreachable' }]
    expect(serverState({ ...up, replicas, desiredReplicas: null })).toBe('ready')
    expect(serverState({ ...up, replicas, desiredReplicas: 2 })).toBe('degraded')
  })

  it('calls a server degraded if a replica is missing or its breaker is open', () => {
    const up = { status: 'ready', health: 'healthy', breaker: 'closed', isServing: true }
    expect(serverState({ ...up, replicas: [up] })).toBe('ready')
    expect(serverState({ ...up, isServing: false, health: 'disconnected', replicas: [] })).toBe('unavailable')
    expect(serverState({ ...up, replicas: [up], desiredReplicas: 2 })).toBe('degraded')
    expect(serverState({ ...up, replicas: [up, { ...up, breaker: 'open' }] })).toBe('degraded')
  })

  it('weights rates by calls', () => {
    expect(weightedMean([1, null, 0], [1, 0, 9])).toBe(0.1)
    expect(weightedMean([null], [0])).toBeNull()
  })

  it('forecasts only from enough data, and not far beyond it', () => {
    const rising = [0, 1, 2, null, 4, 5, 6, 7, 8, 9, 10]
    expect(trendOf(rising, 1000, 20).fullInMs).toBeCloseTo(10_000)
    expect(trendOf(rising, 1000, 100)).toEqual({ direction: 'rising' })
    expect(trendOf(rising, 1000, 1000)).toEqual({ direction: 'steady' })
    expect(trendOf(rising.toReversed(), 1000, 20)).toEqual({ direction: 'falling' })
    expect(trendOf([1, 2, 3], 1000, 4)).toBeNull()
  })
})

describe('editing', () => {
  const before = { command: 'a', args: ['--key', '[redacted]'], env: { A: '[redacted]', B: '[redacted]' }, cwd: '/' }

  it('sends only what was changed, and removals as null', () => {
    const after = { command: 'b', args: before.args, env: { A: '[redacted]', C: '1' }, sandbox: {} }
    expect(patchOf(before, after)).toEqual({ command: 'b', env: { B: null, C: '1' }, cwd: null, sandbox: {} })
    expect(patchOf(before, structuredClone(before))).toEqual({})
  })

  it.each([
    [{ args: [...before.args, '-v'] }, 'args'],
    [{ env: { RENAMED: '[redacted]' } }, 'env.RENAMED'],
    [{ env: { A: 'Bearer [redacted]' } }, 'env.A'],
  ])('never sends a mask: %j', (change, key) => {
    expect(() => patchOf(before, { ...before, ...change })).toThrow(`${key} was changed but still contains`)
  })

  it('starts a required array with a skeleton, also for a recursive schema, and leaves an optional one out', () => {
    const list = { type: 'array', items: { $ref: '#/$defs/Item' } }
    const Item = {
      properties: { name: { type: 'string' }, size: { type: 'integer' }, parts: list },
      required: ['name', 'parts'],
    }
    const fields = fieldsOf({ $defs: { Item }, properties: { items: list, more: list }, required: ['items'] })
    expect(valueOf(fields, startingEntries(fields))).toEqual({ items: [{ name: '', parts: [{}] }] })
  })

  it.each([
    'steps:\n  a:\n    name: inner\nname: report # weekly',
    "# about\nname: 'report'\r\nsteps: {}",
    '{\n  "steps": { "a": { "name": "inner" } },\n  "name": "report"\n}',
    '{ name: report, steps: {} }',
  ])('finds the name in %j', (text) => expect(nameIn(text)).toBe('report'))

  it('cuts one step out of a definition', () => {
    const yaml = 'outputs:\n  a: 0\nsteps:\n  ab:\n    value: 1\n  a:\n    value: 2\nfinally:\n  z:\n    value: 3\n'
    expect([stepIn(yaml, 'a'), stepIn(yaml, 'z')]).toEqual(['a:\n  value: 2\n', 'z:\n  value: 3\n'])
  })
})

describe('prefilled forms', () => {
  const texts = { type: 'array', items: { type: 'string' } }
  const properties = {
    amount: { type: 'number' },
    urgent: { type: 'boolean' },
    tone: { enum: ['warm'] },
    to: texts,
    paragraphs: texts,
    tags: { type: 'array', items: { enum: ['a', 'b'] } },
    address: { properties: { city: { type: 'string' } } },
  }
  const submitted = (prefill) => {
    const fields = plainFieldsOf({ properties }, prefill)
    return valueOf(fields, entriesOf(fields, prefill))
  }

  it('submits an untouched prefill as it is', () => {
    const prefill = {
      amount: 0,
      urgent: false,
      to: ['x', 'y'],
      paragraphs: ['a\nb', ''],
      tags: ['b'],
      address: { city: 'Oslo' },
    }
    expect(submitted(prefill)).toEqual(prefill)
  })

  it('submits nothing that the form does not show', () => {
    const prefill = { amount: 'many', tone: 'rude', tags: ['a', 'z'], extra: 1, address: { street: 'x' } }
    expect(submitted(prefill)).toEqual({ tags: ['a'] })
  })
})
