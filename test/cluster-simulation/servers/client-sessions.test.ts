/** Every node serves every MCP session, and a session is told when a server has lost its state. */
import { describe, expect, it } from 'vitest'
import { leaderOf, simulate, type Cluster } from '../world/cluster.ts'
import type { Machine } from '../world/machine.ts'
import { eventReader } from '../world/mcp-client.ts'

const idleMs = 20_000
const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'plain', version: '1.0.0' } }

let cluster: Cluster

function script(process) {
  let task
  const tools = {
    who: () => process.machine.id,
    task: () => ({ task: (task = { taskId: 'task-1', status: 'working', ttl: null }) }),
  }
  process.grow = (name) => {
    tools[name] = () => name
    process.send({ method: 'notifications/tools/list_changed' })
  }
  const methods = { 'tasks/get': () => task ?? { rpcError: { code: -32_602, message: 'Task not found' } } }
  return { tools, methods, capabilities: { tools: { listChanged: true }, tasks: {} } }
}

/** The server `s` runs on the nodes in `hosts`. */
function play(scenario: (nodes: Machine[]) => Promise<void>, hosts = ['n1', 'n2', 'n3']) {
  const config = {
    auth: {},
    mcp: { sessionIdleMs: idleMs },
    mcpServers: { s: { command: 'script', placement: { where: { isHost: 'true' } } } },
  }
  const configure = (machine) => (machine.config.node.labels = { isHost: String(hosts.includes(machine.id)) })
  return simulate({ config, configure, scripts: { script } }, async (started) => {
    cluster = started
    await cluster.time.sleep(3000)
    await scenario(cluster.machines)
  })
}

function send(node: Machine, session: string | null, options: object) {
  const headers = {
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
    ...(session && { 'mcp-session-id': session }),
  }
  return cluster.fetch('/mcp', { headers, ...options }, node)
}

async function request(node: Machine, session: string | null, method: string, params = {}) {
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params })
  const response = await send(node, session, { method: 'POST', body })
  return { ...response, ...JSON.parse(/\{.*\}(?=\s*$)/.exec(response.text)[0]) }
}

async function open(node: Machine): Promise<string> {
  const { status, headers } = await request(node, null, 'initialize', hello)
  expect(status).toBe(200)
  return headers['mcp-session-id']
}

/** Returns the HTTP status. */
async function listTools(node: Machine, session: string): Promise<number> {
  const { status, text } = await request(node, session, 'tools/list')
  expect(text).toContain(status === 200 ? 's__who' : 'error')
  return status
}

const listOn = (nodes: Machine[], session: string) => Promise.all(nodes.map((node) => listTools(node, session)))
const sessionsOn = async (machine: Machine) =>
  (await cluster.must(null, 'GET /sessions', undefined, { machine })).sessions

describe('a session that one node opened', () => {
  it('is served by every node at once, and an operator can end it on all of them', () =>
    play(async (nodes) => {
      for (const [opener, lister, closer] of [nodes, [nodes[1], nodes[2], nodes[0]], [nodes[2], nodes[0], nodes[1]]]) {
        const id = await open(opener)
        const close = async () =>
          (await cluster.send(null, `DELETE /sessions/${id}`, undefined, { machine: closer })).status
        expect(await listOn(nodes, id)).toEqual([200, 200, 200])
        expect(await sessionsOn(lister)).toMatchObject([
          { id, client: 'plain 1.0.0', protocolVersion: '2025-11-25', path: '/mcp' },
        ])
        expect(await close()).toBe(200)
        await cluster.time.sleep(500)
        expect([...(await listOn(nodes, id)), await close()]).toEqual([404, 404, 404, 404])
      }
    }))

  it('is notified once on another node of each list that changed since it opened, and of no other', () =>
    play(async ([n1, n2, n3]) => {
      const listen = (node: Machine, session: string) => {
        const methods = []
        send(node, session, { onWritten: eventReader(({ method }) => methods.push(method)) }).catch(() => undefined)
        return cluster.time.sleep(1000).then(() => methods)
      }
      const grow = (name: string) => {
        for (const process of cluster.processesOf('s')) process.grow(name)
        return cluster.time.sleep(3000)
      }
      const [listens, comesLate] = [await open(n1), await open(n1)]
      const early = await listen(n2, listens)
      await grow('once')
      const late = await listen(n3, comesLate)
      await grow('twice')
      const twice = Array(2).fill('notifications/tools/list_changed')
      expect([early, late]).toEqual([twice, twice])
    }))

  it('expires when unused, even in an idle cluster, but not while it is used on any node', () =>
    play(async ([n1, n2, n3]) => {
      const [unused, used] = [await open(n1), await open(n1)]
      for (let round = 0; round < 10; round += 1) {
        await cluster.time.sleep(idleMs / 4)
        expect(await listTools(round % 2 === 0 ? n2 : n3, used)).toBe(200)
      }
      expect(await listTools(n2, unused)).toBe(404)
      expect(await sessionsOn(n3)).toMatchObject([{ id: used }])
      await cluster.time.sleep(2 * idleMs)
      expect(await sessionsOn(n1)).toEqual([])
    }))

  it('outlives that node, even the leader, while a new session waits for the next leader', () =>
    play(async (nodes) => {
      const leader = leaderOf(cluster)
      const others = nodes.filter((node) => node !== leader)
      const session = await open(leader)
      leader.kill()
      expect(await listOn(others, session)).toEqual([200, 200])
      for (const node of others) expect(await listTools(node, await open(node))).toBe(200)
      const restarted = cluster.start().then(() => true)
      while (!(await Promise.race([restarted, cluster.time.sleep(10)])))
        expect(await listOn(others, session)).toEqual([200, 200])
      expect(await listTools(leader, session)).toBe(200)
    }))

  it('is served without a majority, which a new session needs', () =>
    play(async ([n1, n2, n3]) => {
      const session = await open(n1)
      for (const node of [n2, n3]) node.kill()
      const refused = await request(n1, null, 'initialize', hello)
      expect(refused.status).toBe(503)
      expect(Number(refused.headers['retry-after'])).toBeGreaterThan(0)
      expect(await listTools(n1, session)).toBe(200)
      await cluster.start()
      expect(await listTools(n3, await open(n2))).toBe(200)
    }))
})

describe("a server's state of a session", () => {
  const unknown = { code: -31_003, data: { code: 'outcome-unknown', retry: 'outcome-unknown' } }

  /** Opens a session on n1, and starts a task in it. Its requests return an error, or the node that has answered. */
  async function beginTask() {
    const [n1] = cluster.machines
    const session = await open(n1)
    const ask = async (method, params) => {
      const startedAt = cluster.time.elapsed
      const { error, result } = await request(n1, session, method, params)
      expect(cluster.time.elapsed - startedAt).toBeLessThan(3000)
      return error ?? result.content?.[0].text ?? result
    }
    expect(await ask('tools/call', { name: 's__task', task: {} })).toMatchObject({ task: { taskId: 's:task-1' } })
    return { who: () => ask('tools/call', { name: 's__who' }), getTask: () => ask('tasks/get', { taskId: 's:task-1' }) }
  }

  it('is reported lost once when its node dies, and for tasks on every request', () =>
    play(async () => {
      const { who, getTask } = await beginTask()
      const host = await who()
      cluster.machine(host).kill()
      expect(await who()).toMatchObject(unknown)
      expect([await who(), await who()]).toEqual(Array(2).fill(host === 'n2' ? 'n3' : 'n2'))
      expect([await getTask(), await getTask()]).toMatchObject([unknown, unknown])
    }, ['n2', 'n3']))

  it('is also reported lost when no other node runs the server, and after its node returns', () =>
    play(async () => {
      const { who, getTask } = await beginTask()
      cluster.machine('n3').kill()
      expect(await getTask()).toMatchObject(unknown)
      await cluster.start()
      await cluster.time.sleep(3000)
      expect([await who(), await who(), await getTask()]).toMatchObject([unknown, 'n3', unknown])
    }, ['n3']))
})
