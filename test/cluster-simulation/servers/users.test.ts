/** Users' processes across nodes: spreading them, and handing them over. */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

const startMs = 3000

async function counter(process) {
  await process.sleep(startMs)
  if (process.link.env.BROKEN === process.machine.id) throw new Error('not here')
  let [owner, count] = [null, 0]
  return {
    tools: {
      count: ({ user }) =>
        JSON.stringify({
          owner: (owner ??= user),
          count: (count += 1),
          node: process.machine.id,
          tag: process.link.env.TAG ?? '1',
        }),
    },
  }
}

function withUsers({ users: count, entry = {}, config = {}, replicas = 3 }, scenario) {
  const names = Array.from({ length: count }, (_, index) => `user${index}`)
  const keyOf = (name) => `key-of-${name === 'admin' ? 'the-admin' : name}-0123456789`
  const apiKeys = ['admin', ...names].map((name) => ({
    name,
    key: keyOf(name),
    roles: [name === 'admin' ? 'admin' : 'client'],
  }))
  return simulate({ scripts: { counter }, config: { auth: { apiKeys }, ...config } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 's', command: 'counter', state: 'unknown', volume: false, ...entry })
    await cluster.serverWhen('s', (view) => view.replicas.filter(({ isServing }) => isServing).length === replicas)
    const counts = new Map()
    const gateways = [...cluster.machines]
    /**
     * Fails if the answer comes from another's process, or if the count starts over without a lost-state notification.
     */
    async function call(user) {
      const startedAt = cluster.time.elapsed
      const options = { machine: cluster.next(gateways) }
      const { body } = await cluster.send(keyOf(user), 'POST /tools/s__count/call', { arguments: { user } }, options)
      if (body.error) return { user, error: body.error }
      const answer = JSON.parse(body.result.content[0].text)
      const isTold = body.result._meta?.['quorate/stateLost'] === true
      expect(answer).toMatchObject({ owner: user, count: isTold ? 1 : (counts.get(user) ?? 0) + 1 })
      counts.set(user, answer.count)
      return { ...answer, user, isTold, tookMs: cluster.time.elapsed - startedAt }
    }
    const callAll = (users = names) => Promise.all(users.map(call))
    /**
     * Returns the calls that all users made during the work, and just after it. They use nodes other than `avoided`.
     */
    async function callDuring(avoided, work) {
      gateways.splice(0, Infinity, ...cluster.machines.filter(({ id }) => id !== avoided))
      const calls = []
      const progress = { isOver: false }
      const loops = names.map(async (user) => {
        while (!progress.isOver) calls.push(...(await Promise.all([call(user), cluster.time.sleep(700)])).slice(0, 1))
      })
      await work().finally(() => cluster.time.sleep(2000).then(() => (progress.isOver = true)))
      await Promise.all(loops)
      return calls
    }
    await scenario(cluster, { names, call, callAll, callDuring })
  })
}

const hindered = (calls) => calls.filter(({ error, tookMs }) => error !== undefined || tookMs > startMs / 3)
const nodesOf = (calls) => [...new Set(calls.map(({ node }) => node))].sort((a, b) => a.localeCompare(b))
const drain = async (cluster, node) => {
  await cluster.admin(`POST /nodes/${node}/drain`, {})
  await cluster.waitFor('the drain', () => cluster.machine(node).parts.draining.phase === 'drained')
}

it('fills every node before it refuses a user, and then says what would help', () =>
  withUsers(
    { users: 13, entry: { sandbox: true }, config: { node: { processMemory: '130MiB' } } },
    async (cluster, { names, call, callAll }) => {
      const first = await callAll(names.slice(0, 12))
      expect(['n1', 'n2', 'n3'].map((id) => first.filter(({ node }) => node === id).length)).toEqual([4, 4, 4])
      expect((await callAll(names.slice(0, 12))).map(({ count }) => count)).toEqual(Array(12).fill(2))
      const { error } = await call(names[12])
      expect(error).toMatchObject({
        code: 'overloaded',
        message: expect.stringMatching(/n1, n2, n3.*node\.processMemory/),
      })
      expect(error.message.match(/node\.processMemory/g)).toHaveLength(1)
      await cluster.time.sleep(5000)
      expect((await cluster.admin('GET /alerts?rule=processes_evicted')).alerts).toMatchObject([
        { rule: 'processes_evicted', subject: 's', message: expect.stringContaining('has had no capacity for a user') },
      ])
      expect((await cluster.admin('GET /servers/s')).processes).toEqual({
        running: 12,
        memoryBytes: 12 * 30 * 2 ** 20,
        evictions: 0,
      })

      await cluster.time.sleep(120_000)
      expect(await call(names[12])).toMatchObject({ count: 1, isTold: false })
      expect((await cluster.admin('GET /servers/s')).processes).toMatchObject({ running: 12, evictions: 1 })
    },
  ))

it.each([
  ['spread users', {}, 3],
  ['the users of one replica', { placement: { replicas: 1 } }, 1],
])('hands %s over in a drain, and no call fails or waits', (_, entry, replicas) =>
  withUsers({ users: 24, entry, replicas }, async (cluster, { callAll, callDuring }) => {
    const before = await callAll()
    expect(nodesOf(before)).toHaveLength(replicas)
    const [{ node }] = before
    const calls = await callDuring(node, () => drain(cluster, node))
    expect(hindered(calls)).toEqual([])
    const told = calls.filter(({ isTold }) => isTold).map(({ user }) => user)
    expect(told.sort()).toEqual(before.flatMap((each) => (each.node === node ? [each.user] : [])).sort())
    expect(nodesOf(await callAll())).not.toContain(node)
  }),
)

const tagsOf = (calls, name) => calls.flatMap(({ user, tag }) => (user === name ? tag : [])).join('')
const stepOf = (cluster, node) =>
  cluster
    .machine('n2')
    .parts.servers.registry.entries.get('s')
    .rollout?.steps.find((step) => step.node === node)?.state

it.each([
  ['before its turn', 'n3', (cluster) => stepOf(cluster, 'n1') === 'starting'],
  ['during its trial', 'n1', (cluster) => stepOf(cluster, 'n1') === 'starting'],
  ['while it moves its users', 'n1', (cluster) => stepOf(cluster, 'n1') === 'draining'],
  ['after its turn', 'n1', (cluster) => stepOf(cluster, 'n1') === 'done'],
])('holds no call and takes nobody back a version if a node is drained %s in an update', (_, node, isDue) =>
  withUsers({ users: 9 }, async (cluster, { names, callAll, callDuring }) => {
    await callAll()
    const calls = await callDuring(node, async () => {
      await cluster.admin('PATCH /servers/s', { env: { TAG: '2' }, rollout: { healthyMs: 15_000 } })
      await cluster.waitFor('the moment', () => isDue(cluster))
      await drain(cluster, node)
      await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
    })
    expect(hindered(calls)).toEqual([])
    for (const name of names) expect(tagsOf(calls, name)).toMatch(/^1+2+$/)
  }),
)

it('hands over the users who are at work when their node stops, and leaves the others their node', () =>
  withUsers({ users: 12 }, async (cluster, { callAll, callDuring }) => {
    const before = await callAll()
    const restart = async () => {
      await cluster.machine('n1').terminate()
      await cluster.machine('n1').start()
      await cluster.serverWhen('s', ({ replicas }) => replicas.every(({ isServing }) => isServing))
    }
    await cluster.time.sleep(11_000)
    await restart()
    expect((await callAll()).map(({ node }) => node)).toEqual(before.map(({ node }) => node))
    expect(nodesOf(before)).toContain('n1')
    expect(hindered(await callDuring('n1', () => cluster.machine('n1').terminate()))).toEqual([])
  }))

it('takes the users of a node that stops during an update to a node that has the new version', () =>
  withUsers({ users: 12 }, async (cluster, { names, callAll, callDuring }) => {
    await callAll()
    const calls = await callDuring('n1', async () => {
      await cluster.admin('PATCH /servers/s', { env: { TAG: '2' }, rollout: { healthyMs: 15_000 } })
      await cluster.waitFor('two nodes', () => stepOf(cluster, 'n3') === 'starting')
      await cluster.machine('n1').terminate()
      await cluster.serverWhen('s', ({ rollout }) => rollout.status === 'complete')
    })
    expect(hindered(calls)).toEqual([])
    for (const name of names) expect(tagsOf(calls, name)).toMatch(/^1+2+$/)
  }))

it.each([
  ['in advance', {}, 8],
  // The five users of the last node move all at once, which ends the update.
  ['only at their next call', { deny: { tools: ['other'] } }, 7],
])('counts the users whom an update moves %s', (_, change, lastCountMin) =>
  withUsers({ users: 12 }, async (cluster, { callAll }) => {
    await callAll()
    await cluster.admin('PATCH /servers/s', { env: { TAG: '2' }, ...change })
    const [counts, totals] = [[], new Set()]
    await cluster.serverWhen('s', ({ rollout }) => {
      for (const [, moved, total] of rollout.reason.matchAll(/; (\d+) of (\d+) users? moved$/g)) {
        counts.push(Number(moved))
        totals.add(Number(total))
      }
      return rollout.status === 'complete'
    })
    expect([...totals]).toEqual([12])
    expect([counts[0], counts.at(-1) >= lastCountMin, counts]).toEqual([0, true, counts.toSorted((a, b) => a - b)])
  }),
)

it('shows the replica of a node that was drained, stopped or killed as that', () =>
  withUsers({ users: 0 }, async (cluster) => {
    const states = async () => {
      await cluster.time.sleep(3000)
      const { replicas } = await cluster.admin('GET /servers/s', undefined, { machine: cluster.machine('n1') })
      return replicas.map(({ status }) => status)
    }
    await drain(cluster, 'n3')
    expect(await states()).toEqual(['ready', 'ready', 'drained'])
    await cluster.machine('n3').terminate()
    expect(await states()).toEqual(['ready', 'ready', 'stopped'])
    await cluster.machine('n3').start()
    await cluster.time.sleep(10_000)
    cluster.machine('n2').kill()
    expect(await states()).toEqual(['ready', 'failed', 'drained'])
  }))

it('hands users over when an update takes a node away from the server', () =>
  withUsers({ users: 12 }, async (cluster, { callAll, callDuring }) => {
    await callAll()
    const calls = await callDuring(null, async () => {
      await cluster.admin('PATCH /servers/s', { placement: { where: { node: 'n2' } } })
      await cluster.serverWhen('s', ({ rollout, replicas }) => rollout.status === 'complete' && replicas.length === 1)
    })
    expect(hindered(calls)).toEqual([])
    expect(nodesOf(await callAll())).toEqual(['n2'])
  }))

it('finishes a drain whose users find no capacity elsewhere', () =>
  withUsers(
    { users: 6, entry: { sandbox: true }, config: { node: { processMemory: '70MiB' } } },
    async (cluster, { callAll }) => {
      await callAll()
      await drain(cluster, 'n3')
      expect(cluster.lines.filter(({ event }) => event === 'users-handed-over').map(({ fields }) => fields)).toEqual([
        { server: 's', moved: 0, left: 2 },
      ])
    },
  ))

it('ends the spread when an update asks for a number of replicas', () =>
  withUsers({ users: 0 }, async (cluster) => {
    const { warnings } = await cluster.admin('PATCH /servers/s', { placement: { replicas: 2 } })
    expect(warnings).toContainEqual(expect.stringContaining('to spread them again'))
    const { definition } = await cluster.serverWhen('s', ({ replicas, updating }) => replicas.length === 2 && !updating)
    expect(definition.placement).toEqual({ replicas: 2 })
  }))
