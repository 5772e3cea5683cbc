/** A server that confirms a deletion, and its users. Its variables make it allow only one process, in several ways. */
import { simulate, type Cluster } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

export const elicitation = { elicitation: {} }
export const question = 'elicitation/create'
export const logMessage = 'notifications/message'

/** The node would mask a variable's value in an error, so a variable only names one. */
const startErrors = {
  port: 'EADDRINUSE: address already in use',
  odd: 'no words that the node knows',
  pid: 'another instance is already running',
  down: 'connect ECONNREFUSED 10.0.0.9:5432',
  busy: 'SQLITE_BUSY: database is locked',
}

/** `deleted` gets each file that a tool has deleted. */
function files(deleted: string[]) {
  let starts = 0
  return async (process) => {
    const env = process.link.env ?? {}
    const others = () => [...process.machine.children].filter((each) => each !== process)
    const hold = (name: string, more = {}) => {
      const held = { kind: /^\d+$/.test(name) ? 'port' : 'lock', name, isFixed: true, ...more }
      process.names.add(name)
      if (!env.IS_HIDDEN) process.locksAndPorts.add(held)
      return () => [process.names.delete(name), process.locksAndPorts.delete(held)]
    }
    const isTaken = (name: string) => others().some((each) => each.names?.has(name))
    Object.assign(process, { names: new Set(), locksAndPorts: new Set() })
    if (env.SECOND_FAILS && others().length > 0) throw new Error(startErrors[env.SECOND_FAILS])
    if (env.LOCKS && isTaken('8080')) throw new Error(startErrors[env.LOCKS])
    if (env.WAITS_FOR_LOCK) while (isTaken('8080')) await process.sleep(100)
    if (env.KILLS_AFTER_MS) await process.sleep(Number(env.KILLS_AFTER_MS))
    if (env.SEIZES_PORT) for (const each of others()) each.exit(137)
    if (env.LOCKS || env.WAITS_FOR_LOCK || env.SEIZES_PORT) hold('8080')
    const seekPort = () => hold(['8080', '8081', '8082', '8083'].find((port) => !isTaken(port)))
    if (env.SEEKS_PORT) seekPort()
    if (env.SEEKS_LATER) void process.sleep(600).then(seekPort)
    if (env.INDEXES && others().length === 0) void process.sleep(Number(env.INDEXES)).then(hold('/data/index.lock'))
    if (env.TRIES_PORT && !isTaken('8080')) hold('8080')
    const openFor = async (ms: number, kind = 'database') => {
      const isInTheWay = (held) => held.name === '/data/a.db' && (kind !== 'reader' || held.kind !== 'reader')
      if (others().some((each) => [...(each.locksAndPorts ?? [])].some(isInTheWay)))
        throw new Error('IO Error: Could not set lock on file "/data/a.db"')
      const release = hold('/data/a.db', { kind })
      await process.sleep(ms).then(release)
    }
    if (env.PREPARES_MS) await openFor(Number(env.PREPARES_MS))
    // In SQLite's exclusive mode, a process keeps the lock of its first read or write.
    const useSqlite = (mode: 'read' | 'write') => {
      if (others().some(({ sqlite }) => sqlite === 'write' || (sqlite === 'read' && mode === 'write')))
        throw new Error('database is locked')
      if (process.sqlite === undefined) hold('/data/a.sqlite', { kind: 'transaction' })
      process.sqlite = process.sqlite === 'write' ? 'write' : mode
      return 'rows'
    }
    if (env.MIGRATES && isTaken('/data/a.sqlite')) throw new Error('database is locked')
    if (env.READS_SQLITE) useSqlite('read')
    if (env.KEEPS_READING) hold('/data/a.db', { kind: 'reader' })
    starts += 1
    if (starts === Number(env.FAILING_START)) throw new Error('503 Service Unavailable')
    await process.sleep(Number(env.START_MS ?? 100))
    const confirm = async (file: string) => {
      const { result, error } = await process.ask(question, { message: `Delete ${file}?` })
      // Such a server takes "Method not found" for a client that cannot answer.
      if (error !== undefined && error.code !== -32_601) throw new Error(error.message)
      return error !== undefined || result.action === 'accept'
    }
    const tools = {
      pid: () => `${process.machine.id} ${process.pid}`,
      capabilities: () => JSON.stringify([process.clientCapabilities.elicitation, process.clientCapabilities.sampling]),
      wait: ({ ms }) => process.sleep(ms).then(() => 'waited'),
      async remove({ file, afterMs = 0 }) {
        await process.sleep(afterMs)
        if (process.clientCapabilities.elicitation && !(await confirm(file))) return 'kept'
        deleted.push(file)
        return 'deleted'
      },
      async insist({ method = question, isRpcError = false }) {
        const { result, error } = await process.ask(method, { message: 'Sure?' })
        if (error !== undefined && isRpcError) return { rpcError: error }
        if (error !== undefined) throw new Error(error.message)
        return JSON.stringify(result)
      },
      checkFirst() {
        throw new Error('Client does not support form elicitation.')
      },
      shrug: () => process.ask(question, { message: 'Sure?' }).then(() => 'done anyway'),
      askLater({ file }) {
        void process.sleep(500).then(() => confirm(file).catch(() => false))
        return 'later'
      },
      removeLater({ file }) {
        tools.remove({ file, afterMs: 500 }).catch(() => undefined)
        return 'later'
      },
      logLater({ text }) {
        const log = (level: string) => process.send({ method: logMessage, params: { level, data: `${level} ${text}` } })
        void process.sleep(500).then(() => ['info', 'error'].forEach(log))
        return 'later'
      },
      async query({ ms = 0 }) {
        const [file, isFixed] = env.IS_GENERATED ? ['/data/20270105.db', false] : ['/data/a.db', true]
        await process.sleep(50)
        if (isTaken(file)) throw new Error(`IO Error: Could not set lock on file "${file}"`)
        if (!process.names.has(file)) hold(file, { isFixed, kind: isFixed ? 'database' : 'lock' })
        return process.sleep(ms).then(() => 'rows')
      },
      listen() {
        if (isTaken('9000')) throw new Error('listen EADDRINUSE: address already in use :::9000')
        if (!process.names.has('9000')) hold('9000')
        return 'rows'
      },
      async save({ ms, kind = 'lock', file = '/data/notes.json' }) {
        while (isTaken(file)) await process.sleep(100)
        const release = hold(file, { kind })
        return process.sleep(ms).then(() => (release(), 'saved'))
      },
      async queryOnce({ ms = 20, closeMs = 0 }) {
        await process.sleep(5)
        if (isTaken('/data/a.db')) throw new Error('IO Error: Could not set lock on file "/data/a.db"')
        const release = hold('/data/a.db', { kind: 'database' })
        await process.sleep(ms)
        if (closeMs === 0) release()
        else void process.sleep(closeMs).then(release)
        return 'rows'
      },
      select: () => useSqlite('read'),
      insert: () => useSqlite('write'),
      /** Waits for the lock as Python does, and reports a failure as a result, as the reference server does. */
      async execute({ ms = 5, staysOpen = false, isSilent = false }) {
        for (let waitedMs = 0; isTaken('/data/a.sqlite'); waitedMs += 100) {
          if (waitedMs >= 5000 && isSilent) return 'Database error: database is locked'
          if (waitedMs >= 5000) throw new Error('database is locked')
          await process.sleep(100)
        }
        process.commit ??= hold('/data/a.sqlite', { kind: 'transaction' })
        await process.sleep(ms)
        if (staysOpen) return 'rows'
        process.commit?.()
        process.commit = undefined
        return 'rows'
      },
      async confirmInTransaction() {
        const release = hold('/data/a.sqlite', { kind: 'transaction' })
        return confirm('all rows').finally(release).then(String)
      },
      async transact({ ms, afterMs = 0 }) {
        await process.sleep(afterMs)
        if (isTaken('/data/a.sqlite')) throw new Error('SQLITE_BUSY: database is locked')
        await process.sleep(ms).then(hold('/data/a.sqlite', { kind: 'transaction' }))
        return 'rows'
      },
      read: ({ ms = 20 }) => openFor(ms, 'reader').then(() => 'rows'),
      async search() {
        if (!process.names.has('/data/store/.lock')) await process.sleep(Number(env.IMPORT_MS ?? 50))
        if (isTaken('/data/store/.lock'))
          throw new Error('Storage folder /data/store is already accessed by another instance')
        if (!process.names.has('/data/store/.lock')) hold('/data/store/.lock')
        return 'rows'
      },
      saveLater: () => (void tools.save({ ms: 20_000 }), 'later'),
      queryLater: () => (void process.sleep(500).then(() => tools.query({})), 'later'),
      preview: () => (seekPort(), 'open'),
      bridge() {
        if (!process.names.has('8080')) throw new Error('Browser not connected')
        return 'connected'
      },
      lockOwnFile: () => (hold(`/tmp/${process.pid}.lock`, { isFixed: false }), 'locked'),
      fail({ text }) {
        throw new Error(text)
      },
      bind() {
        throw new Error('docker: bind 0.0.0.0:8080: address already in use')
      },
      summarize: () => 'summary',
    }
    const subscribed = new Set()
    const tasks = new Set()
    process.subscribed = subscribed
    process.touch = (uri) => subscribed.has(uri) && process.send({ method: updated, params: { uri } })
    const listed = () =>
      Object.keys(tools).filter((name) => name !== 'summarize' || process.clientCapabilities.sampling)
    return {
      tools: { ...tools, begin: () => (tasks.add('t1'), { task: { taskId: 't1', status: 'working' } }) },
      stopMs: Number(env.STOP_MS ?? 5),
      capabilities: { tools: {}, logging: {}, completions: {}, resources: { subscribe: true } },
      methods: {
        'tools/list': () => ({ tools: listed().map((name) => ({ name, inputSchema: { type: 'object' } })) }),
        'resources/list': () => ({ resources: [] }),
        'resources/templates/list': () => ({ resourceTemplates: [] }),
        'resources/subscribe': ({ uri }) => (subscribed.add(uri), {}),
        'resources/unsubscribe': ({ uri }) => (subscribed.delete(uri), {}),
        'tasks/get': ({ taskId }) => ({ taskId, status: tasks.has(taskId) ? 'working' : 'failed' }),
        'tasks/result': () => ({ content: [] }),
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
