/** A server that confirms a deletion and keeps notes in memory, and its users. */
import { simulate, type Cluster } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

export const elicitation = { elicitation: {} }
export const question = 'elicitation/create'
export const logMessage = 'notifications/message'

/** `deleted` gets each file that a tool has deleted. */
function files(deleted: string[]) {
  return async (process) => {
    const env = process.link.env ?? {}
    process.hasSession = process.link.url?.includes('sessions') === true
    await process.sleep(Number(env.START_MS ?? 100))
    const notes = []
    const tasks = new Map()
    /** `isCareless`: it takes any error for a client that cannot answer. `isWary`: it takes one for a refusal. */
    const remove = async ({ file, afterMs = 0, isCareless = false, isWary = false, _meta, mode }) => {
      await process.sleep(afterMs)
      if (process.clientCapabilities.elicitation) {
        const { result, error } = await process.ask(question, { message: `Delete ${file}?`, mode, _meta })
        if (error !== undefined && isWary) return 'nothing was deleted'
        if (error !== undefined && !isCareless) throw new Error(error.message)
        if (error === undefined && result.action !== 'accept') return 'kept'
      }
      deleted.push(file)
      return 'deleted'
    }
    let isUnlocked = false
    const tools = {
      pid: () => `${process.machine.id} ${process.pid}`,
      capabilities: () => JSON.stringify([process.clientCapabilities.elicitation, process.clientCapabilities.sampling]),
      wait: ({ ms }) => process.sleep(ms).then(() => 'waited'),
      save: ({ text }) => (notes.push(text), 'saved'),
      list: () => `notes: ${notes.join()}`,
      remove,
      removeAsTask({ isNamed, ...input }) {
        const taskId = `t${tasks.size}`
        const _meta = isNamed ? { 'io.modelcontextprotocol/related-task': { taskId } } : undefined
        const task = { taskId, status: 'working', pollInterval: 100 }
        const result = remove({ ...input, _meta }).then(
          (text) => ({ content: [{ type: 'text', text }] }),
          ({ message: text }) => ({ content: [{ type: 'text', text }], isError: true }),
        )
        tasks.set(taskId, { task, result: result.finally(() => (task.status = 'completed')) })
        return { task }
      },
      async insist({ method = question, isRpcError = false }) {
        const { result, error } = await process.ask(method, { message: 'Sure?' })
        if (error !== undefined && isRpcError) return { rpcError: error }
        if (error !== undefined) throw new Error(error.message)
        return JSON.stringify(result)
      },
      fail({ text }) {
        throw new Error(text)
      },
      removeLater({ file }) {
        remove({ file, afterMs: 500, isCareless: true }).catch(() => undefined)
        return 'later'
      },
      logLater({ text }) {
        const log = (level: string) => process.send({ method: logMessage, params: { level, data: `${level} ${text}` } })
        void process.sleep(500).then(() => ['info', 'error'].forEach(log))
        return 'later'
      },
      unlock() {
        isUnlocked = true
        process.send({ method: 'notifications/tools/list_changed' })
        return 'unlocked'
      },
      extra: () => 'extra',
      summarize: () => 'summary',
    }
    const subscribed = new Set()
    process.subscribed = subscribed
    process.touch = (uri) => subscribed.has(uri) && process.send({ method: updated, params: { uri } })
    const isListed = (name) =>
      ({ summarize: process.clientCapabilities.sampling, extra: isUnlocked })[name] ?? name !== 'summarize'
    const listingOf = (name) => ({
      name,
      inputSchema: { type: 'object' },
      ...(name === 'removeAsTask' && { execution: { taskSupport: 'required' } }),
    })
    return {
      tools,
      capabilities: { tools: {}, logging: {}, completions: {}, resources: { subscribe: true } },
      methods: {
        'tools/list': () => ({ tools: Object.keys(tools).filter(isListed).map(listingOf) }),
        'resources/list': () => ({ resources: [] }),
        'resources/templates/list': () => ({ resourceTemplates: [] }),
        'resources/subscribe': ({ uri }) => (subscribed.add(uri), {}),
        'resources/unsubscribe': ({ uri }) => (subscribed.delete(uri), {}),
        'tasks/get': ({ taskId }) => tasks.get(taskId).task,
        'tasks/result': ({ taskId }) => tasks.get(taskId).result,
        'logging/setLevel': () => ({}),
        'completion/complete': () => process.sleep(1000).then(() => ({ completion: { values: [] } })),
      },
    }
  }
}

export const updated = 'notifications/resources/updated'

export class Office {
  readonly deleted: string[] = []
  readonly #keys = new Map<string, string | null>()
  cluster: Cluster
  hasAuthentication = true

  async keyOf(name: string): Promise<string | null> {
    if (!this.hasAuthentication) return null
    if (!this.#keys.has(name)) {
      const { key } = await this.cluster.admin('POST /keys', { name, roles: ['client'] })
      await this.cluster.must(key, 'PUT /credentials/token?personal=true', { value: `token-of-${name}` })
      await this.cluster.time.sleep(200)
      this.#keys.set(name, key)
    }
    return this.#keys.get(name)
  }

  async connect(name: string, options = {}): Promise<McpClient> {
    const key = await this.keyOf(name)
    return McpClient.connect(this.cluster, { key, capabilities: elicitation, path: '/mcp/files', ...options })
  }

  /** Two users who have both called the server. */
  async two(options = {}): Promise<McpClient[]> {
    const clients = [await this.connect('ann', options), await this.connect('bob', options)]
    for (const client of clients) await client.call('pid')
    return clients
  }

  async add(entry: object): Promise<void> {
    await this.cluster.admin('POST /servers', {
      name: 'files',
      command: 'files',
      rollout: { healthyMs: 200 },
      ...entry,
    })
    await this.cluster.serverWhen('files', ({ isServing }) => isServing)
    await this.cluster.time.sleep(500)
  }

  /** The text of a call through the HTTP API. */
  async post(name: string, tool: string, input = {}): Promise<string> {
    const { result } = await this.cluster.must(await this.keyOf(name), `POST /tools/files__${tool}/call`, {
      arguments: input,
    })
    return result.content.map(({ text }) => text).join('\n')
  }

  /** Runs a workflow of one step, and returns the run once it has ended or paused. */
  async run(name: string, tool: string, input = {}, keys = {}) {
    const { cluster } = this
    const key = await this.keyOf(name)
    const steps = { s: { tool: `files__${tool}`, arguments: input, ...keys } }
    await cluster.admin(`PUT /workflows/${tool}`, { steps, outputs: { text: '${{ steps.s.output }}' } })
    const { id } = await cluster.must(key, `POST /workflows/${tool}/runs`, {})
    return cluster.waitFor('the run', async () => {
      const run = await cluster.admin(`GET /runs/${id}`)
      return ['succeeded', 'failed', 'paused'].includes(run.status) && run
    })
  }

  show() {
    return this.cluster.admin('GET /servers/files')
  }

  get processes() {
    return this.cluster.processesOf('files')
  }
}

export const stateless = { state: 'stateless' }
export const personal = { TOKEN: '${personal:token}' }

export function scenario(entry: object, play: (office: Office) => Promise<void>, config = {}, seed = 1) {
  const office = new Office()
  const script = files(office.deleted)
  return simulate({ seed, config, scripts: { files: script, 'files.test': script } }, async (cluster) => {
    Object.assign(office, { cluster, hasAuthentication: !('auth' in config) })
    await office.add(entry)
    await play(office)
  })
}
