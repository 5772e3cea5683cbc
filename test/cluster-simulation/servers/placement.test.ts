import { expect, it } from 'vitest'
import { isolate, leaderOf } from '../world/cluster.ts'
import { echo, onThreeNodes } from './three-nodes.ts'

const otherThan = (id: string) => (id === 'n1' ? 'n2' : 'n1')
const exclusive = (where = {}) => ({ placement: { exclusive: true, leaseMs: 2000, where } })

/** The file of every node has the server `single`, with one replica. */
const withSingle = (scenario) =>
  onThreeNodes(
    async (world) => {
      await world.cluster.time.sleep(5000)
      const [host] = await world.hostsOf('single')
      await scenario({ ...world, host, other: otherThan(host) })
    },
    { config: { mcpServers: { single: { ...echo, placement: { replicas: 1 } } } } },
  )

it('starts the replacement before a drained replica stops, and no call fails', () =>
  withSingle(async ({ api, host, other, hostsOf, underLoad }) => {
    const move = () => api(`POST /nodes/${host}/drain`, {}).then(() => hostsOf('single', 1, { except: host }))
    expect((await underLoad('single', move, [other])).size).toBe(2)
    expect((await api('GET /servers/single')).body.replicas[0].placement).toContain(`replaces ${host} (draining)`)
    expect((await api(`DELETE /nodes/${host}/drain`)).body.error).toBeUndefined()
  }))

it('keeps a cut-off replica serving, and stops an exclusive one before its replacement starts', () =>
  onThreeNodes(async ({ cluster, api, add, call, hostsOf, serverWhen, watchExclusive }) => {
    const host = leaderOf(cluster).id
    const [node, expectTurns] = [otherThan(host), watchExclusive('lock')]
    await add('lock', exclusive({ node: host }))
    await add('three', { placement: { replicas: 3 } }, 3)
    await api('PATCH /servers/lock', { placement: { where: null } })
    const { nodes } = (await api('GET /placement/headroom')).body
    expect(nodes[0]).toMatchObject({ fits: false, unplaced: [{ server: 'three', remaining: 2 }] })

    const repair = isolate(cluster, host)
    await hostsOf('lock', 1, { except: host, node })
    await serverWhen('three', ({ pending }) => pending?.reason.includes(`${host}: down`), node)
    await serverWhen('three', ({ replicas }) => replicas.filter(({ status }) => status === 'ready').length === 1, host)
    expect((await call('three__read', host)).node).toBe(host)

    repair()
    await hostsOf('lock', 1, { except: host, node: host })
    await hostsOf('three', 3, { node })
    expectTurns()
  }))

it('stops an exclusive replica first on a drain', () =>
  onThreeNodes(async ({ api, add, hostsOf, watchExclusive }) => {
    const expectTurns = watchExclusive('lock')
    const [host] = await add('lock', exclusive())
    await api(`POST /nodes/${host}/drain`, {})
    await hostsOf('lock', 1, { except: host })
    expectTurns()
  }))

it('moves a replica that repeatedly fails to start', () =>
  onThreeNodes(async ({ api, hostsOf, serverWhen }) => {
    const placement = { replicas: 1, where: { node: 'n1' } }
    await api('POST /servers', { name: 'picky', ...echo, env: { ONLY: 'n2' }, placement })
    await serverWhen('picky', ({ replicas }) => replicas[0]?.placement.includes('no other node can take it'))
    await api('PATCH /servers/picky', { placement: { where: null } })
    expect(await hostsOf('picky')).toEqual(['n2'])
  }))

it('hands replicas over before SIGTERM ends a node', () =>
  withSingle(async ({ cluster, api, host, other, underLoad }) => {
    // The leader is the harder case: the cluster has no leader for a moment during the handover.
    await api('POST /raft/transfer', { to: host }, leaderOf(cluster).id)
    await cluster.waitFor('the host to lead', () => leaderOf(cluster)?.id === host)
    await underLoad('single', () => cluster.machine(host).terminate(), [other])
    expect((await api('GET /servers/single')).body.status).toBe('ready')
  }))

it("starts a killed node's only replica elsewhere, and removes servers that it cannot withdraw", () =>
  withSingle(async ({ cluster, api, add, host, hostsOf }) => {
    await add('everywhere', {}, 3)
    expect(await hostsOf('single')).toEqual([host])
    cluster.machine(host).kill()
    const killedAt = cluster.time.elapsed
    await cluster.waitFor('the same call', async () => (await api('POST /tools/single__read/call', {})).status === 200)
    expect(cluster.time.elapsed - killedAt).toBeLessThan(5500)
    await hostsOf('single', 1, { except: host })
    await api('DELETE /servers/everywhere')
    await cluster.waitFor('its tools to go', async () => !(await api('GET /tools')).text.includes('everywhere__'))
  }))

it('gives a share to a node that joins', () =>
  withSingle(async ({ cluster, api, add }) => {
    for (const name of ['a', 'b']) await add(name, { placement: { replicas: 2 } }, 2)
    const { id } = await cluster.join()
    const hasShare = async () =>
      (await api('GET /servers', undefined, 'n1')).body.servers
        .flatMap(({ replicas }) => replicas)
        .find(({ node, status }) => node === id && status === 'ready')
    expect((await cluster.waitFor('a replica on the new node', hasShare)).placement).toContain('for balance')
    expect((await api('POST /config/reload', {}, id)).body).toMatchObject({ settings: [] })
  }))

it('rebalances a read-only stdio server, but not the only replica of one that writes', () =>
  onThreeNodes(async ({ add, call, drain, undrain, hostsOf }) => {
    for (const node of ['n2', 'n3']) await drain(node)
    const placement = { replicas: 1 }
    const tools = { read: { readOnly: true }, write: { readOnly: true } }
    for (const name of ['writer-a', 'writer-b']) expect(await add(name, { placement })).toEqual(['n1'])
    expect(await add('z-reader', { placement, tools })).toEqual(['n1'])
    const pids = async () => [(await call('writer-a__read', 'n1')).pid, (await call('writer-b__read', 'n1')).pid]
    const before = await pids()
    for (const node of ['n2', 'n3']) await undrain(node)
    await hostsOf('z-reader', 1, { except: 'n1' })
    expect(await pids()).toEqual(before)
  }))

it('enables a server with a volume on the node that it last ran on, unless that is drained', () =>
  onThreeNodes(async ({ cluster, api, add, hostsOf, drain }) => {
    const [host] = await add('kept', { volume: {} })
    async function restart(meanwhile) {
      await api('PATCH /servers/kept', { disabled: true })
      await cluster.time.sleep(20_000)
      await meanwhile()
      await api('PATCH /servers/kept', { disabled: false }, otherThan(host))
      return hostsOf('kept', 1, { node: otherThan(host) })
    }
    expect(await restart(() => add('busy', { placement: { replicas: 1, where: { node: host } } }))).toEqual([host])
    await api('DELETE /servers/busy')
    expect(await restart(() => drain(host))).not.toEqual([host])
  }))
