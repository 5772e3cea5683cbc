/** A cluster with a server for each place in which a call can wait. All of them wait while the office is closed. */
import { play } from '../security/company.ts'
import { publicUrl } from '../sign-in.ts'
import { adminKey, onCommand, onEveryRun } from '../world/cluster.ts'
import { Ledger, type Act } from './ledger.ts'

const shared = { command: 'noting', isolation: 'shared' }

/** The entries of the servers, by what their calls wait for. */
export const waits = {
  nothing: shared,
  slot: { ...shared, concurrencyMax: 1, placement: { replicas: 1 } },
  process: { command: 'starting', isolation: 'principal', placement: { replicas: 1 } },
  guard: shared,
  approver: shared,
  pipe: shared,
  connection: { url: 'http://connection.test', api: true },
  retry: { url: 'http://retry.test', api: true, retry: { maxAttempts: 5, maxDelayMs: 10_000 } },
}

const otherServers = {
  scanner: shared,
  feed: { command: 'feed', protocol: 'modern', isolation: 'shared', placement: { replicas: 1 } },
}

const policies = [
  { name: 'scan', tools: ['guard__*'], check: { tool: 'scanner__scan', on: 'arguments' } },
  { name: 'ask', tools: ['approver__*'], approval: {} },
  { name: 'force', tools: ['nothing__*'], when: 'has(arguments.?body.options.force)', deny: 'No force' },
  { name: 'port', tools: ['nothing__*'], when: 'arguments.?body.port in [22]', deny: 'No SSH' },
]

export const everything = {
  tools: ['*'],
  prompts: ['*'],
  resources: ['*'],
  operations: ['workflow.*', 'run.*', 'kv.*'],
}

export function inOffice(seed: number, scenario: (office: Office) => Promise<void>): Promise<void> {
  return play({ seed, nodes: 3, config: { policies, http: { publicUrl } } }, async (cluster) => {
    const office = new Office(cluster)
    await office.setUp()
    await scenario(office)
  })
}

export class Office {
  readonly cluster
  readonly ledger = new Ledger()
  readonly roles: Record<string, object> = {}
  /** The newest log entry that concerns keys, grants or roles. */
  lastChange = 0
  #isClosed = false
  #opened = Promise.resolve()
  /** For each run of a node. */
  readonly #applied = new WeakMap<object, { index: number; at: number }[]>()
  #quotes = 0

  constructor(cluster) {
    this.cluster = cluster
  }

  async setUp(): Promise<void> {
    const { cluster } = this
    this.#watchLog()
    this.#addScripts()
    for (const [name, entry] of Object.entries({ ...otherServers, ...waits })) {
      await cluster.admin('POST /servers', { name, ...entry, circuitBreaker: { enabled: false } })
      await cluster.serverWhen(name, ({ isServing }) => isServing)
    }
  }

  /** Returns the function that opens it again. */
  async close(): Promise<() => void> {
    const { cluster } = this
    let open
    this.#opened = new Promise((resolve) => (open = resolve))
    this.#isClosed = true
    for (const process of cluster.processesOf('pipe')) process.fillPipe(this.#opened)
    // A new user takes the only slot, and the spare process.
    const { key } = await this.insist('POST /keys', { name: `first-${cluster.time.elapsed}`, roles: ['client'] })
    for (const server of ['slot', 'process']) void cluster.send(key, `POST /tools/${server}__scan/call`, {})
    await cluster.time.sleep(200)
    return () => {
      this.#isClosed = false
      open()
    }
  }

  /** Repeats a request until a node gives a verdict. A repeat may find its own change, and get 404 or 409. */
  async insist(route: string, body?: object, key = adminKey) {
    const { cluster } = this
    for (let tries = 0; tries < 100; tries += 1) {
      const answer = await cluster.send(key, route, body, { timeoutMs: 2000 })
      const { status } = answer
      if ((status >= 200 && status < 300) || (tries > 0 && [404, 409].includes(status))) return answer.body
      if (![0, 503, 504].includes(status)) throw new Error(`${route}: ${answer.text}`)
      await cluster.time.sleep(100)
    }
    throw new Error(`${route} got no answer`)
  }

  record(machine, act: Omit<Act, 'node' | 'at' | 'applied'>, transitMs = 0): void {
    const at = this.cluster.time.wall - transitMs
    const applied = this.#applied.get(machine.parts)?.findLast((entry) => entry.at < at)?.index ?? 0
    this.ledger.acts.push({ ...act, node: machine.id, at, applied })
  }

  #watchLog(): void {
    const { cluster } = this
    for (const name of ['access', 'authorization', 'settings'])
      onCommand(cluster, { name }, ({ index }) => (this.lastChange = index))
    onEveryRun(cluster, (parts) => {
      const { state } = parts.cluster
      const apply = state.apply.bind(state)
      const entries = []
      this.#applied.set(parts, entries)
      state.apply = (entry) => {
        entries.push({ index: entry.index, at: cluster.time.wall })
        return apply(entry)
      }
    })
  }

  #addScripts(): void {
    const { scripts, network } = this.cluster
    scripts.noting = (process) => ({ tools: this.#toolsOf(process) })
    scripts.starting = (process) => this.#opened.then(() => scripts.noting(process))
    scripts.feed = (process) => this.#feed(process)
    const note = (to: string, { machine, json }) => this.record(machine, { who: json.who, way: json.way, to }, 1)
    const connection = (request) => {
      note('connection', request)
      return { body: {} }
    }
    network.services['connection.test'] = Object.assign(connection, { accepting: () => this.#opened })
    network.services['retry.test'] = (request) => {
      note('retry', request)
      return this.#isClosed ? { status: 429, headers: { 'retry-after': '4' } } : { body: {} }
    }
  }

  /** `post` takes the same arguments as that of an API. */
  #toolsOf({ machine, server, link }) {
    return {
      post: ({ body: input }, _params, { call }) => {
        const { who, way } = input
        const { keyId } = call.context.principal
        this.record(machine, { who, way, to: server, input, keyId, author: link.env?.AUTHOR })
        return { content: [], isError: input.fails === true }
      },
      scan: () => this.#opened.then(() => ({ content: [], structuredContent: { decision: 'allow' } })),
      quote: () => ({ content: [], structuredContent: { amount: (this.#quotes += 1) } }),
    }
  }

  /** The event type `late` confirms a stream only when the office is open. Polls have no replay. */
  #feed(process) {
    const capabilities = { tools: {}, extensions: { 'io.modelcontextprotocol/events': {} } }
    const stream = async ({ name }, _behavior, request) => {
      const _meta = { 'io.modelcontextprotocol/subscriptionId': JSON.parse(request.text).id }
      if (name === 'late') await this.#opened
      process.send({ method: 'notifications/events/active', params: { _meta } })
      while (!request.isCancelled) {
        process.send({ method: 'notifications/events/event', params: { name, data: { text: news }, _meta } })
        await process.sleep(150)
      }
      return {}
    }
    let subscriber: string | undefined
    const methods = {
      'server/discover': () => ({ supportedVersions: ['2026-07-28'], capabilities }),
      'events/list': () => ({ events: [{ name: 'early' }, { name: 'late' }] }),
      'events/stream': stream,
      'events/poll': (_params, _behavior, { call }) => {
        subscriber ??= call.context.principal.id
        return { events: [{ name: 'early', data: { subscriber } }], cursor: null }
      },
    }
    return { tools: {}, methods }
  }
}

/** Every event has this text. */
export const news = 'confidential-news'
