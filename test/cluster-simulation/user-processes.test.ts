import { describe, expect, it } from 'vitest'
import { simulate } from './world/cluster.ts'

const mebibyte = 2 ** 20
const scripts = {
  /** `START_MS` delays its start. With `LOCKS`, a user cannot have two processes. With `BAD`, it does not start. */
  async notes(process) {
    const { TAG = '1', START_MS = 0, LOCKS, BAD } = process.link.env
    const { account } = process.options.server
    const isTwin = (other) => other !== process && other.options.server.account === account
    if (LOCKS && account && [...process.machine.children].some(isTwin)) throw new Error('database is locked')
    await process.sleep(Number(START_MS))
    if (BAD) throw new Error("Cannot find module 'left-pad'")
    const kept = []
    return {
      tools: {
        add: async ({ text, ms = 0 }) => (await process.sleep(ms), kept.push(text), `${TAG}:${kept.join()}`),
        read: () => `${TAG}:${kept.join()}`,
        grow: ({ mebibytes }) => ((process.memoryBytes = mebibytes * mebibyte), 'ok'),
        crash: () => process.exit(1),
      },
      listings: { read: { annotations: { readOnlyHint: true } } },
      methods: { 'resources/read': () => ({ contents: [] }) },
    }
  },
  thinks() {
    let thoughts = 0
    return {
      tools: { think: () => String((thoughts += 1)) },
      listings: { think: { annotations: { readOnlyHint: true } } },
    }
  },
}
const spread = { command: 'notes', isolation: 'principal', lostState: 'notify', placement: { users: 'spread' } }
const confined = { ...spread, sandbox: true }

function scenario({ entry = spread, node = {}, policies = [], users = 2 }, play) {
  return simulate({ scripts, nodes: 1, config: { node, policies } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'notes', ...entry })
    await cluster.serverWhen('notes', ({ isServing }) => isServing)
    const keys = []
    for (let index = 0; index < users; index += 1)
      keys.push((await cluster.admin('POST /keys', { name: `user${index}`, roles: ['client'] })).key)
    const sleep = (ms) => new Promise((resolve) => cluster.time.after(ms, resolve))
    async function call(user, tool, input = {}) {
      const startedAt = cluster.time.elapsed
      const { body } = await cluster.send(keys[user], `POST /tools/notes__${tool}/call`, { arguments: input })
      const { result, error } = body
      const isTold = result?._meta?.['quorate/stateLost'] === true
      return { text: result?.content[0].text, isTold, result, error, ms: cluster.time.elapsed - startedAt }
    }
    /** Every user writes again and again until the returned function is called, which yields each one's answers. */
    async function keepCalling(input = {}) {
      const calling = { isOver: false }
      await Promise.all(keys.map((_, user) => call(user, 'add', { text: user })))
      const loops = keys.map(async (_, user) => {
        const answers = []
        for (; !calling.isOver; await sleep(400)) answers.push(await call(user, 'add', { text: user, ...input }))
        return answers
      })
      return () => ((calling.isOver = true), Promise.all(loops))
    }
    const settled = () => cluster.serverWhen('notes', ({ rollout }) => rollout?.status !== 'running')
    const update = async (change) => {
      await cluster.admin('PATCH /servers/notes', change)
      return settled()
    }
    const pool = () => cluster.machines[0].parts.servers.connections.pool
    await play({ cluster, keys, call, sleep, keepCalling, update, settled, pool })
  })
}

/**
 * Returns the versions that answered. Each must have held only this user's notes, and have begun with a lost-state
 * notification.
 */
function versionsIn(answers, user) {
  expect(answers.filter(({ error }) => error)).toEqual([])
  const versions = ['1']
  let count = 1
  for (const { text, isTold } of answers) {
    const [tag, notes] = text.split(':')
    if (isTold) versions.push(tag)
    count = isTold ? 1 : count + 1
    expect([tag, notes]).toEqual([versions.at(-1), Array(count).fill(user).join()])
  }
  return versions
}

describe('a planned change', () => {
  it('holds no call through an update, a bad update and a rollback', () =>
    scenario({ entry: { ...spread, env: { START_MS: '5000' } }, users: 6 }, async (t) => {
      const stop = await t.keepCalling({ ms: 40 })
      await t.update({ env: { START_MS: '5000', TAG: '2' } })
      await t.cluster.admin('POST /servers/notes/rollback', {})
      await t.settled()
      const { rollout } = await t.update({ env: { BAD: '1' } })
      expect(rollout.reason).toMatch(/Cannot find module 'left-pad'$/)
      for (const [user, answers] of (await stop()).entries()) {
        expect(versionsIn(answers, user)).toEqual(['1', '2', '1'])
        expect(Math.max(...answers.map(({ ms }) => ms))).toBeLessThan(500)
      }
    }))

  it('starts four processes at a time, and none for a user who has been away', () =>
    scenario({ entry: { ...confined, env: { START_MS: '2000' } }, users: 11 }, async (t) => {
      await t.call(10, 'add')
      await t.sleep(601_000)
      await Promise.all(Array.from({ length: 10 }, (_, user) => t.call(user, 'add')))
      const started = []
      t.cluster.scripts.counted = (process) => {
        if (process.options.server.account) started.push(t.cluster.time.elapsed)
        return scripts.notes(process)
      }
      await t.update({ command: 'counted' })
      expect(started.map((at) => Math.round((at - started[0]) / 2000))).toEqual([0, 0, 0, 0, 1, 1, 1, 1, 2, 2])
    }))

  it('slows its starts while the node waits for a CPU, and still moves every user', () =>
    scenario({ entry: { ...confined, env: { START_MS: '1000' } }, users: 12 }, async (t) => {
      const { time, machines } = t.cluster
      const started = []
      t.cluster.scripts.counted = (process) => {
        if (process.options.server.account) started.push(time.elapsed)
        return scripts.notes(process)
      }
      // The machine is busy until the fourth start.
      machines[0].cpuWaitMs = () => (started[3] ?? time.elapsed) / 2
      const stop = await t.keepCalling()
      await t.update({ command: 'counted', env: { TAG: '2' } })
      await t.sleep(1000)
      const gaps = started.slice(1).map((at, index) => Math.round((at - started[index]) / 250) * 250)
      expect(gaps.slice(0, 6)).toEqual([2000, 2000, 2000, 250, 250, 250])
      for (const [user, answers] of (await stop()).entries()) {
        expect(versionsIn(answers, user)).toEqual(['1', '2'])
        expect(answers.filter(({ ms }) => ms >= 1000)).toEqual([])
      }
    }))

  it('returns users who were not switched yet to their own processes on a rollback', () =>
    scenario({ entry: confined, users: 6 }, async (t) => {
      const stop = await t.keepCalling()
      await t.cluster.admin('PATCH /servers/notes', { env: { TAG: '2', START_MS: '20000' } })
      const users = () => t.cluster.processesOf('notes').filter(({ options }) => options.server.account)
      await t.cluster.waitFor('four switches', () => users().filter(({ link }) => !link.env.TAG).length === 2)
      await t.sleep(1000)
      await t.cluster.admin('POST /servers/notes/rollback', {})
      await t.settled()
      await t.sleep(30_000)
      const versions = (await stop()).map((answers, user) => versionsIn(answers, user).join())
      expect(versions.toSorted()).toEqual(['1', '1', '1,2,1', '1,2,1', '1,2,1', '1,2,1'])
      expect(users()).toHaveLength(6)
    }))

  it.each([
    ['the budget has room for one more', { node: { processMemory: '150MiB' } }, 500],
    ['the budget is full', { node: { processMemory: '120MiB' } }, 2000],
    ['a user cannot have two processes', { env: { LOCKS: '1' } }, 2000],
  ])('fails no call if %s', (_, { node, env }, slowestMs) =>
    scenario({ entry: { ...confined, env }, node, users: 4 }, async (t) => {
      const stop = await t.keepCalling()
      await t.update({ env: { ...env, TAG: '2', START_MS: '1000' } })
      await t.sleep(3000)
      for (const [user, answers] of (await stop()).entries()) {
        expect(versionsIn(answers, user)).toEqual(['1', '2'])
        expect(Math.max(...answers.map(({ ms }) => ms))).toBeLessThan(slowestMs)
      }
      expect(t.pool().evictions.size).toBe(0)
    }),
  )

  it('does not fall asleep while its users are still on the old version', () =>
    scenario({ entry: { ...confined, placement: { idleMs: 2000 } } }, async (t) => {
      const stop = await t.keepCalling()
      await t.update({ env: { TAG: '2', START_MS: '5000' } })
      await t.sleep(1000)
      for (const [user, answers] of (await stop()).entries()) {
        expect(versionsIn(answers, user)).toEqual(['1', '2'])
        expect(Math.max(...answers.map(({ ms }) => ms))).toBeLessThan(500)
      }
    }))

  it('applies a new filter to every user at once', () =>
    scenario({ entry: { ...spread, env: { START_MS: '5000' } } }, async (t) => {
      await t.call(0, 'add')
      await t.cluster.admin('PATCH /servers/notes', { env: { START_MS: '5000', TAG: '2' }, deny: { tools: ['grow'] } })
      await t.cluster.waitFor('the trial', () => t.cluster.lines.some(({ event }) => event === 'replica-trial-passed'))
      expect(await t.call(0, 'read')).toMatchObject({ text: '2:', isTold: true })
    }))
})

describe('lost state', () => {
  const restart = async ({ cluster, sleep }) => {
    for (const process of cluster.processesOf('notes')) process.exit(1)
    await sleep(100)
  }

  it('is told once, in the result and in its last text block', () =>
    scenario({}, async (t) => {
      expect(await t.call(0, 'add', { text: 'a' })).toMatchObject({ text: '1:a', isTold: false })
      await restart(t)
      const { result } = await t.call(0, 'add', { text: 'b' })
      expect(result).toEqual({
        content: [
          { type: 'text', text: '1:b' },
          { type: 'text', text: expect.stringContaining('server notes was restarted before this call') },
        ],
        _meta: { 'quorate/stateLost': true },
      })
      expect(await t.call(0, 'read')).toMatchObject({ text: '1:b', isTold: false })
      expect(await t.call(1, 'read')).toMatchObject({ text: '1:', isTold: false })
    }))

  it.each([
    [{ lostState: 'notify' }, 'noted'],
    [{ lostState: 'fail' }, 'failed'],
    [{ lostState: 'fail', tools: { think: { readOnly: true } } }, 'silent'],
    [{ lostState: null }, 'silent'],
  ])('of a tool that remembers despite its readOnlyHint is, with %j, %s', (keys, expected) =>
    scenario({ entry: { ...spread, command: 'thinks', ...keys } }, async (t) => {
      const told = async () => {
        const { isTold, error } = await t.call(0, 'think')
        return error?.details.stateLost ? 'failed' : isTold ? 'noted' : (error?.message ?? 'silent')
      }
      expect(await told()).toBe('silent')
      await t.update({ env: { TAG: '2' } })
      expect([await told(), await told()]).toEqual([expected, 'silent'])
    }),
  )

  it.each([
    ['notify', 'succeeded'],
    ['fail', 'failed'],
  ])('between two hinted steps, with %s, leaves the run %s', (lostState, status) =>
    scenario({ entry: { ...spread, command: 'thinks', lostState } }, async (t) => {
      const think = { tool: 'notes__think' }
      const steps = {
        first: think,
        wait: { sleepMs: 30_000, dependsOn: ['first'] },
        last: { ...think, dependsOn: ['wait'] },
      }
      await t.cluster.admin('PUT /workflows/w', { steps })
      const { id } = await t.cluster.admin('POST /workflows/w/runs', {})
      await t.sleep(1000)
      await t.update({ env: { TAG: '2' } })
      await t.sleep(40_000)
      expect(await t.cluster.admin(`GET /runs/${id}`)).toMatchObject({ status })
    }),
  )

  it('is still told after a call that got no result', () =>
    scenario({ entry: { ...spread, timeoutMs: 1000 } }, async (t) => {
      await t.call(0, 'add', { text: 'a' })
      await restart(t)
      expect((await t.call(0, 'add', { ms: 5000 })).error.code).toBe('outcome-unknown')
      expect((await t.call(0, 'read')).isTold).toBe(true)
    }))

  it('fails one unsent call by default, which is not listed as unknown', () =>
    scenario({ entry: { ...spread, lostState: 'fail' } }, async (t) => {
      await t.call(0, 'add', { text: 'a' })
      await restart(t)
      expect((await t.call(0, 'add', { text: 'b' })).error.details).toMatchObject({ stateLost: true, wasSent: false })
      expect((await t.call(0, 'read')).text).toBe('1:')
      const { calls } = await t.cluster.admin('GET /calls')
      expect(calls.map(({ outcome }) => outcome)).toEqual(['ok', 'error', 'ok'])
    }))

  it.each(['fail', 'notify'])('is still told after approved calls that nobody waited for, with %s', (lostState) => {
    const policies = [{ name: 'ask', tools: ['notes__add'], approval: { timeoutMs: 60_000 } }]
    return scenario({ entry: { ...spread, lostState }, policies }, async (t) => {
      async function addUnattended(text) {
        const request = { arguments: { text }, timeoutMs: 500 }
        const { error } = (await t.cluster.send(t.keys[0], 'POST /tools/notes__add/call', request)).body
        await t.cluster.admin(`POST /approvals/${error.details.approval}/approve`, {})
        await t.sleep(20_000)
      }
      await addUnattended('a')
      expect((await t.call(0, 'read')).text).toBe('1:a')
      await restart(t)
      await addUnattended('refused')
      await addUnattended('b')
      const { isTold, error } = await t.call(0, 'read')
      expect(lostState === 'notify' ? isTold : error?.details.stateLost).toBe(true)
      expect(await t.call(0, 'read')).toMatchObject({ text: '1:b', isTold: false })
    })
  })
})

describe('the memory budget', () => {
  const node = { processMemory: '90MiB' }
  const alerts = async (cluster) => (await cluster.admin('GET /alerts?rule=processes_evicted')).alerts

  it('evicts a process that was only read before the longest idle, and shows it', () =>
    scenario({ entry: confined, node, users: 5 }, async (t) => {
      for (const [user, tool] of ['add', 'add', 'read'].entries()) await t.call(user, tool, { text: user })
      await t.sleep(11_000)
      expect(await alerts(t.cluster)).toEqual([])
      await t.call(3, 'add')
      await t.call(4, 'add')
      const evicted = t.cluster.lines.filter(({ event }) => event === 'process-evicted')
      expect(evicted.map(({ fields }) => fields.stake)).toEqual(['start', 'state'])
      expect(await t.call(1, 'read')).toMatchObject({ text: '1:1', isTold: false })
      expect(t.pool().figuresOf('notes')).toEqual({ running: 3, memoryBytes: 90 * mebibyte, evictions: 2 })
      await t.sleep(11_000)
      expect(await t.call(0, 'read')).toMatchObject({ text: '1:', isTold: true })
      expect(await alerts(t.cluster)).toMatchObject([{ subject: 'notes', state: 'firing' }])
    }))

  it('refuses new users while all processes are in use, also in a burst', () =>
    scenario({ entry: { ...confined, env: { START_MS: '1000' } }, node, users: 8 }, async (t) => {
      const answers = await Promise.all(Array.from({ length: 8 }, (_, user) => t.call(user, 'add')))
      const refused = answers.flatMap(({ error }) => error ?? [])
      expect(refused).toHaveLength(5)
      expect(refused[0]).toMatchObject({ code: 'overloaded', message: expect.stringContaining('node.processMemory') })
      expect(t.cluster.processesOf('notes')).toHaveLength(3)
      expect((await t.cluster.admin('GET /servers/notes')).replicas).toMatchObject([{ health: 'healthy' }])
    }))

  it('evicts when processes grow', () =>
    scenario({ entry: confined, node, users: 3 }, async (t) => {
      for (const user of [0, 1, 2]) await t.call(user, 'add')
      await t.call(2, 'grow', { mebibytes: 55 })
      await t.sleep(5000)
      expect(t.cluster.processesOf('notes').map(({ memoryBytes }) => memoryBytes / mebibyte)).toEqual([30, 55])
    }))

  it.each([
    [{}, 3],
    [{ processMemory: '8GiB' }, 2],
  ])('binds a server that does not spread only if it is written: %j', (written, running) =>
    scenario({ entry: { command: 'notes', isolation: 'principal' }, node: written, users: 3 }, async (t) => {
      for (const user of [0, 1, 2]) {
        await t.call(user, 'grow', { mebibytes: 3000 })
        await t.sleep(11_000)
      }
      expect(t.cluster.processesOf('notes')).toHaveLength(running)
    }),
  )

  it("counts an account's process once", () =>
    scenario({ entry: { ...confined, env: { TAG: '${personal:tag}' } }, node, users: 3 }, async (t) => {
      for (const [user, key] of t.keys.entries())
        await t.cluster.must(key, 'PUT /credentials/tag?personal=true', { value: `tag${user}` })
      for (const user of [0, 1, 2, 0, 1, 2]) expect((await t.call(user, 'add')).error).toBeUndefined()
      expect(t.pool().figuresOf('notes')).toMatchObject({ running: 3, evictions: 0 })
    }))

  it('keeps an isolatedMax that is written', () =>
    scenario({ entry: { ...spread, isolatedMax: 2 }, users: 3 }, async (t) => {
      for (const user of [0, 1, 2]) expect((await t.call(user, 'add')).error).toBeUndefined()
      await t.sleep(6000)
      expect(t.pool().figuresOf('notes')).toMatchObject({ running: 2, evictions: 1 })
      expect((await alerts(t.cluster))[0].message).toContain('raise its isolatedMax')
    }))
})

it('runs no process but those of its users', () =>
  scenario({}, async (t) => {
    await t.call(0, 'add')
    await t.sleep(4000)
    expect(t.cluster.processesOf('notes')).toHaveLength(1)
  }))
