import { describe, expect, it } from 'vitest'
import { chain } from '../../../scripts/lib/workflow-api.ts'
import { echo, onThreeNodes } from './three-nodes.ts'

const sixNodes = ['n1', 'n2', 'n3', 'n1', 'n2', 'n3']

describe('a server that keeps notes in memory', () => {
  it('shows each session its own writes through every node, and spreads sessions', () =>
    onThreeNodes(async ({ add, connect }) => {
      await add('many', {}, 3)
      const hosts = new Set()
      for (let at = 0; at < 12; at += 1) {
        const client = await connect(sixNodes[at % 3])
        hosts.add((await client.call('many__write', 'n1', { note: at })).node)
        for (const node of sixNodes) expect((await client.call('many__read', node)).notes).toContain(at)
        await client.end()
      }
      expect(hosts.size).toBeGreaterThan(1)
    }))

  it('shows a run the notes of its steps and child runs', () =>
    onThreeNodes(async ({ api, add }) => {
      await add('many', {}, 3)
      const store = (note: string) => ({ tool: 'many__write', arguments: { note } })
      await api('PUT /workflows/child', { steps: { store: store('child') } })
      const steps = chain([...['a', 'b', 'c', 'd', 'e'].map(store), { workflow: 'child' }, { tool: 'many__read' }])
      await api('PUT /workflows/notes', { steps, outputs: { notes: '${{ steps.s6.output.notes }}' } })
      const { body } = await api('POST /workflows/notes/runs?wait=true', {})
      expect(body.outputs).toEqual({ notes: ['a', 'b', 'c', 'd', 'e', 'child'] })
    }))

  it('keeps sessionless calls together under affinity: principal, also when replicas are added', () =>
    onThreeNodes(async ({ api, call, connect, hostsOf }) => {
      await api('POST /servers', { name: 'mine', ...echo, affinity: 'principal', placement: { where: { node: 'n1' } } })
      await call('mine__write', 'n2', { note: 'kept' })
      await api('PATCH /servers/mine', { placement: { where: null } })
      for (const node of sixNodes) await hostsOf('mine', 3, { node })
      for (const node of sixNodes) expect((await call('mine__read', node)).notes).toEqual(['kept'])
      expect((await (await connect('n3')).call('mine__read')).notes).toEqual(['kept'])
    }))
})

describe('a server with idleMs', () => {
  const lazy = { name: 'lazy', ...echo, placement: { replicas: 1, idleMs: 1500 }, healthCheck: { intervalMs: 50 } }

  it('sleeps, stays listed without an alert, and is woken once by calls through all nodes', () =>
    onThreeNodes(async ({ cluster, api, call, connect, serverWhen }) => {
      const wakings = () => cluster.lines.filter(({ event }) => event === 'upstream-waking').length
      await api('POST /servers', lazy)
      const first = await call('lazy__read')
      await serverWhen('lazy', ({ status }) => status === 'sleeping')
      await cluster.waitFor('its process to end', () => cluster.processesOf('lazy').length === 0)
      for (const client of [await connect('n1'), await connect('n2', '/mcp/lazy')]) {
        expect((await client.request('tools/list')).tools.some(({ name }) => name.endsWith('read'))).toBe(true)
        await client.request('ping')
      }
      expect((await api('POST /tools/lazy__typo/call', {})).status).toBe(404)
      expect((await api('GET /servers/lazy')).body).toMatchObject({ updating: false, health: 'healthy' })
      expect((await api('GET /alerts')).text).not.toContain('lazy')
      expect(wakings()).toBe(0)

      const pids = new Set(await Promise.all(sixNodes.map(async (node) => (await call('lazy__read', node)).pid)))
      expect([pids.size, pids.has(first.pid), wakings()]).toEqual([1, false, 1])
    }))

  it('serves after a bad update in its sleep, and wakes when idleMs is removed', () =>
    onThreeNodes(async ({ api, call, serverWhen, update }) => {
      const asleep = () => serverWhen('lazy', ({ status }) => status === 'sleeping')
      await api('POST /servers', lazy)
      await asleep()
      await update('lazy', { command: 'absent' })
      await call('lazy__read')
      await asleep()
      await api('PATCH /servers/lazy', { placement: { idleMs: null } })
      expect(await serverWhen('lazy', ({ status }) => status !== 'sleeping' && status !== 'starting')).toMatchObject({
        status: 'ready',
      })
    }))
})

it('wakes a sleeping server with the data of its volume', () =>
  onThreeNodes(async ({ api, call, serverWhen }) => {
    await api('POST /servers', { name: 'durable', ...echo, volume: true, placement: { idleMs: 300 } })
    for (const note of ['first', 'second']) {
      await call('durable__write', 'n2', { note })
      await serverWhen('durable', ({ status }) => status === 'sleeping')
    }
    expect((await call('durable__read', 'n3')).notes).toEqual(['first', 'second'])
  }))

it('lets a call wait for a start within its timeout, also after a restart of the node', () =>
  onThreeNodes(async ({ cluster, api, call, connect }) => {
    const client = await connect('n3')
    const slow = { name: 'slow', ...echo, env: { START_MS: '2000' }, placement: { where: { node: 'n1' } } }
    await api('POST /servers', slow, 'n3')
    const [impatient, overHttp, overMcp] = await Promise.all([
      api('POST /tools/slow__read/call', { timeoutMs: 100 }, 'n3'),
      call('slow__read', 'n3'),
      client.call('slow__read'),
    ])
    expect([impatient.status, overHttp.node]).toEqual([404, 'n1'])
    expect(overMcp).toEqual(overHttp)
    expect((await api('POST /tools/slow__typo/call', {}, 'n3')).status).toBe(404)

    cluster.machine('n1').kill()
    await cluster.start()
    expect((await call('slow__read', 'n1')).pid).not.toBe(overHttp.pid)
  }))
