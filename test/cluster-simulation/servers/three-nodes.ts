/**
 * Three nodes without authentication, and the helpers that manage their servers. The script `echo` has the tools `read`
 * and `write`, which tell where they ran. It fails to start with the argument `--prot`, or on another node than `ONLY`
 * names.
 */
import { expect } from 'vitest'
import { simulate } from '../world/cluster.ts'

export const echo = { command: 'echo', rollout: { healthyMs: 200 } }
export const crashing = ['--prot']

async function script(process) {
  const { machine, link, files } = process
  const { args = [], env = {} } = link
  await process.sleep(Number(env.START_MS ?? 100))
  if (args.includes('--prot')) throw new Error('unknown flag --prot')
  if ((env.ONLY ?? machine.id) !== machine.id) throw new Error('not here')
  const notes = JSON.parse(files?.read('notes') ?? '[]')
  const tool = ({ note }) => {
    if (note !== undefined) notes.push(note)
    if (note !== undefined) files?.write('notes', JSON.stringify(notes))
    const structuredContent = { pid: `${machine.id} ${process.pid}`, node: machine.id, url: link.url, env, notes }
    return { content: [], structuredContent }
  }
  return { tools: { read: tool, write: tool } }
}

export const onThreeNodes = (scenario, { config = {}, nodes = 3 } = {}) =>
  simulate({ nodes, scripts: { echo: script }, config: { auth: {}, ...config } }, (cluster) =>
    scenario(helpersOf(cluster)),
  )

export function helpersOf(cluster) {
  /** Without `node`, the running nodes take turns. */
  const api = (route, body?, node?) => cluster.send(null, route, body, node ? { machine: cluster.machine(node) } : {})

  async function serverWhen(name, condition, node?) {
    let view
    const probe = async () =>
      (view = (await api(`GET /servers/${name}`, undefined, node)).body).replicas && condition(view)
    await cluster.waitFor(() => `${String(condition)}: ${JSON.stringify(view)}`, probe)
    return view
  }

  /** Waits until the server has exactly `count` replicas, all ready and none on `except`. Returns their nodes. */
  async function hostsOf(name, count = 1, { except = '', node = '' } = {}) {
    const isGood = (replica) => replica.status === 'ready' && replica.node !== except
    const { replicas } = await serverWhen(
      name,
      (view) => view.replicas.length === count && view.replicas.every(isGood),
      node,
    )
    return replicas.map((replica) => replica.node)
  }

  /** Throws if the call fails. */
  async function call(tool, node?, input = {}) {
    const { status, body } = await api(`POST /tools/${tool}/call`, { arguments: input }, node)
    if (status !== 200) throw new Error(JSON.stringify(body))
    return body.result.structuredContent
  }

  return {
    cluster,
    api,
    serverWhen,
    hostsOf,
    call,

    async add(name, entry = {}, count = 1) {
      await cluster.must(null, 'POST /servers', { name, ...echo, ...entry })
      const hosts = await hostsOf(name, count)
      await cluster.time.sleep(100)
      return hosts
    },

    /** Resolves with the server's view once the rollout has ended. */
    async update(name, patch) {
      const { rolloutId } = await cluster.must(null, `PATCH /servers/${name}`, patch)
      return serverWhen(name, ({ rollout }) => rollout.id === rolloutId && rollout.status !== 'running')
    },

    async drain(id) {
      await cluster.must(null, `POST /nodes/${id}/drain`, {})
      await cluster.waitFor('the drain', async () => !(await cluster.isReady(cluster.machine(id))))
    },

    undrain: (id) => cluster.must(null, `DELETE /nodes/${id}/drain`),

    /**
     * Calls the server through the nodes while `change` runs, and fails if any call does. Returns the processes that
     * answered.
     */
    async underLoad(name, change, nodes = cluster.machines.map(({ id }) => id)) {
      const [pids, state] = [new Set(), { isOver: false }]
      const load = nodes.map(async (node) => {
        for (; !state.isOver; await cluster.time.sleep(50)) pids.add((await call(`${name}__read`, node)).pid)
      })
      await Promise.all([change().finally(() => (state.isOver = true)), ...load])
      return pids
    },

    /** Opens an MCP session. `request` returns the result or throws the error. */
    async connect(node = 'n1', path = '/mcp') {
      const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' }
      const send = (method, message?, through = node) =>
        cluster.fetch(path, { method, headers, body: JSON.stringify(message) }, cluster.machine(through))
      let requests = 0
      async function request(method, params = {}, through = node) {
        const response = await send('POST', { jsonrpc: '2.0', id: (requests += 1), method, params }, through)
        headers['mcp-session-id'] ??= response.headers['mcp-session-id']
        const { result, error } = JSON.parse(/\{.*\}(?=\s*$)/.exec(response.text)[0])
        if (error !== undefined) throw new Error(error.message)
        return result
      }
      const clientInfo = { name: 'test', version: '1' }
      await request('initialize', { protocolVersion: '2025-11-25', capabilities: {}, clientInfo })
      await send('POST', { jsonrpc: '2.0', method: 'notifications/initialized' })
      return {
        request,
        call: async (name, through = node, input = {}) =>
          (await request('tools/call', { name, arguments: input }, through)).structuredContent,
        end: () => send('DELETE'),
      }
    },

    /** Returns a function that asserts that the server's processes have taken turns, with growing epochs. */
    watchExclusive(name) {
      const epochs = []
      const { echo: inner } = cluster.scripts
      cluster.scripts.echo = (process) => {
        if (process.server !== name) return inner(process)
        if (cluster.processesOf(name).length > 1) cluster.violate('exclusive', `${name} runs twice`)
        epochs.push(Number(process.link.env.QUORATE_PLACEMENT_EPOCH))
        return inner(process)
      }
      return () => {
        expect(epochs).toEqual(epochs.toSorted((a, b) => a - b))
        expect(new Set(epochs).size).toBeGreaterThan(1)
      }
    },
  }
}
