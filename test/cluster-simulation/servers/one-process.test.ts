/** A stateless server that allows only one process serves everybody, and no other server loses its questions. */
import { describe, expect, it } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { bySuite } from '../../suite.ts'
import { elicitation, personal, scenario, stateless, updated, type Office } from './office.ts'

const outage = { SECOND_FAILS: 'down' }
const problemsOf = async (office: Office) => (await office.show()).problems.map(({ message }) => message)
const reported = [expect.stringMatching(/^it allows only one process.*cannot ask.*questions=false --force$/s)]

/** A client that can answer, and one that cannot. They have one user, and so one account. */
async function both(office: Office, options = {}) {
  return [await office.connect('ann', options), await office.connect('ann', { ...options, capabilities: {} })]
}

describe('a server that takes a port or a lock at its start', () => {
  it.each([
    { LOCKS: 'port' },
    { LOCKS: 'odd' },
    { LOCKS: 'port', IS_HIDDEN: '1' },
    { SECOND_FAILS: 'pid' },
    { WAITS_FOR_LOCK: '1' },
    { TRIES_PORT: '1' },
    { SEIZES_PORT: '1' },
    { ...personal, LOCKS: 'port' },
  ])('serves everybody on its main process, and says so: %j', (env) =>
    scenario({ ...stateless, env }, async (office) => {
      const [ann, plain] = await both(office)
      const pid = await plain.call('pid')
      const running = Promise.all([ann.call('pid'), ann.call('pid')])
      await office.cluster.time.sleep(2000)
      const began = office.cluster.time.elapsed
      expect(await plain.call('pid')).toBe(pid)
      expect(office.cluster.time.elapsed - began).toBeLessThan(1000)
      expect(await running).toEqual([pid, pid])
      expect(await problemsOf(office)).toEqual(reported)
      expect(await ann.call('checkFirst')).toMatch(/allows only one process, so it cannot ask/)
      await office.cluster.time.sleep(5000)
      expect(office.processes).toHaveLength(1)
    }),
  )

  it('loses no call, although a second process kills the first', () =>
    scenario({ ...stateless, env: { SEIZES_PORT: '1', START_MS: '2000', KILLS_AFTER_MS: '2000' } }, async (office) => {
      const [, plain] = await both(office)
      const calls = Array.from({ length: 20 }, (_, index) =>
        office.cluster.time.sleep(index * 400).then(() => plain.call('wait', { ms: 2000 })),
      )
      expect(new Set(await Promise.all(calls))).toEqual(new Set(['waited']))
      expect(await problemsOf(office)).toEqual(reported)
    }))

  it('still asks if the main process crashes while the node tries a second', () =>
    scenario({ ...stateless, env: { SEEKS_PORT: '1', START_MS: '3000' } }, async (office) => {
      office.processes[0].exit(1)
      await office.cluster.time.sleep(20_000)
      const [ann, plain] = await both(office)
      expect([await plain.call('wait', { ms: 1 }), await ann.call('remove', { file: 'a' })]).toEqual(['waited', 'kept'])
    }))

  it('tries again after the replica has slept through the first try', () =>
    scenario({ ...stateless, placement: { idleMs: 1000 }, env: { WAITS_FOR_LOCK: '1' } }, async (office) => {
      await office.cluster.time.sleep(30_000)
      expect(await (await office.connect('ann')).call('wait', { ms: 1 })).toBe('waited')
    }))

  it.each([{ LOCKS: 'port' }, { WAITS_FOR_LOCK: '1' }, { SEIZES_PORT: '1' }])(
    'refuses clients that can answer at once, and says so, if it has asked before an update to %j',
    (env) =>
      scenario(stateless, async (office) => {
        const [ann, plain] = await both(office)
        expect(await ann.call('remove', { file: 'a' })).toBe('kept')
        await office.cluster.admin('PATCH /servers/files?force=true', { env })
        await office.cluster.time.sleep(60_000)
        const running = plain.call('wait', { ms: 3000 })
        const began = office.cluster.time.elapsed
        expect(await ann.call('remove', { file: 'a' })).toMatch(/^failed: .*questions=false --force/)
        expect(office.cluster.time.elapsed - began).toBeLessThan(2000)
        expect([await running, office.deleted]).toEqual(['waited', []])
        expect(await problemsOf(office)).toContainEqual(
          expect.stringMatching(/only one process.*can answer questions fail/),
        )
      }),
  )

  it("names the key if a call fails in an account's process that lacks the port", () =>
    scenario({ ...stateless, env: { ...personal, TRIES_PORT: '1' } }, async (office) => {
      const [ann, plain] = await both(office)
      expect(await plain.call('bridge')).toBe('connected')
      expect(await ann.call('bridge')).toMatch(/^failed: Browser not connected.*questions=false --force/s)
    }))

  it.each([{}, { FAILING_START: '2' }, { START_MS: '15000' }, { INDEXES: '1000' }, { INDEXES: '60000' }])(
    'still asks if each process finds a port: %j',
    (env) =>
      scenario({ ...stateless, env: { SEEKS_PORT: '1', ...env } }, async (office) => {
        await office.cluster.time.sleep(40_000)
        const [ann, plain] = await both(office)
        await plain.call('pid')
        expect([await ann.call('remove', { file: 'a' }), await problemsOf(office)]).toEqual(['kept', []])
      }),
  )

  it.each([
    [{}, null],
    [{ FAILING_START: '2' }, null],
    [{ LOCKS: 'port' }, expect.stringMatching(/EADDRINUSE[^;]*$/)],
    [{ WAITS_FOR_LOCK: '1' }, expect.stringMatching(/initialize[^;]*$/)],
    [{ ...personal, LOCKS: 'port' }, null],
  ])('tells whether a second process starts, with %j', (env, failure) =>
    scenario({ ...stateless, env }, async (office) => {
      const pids = office.processes.slice(0, 1).map(({ pid }) => pid)
      expect(await office.cluster.admin('POST /servers/files/probe', {}, { timeoutMs: 300_000 })).toEqual({ failure })
      expect(office.processes.map(({ pid }) => pid)).toEqual(pids)
    }),
  )

  it('still asks its first user after a probe', () =>
    scenario(stateless, async (office) => {
      await office.cluster.admin('POST /servers/files/probe', {})
      expect(await (await office.connect('ann')).call('remove', { file: 'a' })).toBe('kept')
    }))
})

describe('a server that takes a port or a lock in a call', () => {
  const orders = ['ap', 'pa', 'apa', 'ab', 'abp', 'pabpa']
  const cases = orders.flatMap((order) => [
    [order, 'query', 'legacy', {}],
    [order, 'search', 'modern', {}],
    [order, 'query', 'legacy', personal],
  ])
  it.each(cases)('fails no call in the order %s, of %s, with %s clients and %j', (order, tool, era, env) =>
    scenario({ ...stateless, env }, async (office) => {
      const [a, p] = await both(office, { era })
      const clients = { a, p, b: await office.connect('ann', { era, capabilities: { sampling: {} } }) }
      for (const each of order) expect(await clients[each].call(tool), each).toBe('rows')
      expect(await problemsOf(office)).toEqual(order === 'ap' ? [] : reported)
    }),
  )

  const gaps = [-200, -20, 0, 20, 200].flatMap((ms) => [
    [ms, false],
    [ms, true],
  ])
  it.each(gaps)('fails no call if both processes first need it %i ms apart; it has asked: %s', (gapMs, hasAsked) =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      if (hasAsked) await ann.call('remove', { file: 'a' })
      await Promise.all([ann.call('pid'), plain.call('pid')])
      const after = (ms: number, client) => office.cluster.time.sleep(Math.max(0, ms)).then(() => client.call('query'))
      expect(await Promise.all([after(gapMs, ann), after(-Number(gapMs), plain)])).toEqual(['rows', 'rows'])
    }),
  )

  it.each(seedsOf(bySuite(10, 300)))('fails no call of callers that come at random: seed %i', (seed) =>
    scenario(
      stateless,
      async (office) => {
        const pick = (values) => values[office.cluster.random.below(values.length)]
        const clients = [...(await both(office)), await office.connect('bob', { capabilities: { sampling: {} } })]
        const calls = Array.from({ length: 12 }, async () => {
          const [client, tool] = [pick(clients), pick(['query', 'query', 'wait'])]
          const [afterMs, ms] = [office.cluster.random.below(pick([1, 100, 3000])), pick([0, 0, 400, 2000])]
          await office.cluster.time.sleep(afterMs)
          return client.call(tool, { ms })
        })
        expect((await Promise.all(calls)).filter((result) => result.startsWith('failed'))).toEqual([])
      },
      {},
      seed,
    ),
  )

  const loads = [
    ['queryOnce', false],
    ['queryOnce', true],
    ['query', true],
    ['search', true],
  ]
  it.each(seedsOf(bySuite(3, 60)).flatMap((seed) => loads.map((load) => [...load, seed])))(
    'fails no call of %s under a steady load, and goes on asking; it has asked: %s; seed %i',
    (tool, hasAsked, seed) => {
      const play = async (office: Office) => {
        const { time, random } = office.cluster
        const [ann, plain] = await both(office)
        const bob = await office.connect('bob')
        if (hasAsked) await ann.call('remove', { file: 'a' })
        // A folder's lock that is taken this late shows only between calls.
        const results = new Set()
        for (const client of tool === 'search' ? [plain, ann] : []) results.add(await client.call(tool))
        const work = async (client) => {
          for (let count = 0; count < 10; count += 1)
            results.add(await time.sleep(random.below(300)).then(() => client.call(tool)))
        }
        await Promise.all([ann, plain, ...(hasAsked ? [bob] : [])].map(work))
        expect([results, await ann.call('remove', { file: 'a' })]).toEqual([new Set(['rows']), 'kept'])
      }
      return scenario({ ...stateless, env: { IMPORT_MS: '2000' } }, play, {}, Number(seed))
    },
  )

  it.each([3000, 40_000])('serves a caller that cannot answer while the process that has it is busy for %i ms', (ms) =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      const running = ann.call('query', { ms })
      await office.cluster.time.sleep(2000)
      expect(await Promise.all([plain.call('query'), plain.call('query'), running])).toEqual(['rows', 'rows', 'rows'])
      expect([await plain.call('query'), await ann.call('query')]).toEqual(['rows', 'rows'])
    }),
  )

  it("leaves an account's main process alone if the server has asked before", () =>
    scenario({ ...stateless, env: personal }, async (office) => {
      const [ann, plain] = await both(office)
      expect([await ann.call('remove', { file: 'a' }), await plain.call('query')]).toEqual(['kept', 'rows'])
      expect(await ann.call('query')).toMatch(/^failed: .*questions=false --force/s)
      expect(await plain.call('query')).toBe('rows')
    }))

  it('takes turns if it has asked before, and goes on asking', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      const other = await office.connect('ann', { capabilities: { sampling: {} } })
      expect(await ann.call('remove', { file: 'a' })).toBe('kept')
      for (const client of [plain, ann, other, plain, other, ann]) expect(await client.call('query')).toBe('rows')
      const calls = [plain, ann, other, plain, other].map((client) => client.call('query', { ms: 4000 }))
      expect(new Set(await Promise.all(calls))).toEqual(new Set(['rows']))
      expect(await ann.call('remove', { file: 'a' })).toBe('kept')
      expect(await problemsOf(office)).toEqual([expect.stringMatching(/only one process.*take turns/)])
    }))

  it('serves a client that can answer while the main process is never idle', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      await plain.call('query')
      const running = plain.call('wait', { ms: 30_000 })
      expect([await ann.call('query'), await running]).toEqual(['rows', 'waited'])
    }))

  it('makes calls wait for each other if each opens the database, and goes on asking', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      for (const client of [plain, ann]) await client.call('queryOnce', { closeMs: 50 })
      for (const [first, second] of [
        [ann, plain],
        [plain, ann],
      ]) {
        await office.cluster.time.sleep(2000)
        const running = first.call('queryOnce', { ms: 12_000 })
        await office.cluster.time.sleep(1500)
        expect([await second.call('queryOnce'), await running]).toEqual(['rows', 'rows'])
      }
      await plain.call('queryOnce', { closeMs: 5000 })
      expect([await ann.call('remove', { file: 'a' }), await problemsOf(office)]).toEqual(['kept', []])
    }))

  it('lets a task finish in the process that has the database, and then serves the caller that waits', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      await ann.call('query')
      await ann.request('tools/call', { name: 'begin', task: {} })
      const waiting = plain.call('query')
      await office.cluster.time.sleep(20_000)
      expect(JSON.stringify(await ann.request('tasks/get', { taskId: 't1' }))).toContain('working')
      await ann.request('tasks/result', { taskId: 't1' })
      expect([await waiting, await ann.call('query')]).toEqual(['rows', 'rows'])
    }))

  it('takes turns after a timeout, but not at the cost of a task', () =>
    scenario({ ...stateless, tools: { wait: { timeoutMs: 200 } } }, async (office) => {
      const [ann, plain] = await both(office)
      expect([await ann.call('remove', { file: 'a' }), await plain.call('query')]).toEqual(['kept', 'rows'])
      await plain.call('wait', { ms: 1000 })
      expect([await ann.call('query'), await plain.call('query')]).toEqual(['rows', 'rows'])
      await plain.request('tools/call', { name: 'begin', task: {} })
      await office.cluster.time.sleep(700_000)
      await ann.call('pid')
      expect(JSON.stringify(await plain.request('tasks/get', { taskId: 't1' }))).toContain('working')
    }))

  it('moves subscriptions to the main process', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      await ann.request('resources/subscribe', { uri: 'file:///a' })
      expect([await plain.call('query'), await ann.call('query')]).toEqual(['rows', 'rows'])
      await office.cluster.time.sleep(2000)
      expect(office.processes).toHaveLength(1)
      office.processes[0].touch('file:///a')
      await office.cluster.time.sleep(2000)
      expect(ann.received.filter(({ method }) => method === updated)).toHaveLength(1)
    }))

  it.each([
    ['listen', {}],
    ['query', { IS_GENERATED: '1' }],
  ])('fails one call of a client that can answer if nothing else shows the conflict: %s, %j', (tool, env) =>
    scenario({ ...stateless, env }, async (office) => {
      const [ann, plain] = await both(office)
      expect([await ann.call(tool), await plain.call(tool)]).toEqual(['rows', 'rows'])
      expect(await ann.call(tool)).toMatch(/^failed: .*later calls all use that one/s)
      expect([await ann.call(tool), await problemsOf(office)]).toEqual(['rows', reported])
    }),
  )

  it('gives the main process a lock that the node cannot see after one failure, and names the key', () =>
    scenario({ ...stateless, env: { IS_HIDDEN: '1' } }, async (office) => {
      const [ann, plain] = await both(office)
      const advice = /^failed: .*set lock.*questions=false --force/s
      expect(await ann.call('query')).toBe('rows')
      expect(await plain.call('query')).toMatch(advice)
      await office.cluster.time.sleep(1000)
      expect(await plain.call('query')).toBe('rows')
      expect(await ann.call('query')).toMatch(advice)
    }))

  it('makes later calls wait too, while the process that has the lock is exiting', () =>
    scenario({ ...stateless, env: { STOP_MS: '1000' } }, async (office) => {
      const plain = await office.connect('cy', { capabilities: {} })
      await (await office.connect('ann')).call('query')

      const calls = [0, 30, 400].map((ms) => office.cluster.time.sleep(ms).then(() => plain.call('query')))
      expect(await Promise.all(calls)).toEqual(['rows', 'rows', 'rows'])
    }))

  it.each([
    ['ten seconds', false, 11_000],
    ['not at all, once it has such a lock too', true, 1000],
  ])('waits for a busy process with a lock of its own: %s', (_how, hasOwnLock, limitMs) =>
    scenario(stateless, async (office) => {
      const [ann, plain] = [await office.connect('ann'), await office.connect('cy', { capabilities: {} })]
      if (hasOwnLock) await plain.call('lockOwnFile')
      await ann.call('lockOwnFile')
      const running = ann.call('wait', { ms: 25_000 })
      await office.cluster.time.sleep(500)
      const began = office.cluster.time.elapsed
      expect(await plain.call('pid')).toMatch(/^n\d \d+$/)
      expect(office.cluster.time.elapsed - began).toBeLessThan(limitMs)
      expect(await running).toBe('waited')
    }),
  )

  it('leaves a process without a lock alone when the main one first runs a tool', () =>
    scenario(stateless, async (office) => {
      const ann = await office.connect('ann')
      const pid = await ann.call('pid')
      expect(await (await office.connect('cy', { capabilities: {} })).call('query')).toBe('rows')
      expect(await ann.call('pid')).toBe(pid)
    }))

  it.each([
    ['fails', { ...personal, LOCKS: 'port' }],
    ['waits', { ...personal, WAITS_FOR_LOCK: '1' }],
  ])("serves an account's client that cannot answer after one that can, if a second process %s", (_how, env) =>
    scenario({ ...stateless, env }, async (office) => {
      const ann = await office.connect('ann')
      const plain = await office.connect('ann', { capabilities: {} })
      expect(await ann.call('remove', { file: 'a' })).toBe('kept')
      const running = ann.call('wait', { ms: 3000 })
      await office.cluster.time.sleep(500)
      const calls = [plain.call('pid'), plain.call('pid'), running]
      await office.cluster.time.sleep(1000)
      const late = ann.call('remove', { file: 'a' })
      const [pid, ...others] = await Promise.all(calls)
      expect([pid, ...others]).toEqual([expect.stringMatching(/^n\d \d+$/), pid, 'waited'])
      await late
      expect([await plain.call('pid'), office.deleted]).toEqual([pid, []])
    }),
  )

  it('ends a subscribed process too, if the main one cannot start beside it', () =>
    scenario({ ...stateless, env: { ...personal, LOCKS: 'port' } }, async (office) => {
      await (await office.connect('ann')).request('resources/subscribe', { uri: 'file:///a' })
      const plain = await office.connect('ann', { capabilities: {} })
      await plain.request('resources/subscribe', { uri: 'file:///b' })
      await office.cluster.time.sleep(60_000)
      expect(office.processes.map(({ subscribed }) => [...subscribed])).toEqual([['file:///b', 'file:///a']])
    }))

  it('keeps tasks and subscriptions while the main process starts slowly', () =>
    scenario({ ...stateless, env: { ...personal, START_MS: '20000' } }, async (office) => {
      const [ann, bob] = [await office.connect('ann'), await office.connect('ann', { capabilities: { sampling: {} } })]
      await ann.request('tools/call', { name: 'begin', task: {} })
      await bob.request('resources/subscribe', { uri: 'file:///b' })
      const pids = [await ann.call('pid'), await bob.call('pid')]
      expect(await (await office.connect('ann', { capabilities: {} })).call('pid')).toMatch(/^n\d \d+$/)
      expect([await ann.call('pid'), await bob.call('pid')]).toEqual(pids)
    }))
})

describe('a server that opens its database for each call', () => {
  const preparing = { ...stateless, env: { PREPARES_MS: '1000' } }
  const removal = async (office: Office, client) => [
    await client.call('remove', { file: 'a' }),
    await problemsOf(office),
  ]

  it.each([false, true])(
    'starts a process after a long query, if the start opens it too; it has asked: %s',
    (hasAsked) =>
      scenario(preparing, async (office) => {
        const first = await office.connect('ann', hasAsked ? {} : { capabilities: {} })
        if (hasAsked) await first.call('remove', { file: 'a' })
        const running = first.call('queryOnce', { ms: 20_000 })
        await office.cluster.time.sleep(300)
        expect(await removal(office, await office.connect('bob'))).toEqual(['kept', []])
        expect(await running).toBe('rows')
      }),
  )

  it('fails no call while further processes open it at their start', () =>
    scenario(preparing, async (office) => {
      const plain = await office.connect('cy', { capabilities: {} })
      const results = new Set([await plain.call('queryOnce')])
      const work = async () => {
        for (let count = 0; count < 50; count += 1)
          results.add(await office.cluster.time.sleep(200).then(() => plain.call('queryOnce')))
      }
      const join = async (name: string) => {
        const client = await office.connect(name, { capabilities: name === 'ann' ? elicitation : { sampling: {} } })
        results.add(await client.call('queryOnce'))
      }
      await Promise.all([work(), join('ann'), join('bob')])
      expect([results, await problemsOf(office)]).toEqual([new Set(['rows']), []])
    }))

  it('goes on asking if two processes open it at their start together', () =>
    scenario({ ...stateless, env: { PREPARES_MS: '5000' } }, async (office) => {
      const clients = [await office.connect('ann'), await office.connect('bob', { capabilities: { sampling: {} } })]
      await Promise.all(clients.map((client) => client.call('pid')))
      await office.cluster.time.sleep(20_000)
      expect(await removal(office, clients[0])).toEqual(['kept', []])
    }))

  it.each([{}, { PREPARES_MS: '1000' }])('goes on asking if a call gives up waiting for a query: %j', (env) =>
    scenario({ ...stateless, env, timeoutMs: 5000, tools: { queryOnce: { timeoutMs: 60_000 } } }, async (office) => {
      const [ann, plain] = await both(office)
      const running = plain.call('queryOnce', { ms: 50_000 })
      await office.cluster.time.sleep(300)
      expect(await ann.call('read')).toMatch(/^failed/)
      await running
      expect(await removal(office, ann)).toEqual(['kept', []])
    }),
  )

  it.each(['main', 'answering'])(
    'serves the others while a query that has timed out goes on in the %s process',
    (kind) =>
      scenario({ ...stateless, tools: { queryOnce: { timeoutMs: 2000 } } }, async (office) => {
        const [ann, plain] = await both(office)
        const [first, second] = kind === 'main' ? [plain, ann] : [ann, plain]
        for (const client of [first, second]) await client.call('read')
        expect(await first.call('queryOnce', { ms: 40_000 })).toMatch(/^failed/)
        await office.cluster.time.sleep(2000)
        expect(await second.call('read')).toBe('rows')
        expect(await removal(office, ann)).toEqual(['kept', []])
      }),
  )

  it('makes a write wait for a query that only reads', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      for (const client of [ann, plain]) await client.call('read')
      for (const ms of [6000, 6000, 30_000]) {
        const running = ann.call('read', { ms })
        await office.cluster.time.sleep(1500)
        expect([await plain.call('queryOnce'), await running]).toEqual(['rows', 'rows'])
      }
      expect(await removal(office, ann)).toEqual(['kept', []])
    }))

  it.each([
    ['read', {}],
    ['wait', { KEEPS_READING: '1' }],
  ])('runs calls of %s side by side if the server only reads: %j', (tool, env) =>
    scenario({ ...stateless, env }, async (office) => {
      const [ann, plain] = await both(office)
      for (const client of [ann, plain]) await client.call(tool, { ms: 20 })
      const running = ann.call(tool, { ms: 30_000 })
      await office.cluster.time.sleep(1500)
      const began = office.cluster.time.elapsed
      await plain.call(tool === 'read' ? 'read' : 'pid')
      expect(office.cluster.time.elapsed - began).toBeLessThan(1000)
      await running
      expect(await removal(office, ann)).toEqual(['kept', []])
    }),
  )
})

describe('a server that uses SQLite', () => {
  const orders = ['list pW', 'aR pW', 'aW pR', 'aW pW', 'pR aR pW', 'aR pR aR pW', 'pR aW pW', 'pW aR pW pR']
  it.each(orders.flatMap((order) => [{}, { READS_SQLITE: '1' }].map((env) => [order, env])))(
    'serves a caller that cannot answer in exclusive mode, in the order %s, with %j',
    (order, env) =>
      scenario({ ...stateless, env }, async (office) => {
        const [a, p] = await both(office)
        for (const step of order.split(' ')) {
          if (step === 'list') {
            await a.request('tools/list', {})
            continue
          }
          const [client, allowed] = step[0] === 'p' ? [p, /^rows$/] : [a, /^rows$|^failed: .*questions(=|: )false/s]
          expect(await client.call(step[1] === 'R' ? 'select' : 'insert'), step).toMatch(allowed)
        }
      }),
  )

  const pairs = ['ap', 'pa', 'ab'].flatMap((order) => [2000, 18_000].map((ms) => [order, ms]))
  it.each(pairs)('makes a call wait for an open transaction, in the order %s, for %i ms', (order, ms) =>
    scenario(stateless, async (office) => {
      const [a, p] = await both(office)
      const clients = { a, p, b: await office.connect('bob', { capabilities: { sampling: {} } }) }
      const [first, second] = [clients[order[0]], clients[order[1]]]
      for (const client of [first, second]) await client.call('execute')
      const running = first.call('execute', { ms })
      await office.cluster.time.sleep(500)
      expect([await second.call('execute', { isSilent: true }), await running]).toEqual(['rows', 'rows'])
      expect([await a.call('remove', { file: 'a' }), await problemsOf(office)]).toEqual(['kept', []])
    }),
  )

  it('holds no call up for a transaction that waits for an answer', () =>
    scenario(stateless, async (office) => {
      const { time } = office.cluster
      const ann = await office.connect('ann', { answerMs: 50_000 })
      const plain = await office.connect('cy', { capabilities: {} })
      await plain.call('wait', { ms: 1 })
      const asking = ann.call('confirmInTransaction')
      await time.sleep(2000)
      expect(await Promise.race([plain.call('wait', { ms: 20_000 }), asking])).toBe('waited')
      expect(await asking).toBe('false')
    }))

  it('waits for the transaction of a call that has timed out, and reports no problem', () =>
    scenario({ ...stateless, tools: { transact: { timeoutMs: 500 } } }, async (office) => {
      const [ann, plain] = await both(office)
      await ann.call('execute')
      expect(await plain.call('transact', { ms: 25_000 })).toMatch(/^failed/)
      expect([await ann.call('execute'), await problemsOf(office)]).toEqual(['rows', []])
    }))

  it('makes a start wait for an open transaction', () =>
    scenario({ ...stateless, env: { MIGRATES: '1' } }, async (office) => {
      const running = (await office.connect('cy', { capabilities: {} })).call('execute', { ms: 16_000 })
      await office.cluster.time.sleep(2000)
      expect([await (await office.connect('ann')).call('remove', { file: 'a' }), await running]).toEqual([
        'kept',
        'rows',
      ])
    }))

  it.each([false, true])(
    'gives the main process a transaction that another has left open; it has asked: %s',
    (hasAsked) =>
      scenario({ ...stateless, env: { STOP_MS: '1000' } }, async (office) => {
        const [ann, plain] = await both(office)
        if (hasAsked) await ann.call('remove', { file: 'a' })
        for (const client of [ann, plain]) await client.call('transact', { ms: 1 })
        await ann.call('execute', { staysOpen: true })
        const calls = [0, 3500].map((ms) => office.cluster.time.sleep(ms).then(() => plain.call('transact', { ms: 1 })))
        expect(await Promise.all(calls)).toEqual(['rows', 'rows'])
      }),
  )

  it('reports a transaction that the main process has left open, for as long as it keeps others out', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      await plain.call('execute', { staysOpen: true })
      expect(await ann.call('execute')).toMatch(/^failed: .*questions=false --force/s)
      expect(await problemsOf(office)).toEqual([expect.stringMatching(/keeps SQLite locked.*questions=false --force$/)])
      await plain.call('execute')
      expect([await ann.call('remove', { file: 'a' }), await problemsOf(office)]).toEqual(['kept', []])
    }))

  it('takes turns once two transactions have begun together without a busy timeout', () =>
    scenario(stateless, async (office) => {
      const clients = await both(office)
      const together = () => Promise.all(clients.map((client) => client.call('transact', { ms: 500, afterMs: 100 })))
      for (const client of clients) await client.call('transact', { ms: 1 })
      expect((await together()).sort()).toEqual([expect.stringMatching(/^failed: .*questions=false --force/s), 'rows'])
      expect(await together()).toEqual(['rows', 'rows'])
    }))

  it('holds no call up for a tool that uses no database, whatever its caller has made it say', () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      const pids = [await ann.call('pid'), await plain.call('pid')]
      expect(await plain.call('fail', { text: 'database is locked' })).toBe('failed: database is locked')
      const running = ann.call('wait', { ms: 9000 })
      await office.cluster.time.sleep(2000)
      expect(await Promise.race([plain.call('pid'), running])).toBe(pids[1])
      expect([await running, await ann.call('pid')]).toEqual(['waited', pids[0]])
    }))
})

describe('a server that has a process for each of many users', () => {
  async function manyUsers(office: Office) {
    const users = []
    for (let index = 0; index < 20; index++) {
      users.push(await office.connect(`user${index}`))
      expect(await users[index].call('remove', { file: 'a' })).toBe('kept')
    }
    await office.cluster.time.sleep(2000)
    return { users, plain: await office.connect('cy', { capabilities: {} }) }
  }

  // A scan blocks the node for a quarter of a millisecond or more.
  it.each(['connect ECONNREFUSED', 'address already in use'])(
    'scans no idle one again if calls fail with "%s"',
    (text) =>
      scenario(stateless, async (office) => {
        const { users, plain } = await manyUsers(office)
        const caller = text.startsWith('connect') ? plain : users[0]
        const busy = [await plain.call('pid'), await caller.call('pid')]
        await caller.call('fail', { text })
        const scanned = new Set<string>()
        for (const { machine, pid, locksAndPorts } of office.processes)
          locksAndPorts[Symbol.iterator] = () => (scanned.add(`${machine.id} ${pid}`), [].values())
        for (let round = 0; round < 10; round++) {
          await office.cluster.time.sleep(100)
          expect(await caller.call('fail', { text })).toContain(text)
        }
        expect(office.processes).toHaveLength(21)
        expect([...scanned].filter((each) => !busy.includes(each))).toEqual([])
      }),
  )

  it.each([0, 500, 5000])('gives the main process a database that one has taken %i ms before', (ms) =>
    scenario(stateless, async (office) => {
      const { users, plain } = await manyUsers(office)
      await plain.call('pid')
      expect(await users[7].call('query')).toBe('rows')
      await office.cluster.time.sleep(ms)
      expect(await plain.call('query')).toBe('rows')
    }),
  )

  it('gives the main process a database that one takes just after its reply', () =>
    scenario(stateless, async (office) => {
      const { users, plain } = await manyUsers(office)
      await users[7].call('queryLater')
      await plain.call('pid')
      await office.cluster.time.sleep(5000)
      expect(await plain.call('query')).toBe('rows')
    }))
})

describe('no tool skips its confirmation', () => {
  it.each([outage, { SECOND_FAILS: 'busy' }])('if a process fails to start with %j', (env) =>
    scenario({ ...stateless, env }, async (office) => {
      const [ann, plain] = await both(office)
      await plain.call('pid')
      expect(await ann.call('remove', { file: 'a' })).toMatch(/^failed: .*"questions: false"/)
      expect(office.deleted).toEqual([])
    }),
  )

  it.each([
    ['has a lock of its own', 'lockOwnFile', {}, null],
    ['has a lock for a short call', 'save', { ms: 3000 }, null],
    ['has a lock for a long call', 'save', { ms: 30_000 }, null],
    ['has a lock for a call that has timed out', 'save', { ms: 30_000 }, 200],
    ['has a lock for a job in the background', 'saveLater', {}, null],
    ['has the lock of a folder for a long call', 'save', { ms: 50_000, file: '/data/.lock' }, null],
    ['has opened a preview', 'preview', {}, null],
    ['is in a transaction', 'save', { ms: 30_000, kind: 'transaction' }, null],
  ])('if the main process %s', (_what, tool, input, timeoutMs) =>
    scenario({ ...stateless, ...(timeoutMs && { tools: { save: { timeoutMs } } }) }, async (office) => {
      const [ann, plain] = await both(office)
      const running = plain.call(tool, input)
      await office.cluster.time.sleep(2000)
      await ann.call('fail', { text: 'EADDRINUSE 8080 /data/notes.json' })
      expect([await ann.call('remove', { file: 'a' }), await problemsOf(office)]).toEqual(['kept', []])
      await running
    }),
  )

  it("if a tool passes on another program's error", () =>
    scenario(stateless, async (office) => {
      const [ann, plain] = await both(office)
      await ann.call('pid')
      expect(await plain.call('bind')).toMatch(/^failed: /)
      expect([await ann.call('remove', { file: 'a' }), await problemsOf(office)]).toEqual(['kept', []])
    }))
})

it.each([
  ['has opened a port after its start', { SEEKS_LATER: '1' }, 'pid', {}],
  ['has a lock for a long call', {}, 'save', { ms: 30_000 }],
  ['has the lock of a folder for a long call', {}, 'save', { ms: 58_000, file: '/data/.lock' }],
])('keeps a caller that cannot answer on the main process while another %s', (_what, env, tool, input) =>
  scenario({ ...stateless, env }, async (office) => {
    const running = (await office.connect('ann')).call(tool, input)
    await office.cluster.time.sleep(2000)
    expect(await (await office.connect('bob', { capabilities: {} })).call('remove', { file: 'a' })).toBe('deleted')
    expect([await running, await problemsOf(office)]).toEqual([expect.not.stringMatching(/^failed/), []])
  }),
)

describe('a server whose further processes do not start', () => {
  it('reports that clients which can answer get no process, while other calls succeed', () =>
    scenario({ ...stateless, env: outage }, async (office) => {
      const plain = await office.connect('cy', { capabilities: {} })
      const problems = async () => (await office.show()).problems.map(({ message }) => message)
      await plain.call('pid')
      expect(await problems()).toEqual([])
      await (await office.connect('ann')).call('pid')
      expect(await plain.call('pid')).toMatch(/^n\d \d+$/)
      expect(await problems()).toEqual([expect.stringMatching(/clients that can answer .* did not start/)])
      await office.cluster.time.sleep(310_000)
      expect(await problems()).toEqual([])
    }))

  it('warns if all calls fail because their process cannot start', () =>
    scenario({ ...stateless, env: outage }, async (office) => {
      await (await office.connect('cy', { capabilities: {} })).call('pid')
      const ann = await office.connect('ann')
      for (let count = 0; count < 20; count += 1) {
        expect(await ann.call('pid')).toMatch(/^failed: /)
        await office.cluster.time.sleep(6000)
      }
      const { alerts } = await office.cluster.admin('GET /status')
      expect(alerts.map(({ rule }) => rule)).toContain('server_calls_failing')
    }))
})
