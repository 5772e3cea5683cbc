/**
 * Real nodes in one process, on simulated machines. Tests reach them as users do, over HTTP.
 *
 * ```ts
 * await simulate({ scripts: { echo: () => ({ tools: { say: ({ text }) => text } }) } }, async (cluster) => {
 *   await cluster.admin('POST /servers', { name: 'echo', command: 'echo' })
 *   await cluster.serverWhen('echo', ({ isServing }) => isServing)
 *   cluster.machine('n1').kill()
 * })
 * ```
 */
import { asWritten } from '../../as-written.ts'
import { describeError } from '../../../src/model/operating-error.ts'
import { memoryRegistry } from '../../doubles/memory-packages.ts'
import { request, type Request } from './http.ts'
import { Machine } from './machine.ts'
import { Network } from './network.ts'
import type { Script } from './scripted-server.ts'
import type { Service } from './scripted-service.ts'
import { loadDisks } from './stored-disks.ts'
import { SeededRandom, Time } from './time.ts'

export { OperatingError } from '../../../src/model/operating-error.ts'
export { archiveOf } from '../../doubles/memory-packages.ts'
export * from './faults.ts'
export * from './inside.ts'

export const adminKey = 'key-of-the-admin-0123456789'
export const clusterSecret = 'the secret of a simulated cluster, and of no other'

export type ClusterOptions = {
  readonly seed?: number
  readonly nodes?: number
  /** The region of each node, from n1 on. Those of different regions are `roundTripMs` apart, by default 200. */
  readonly regions?: readonly string[]
  readonly roundTripMs?: number
  /** Sections of every node's file. `auth: {}` turns authentication off. */
  readonly config?: object
  readonly scripts?: Record<string, Script>
  /** The HTTP APIs that entries with `api` reach, by the host of their URL. */
  readonly services?: Record<string, Service>
  /** What the founders' disks hold at first, from `saveDisks`. */
  readonly disks?: string
  /** Called for each founder before its node starts, to change its `config`. */
  readonly configure?: (machine: Machine) => void
}

export type Line = { at: number; node: string; level: string; event: string; fields: object }

export class Cluster {
  readonly time = new Time()
  readonly random: SeededRandom
  readonly network: Network
  readonly scripts: Record<string, Script>
  /** Where the nodes install packages from. */
  readonly registry = memoryRegistry()
  /** The machines whose nodes belong to the cluster, running or not. */
  readonly machines: Machine[] = []
  /** The logs of all nodes, and what the test has recorded. */
  readonly lines: Line[] = []
  /** Broken promises. A test that expects a node to fail replaces `onEnding`. */
  readonly violations: { check: string; detail: string; at: number }[] = []
  /** Called when a node's parts exist, before its features and servers start. */
  readonly onAttach: ((parts, machine: Machine) => void)[] = []
  /** The sections that a further machine gets. */
  config
  readonly #founders: number
  #added = 0
  #turn = 0
  readonly #joinTokens = new Map<Machine, string>()

  constructor({ seed = 1, nodes = 3, config = {}, scripts = {}, services = {}, ...distance }: ClusterOptions) {
    this.random = new SeededRandom(seed)
    this.network = new Network(this.time, this.random.between(1, 3))
    this.network.services = services
    this.network.roundTripMs = distance.roundTripMs ?? this.network.roundTripMs
    distance.regions?.forEach((region, index) => this.network.regions.set(`n${index + 1}`, region))
    this.scripts = scripts
    this.config = {
      auth: { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }] },
      registry: { allowCommands: true },
      ...config,
    }
    this.#founders = nodes
    while (this.#added < nodes) this.addMachine({ bootstrapExpect: nodes, secret: clusterSecret })
  }

  /** Its node is not started yet. */
  addMachine(belonging: object): Machine {
    const id = `n${(this.#added += 1)}`
    const ids = Array.from({ length: Math.max(this.#founders, this.#added) }, (_, index) => `n${index + 1}`)
    const { cluster, node, ...sections } = structuredClone(this.config)
    const machine = new Machine(this, id, {
      ...sections,
      cluster: {
        name: 'simulated',
        join: ids.length === 1 ? [] : ids.map((each) => `${each}:6271`),
        ...belonging,
        ...cluster,
      },
      node: { ...node, id, dataDir: `/dev/null/${id}` },
      listen: { http: `${id}:6270`, peer: `${id}:6271`, raft: `${id}:6272` },
    })
    this.machines.push(machine)
    return machine
  }

  /** Starts a machine with an empty disk, which joins with a token. */
  async join(machine = this.addMachine({})): Promise<Machine> {
    // A token that has admitted the node before it was killed is in the way of a new one, as the refusal says.
    const earlier = this.#joinTokens.get(machine)
    const revoked = earlier === undefined ? null : await this.send(adminKey, `DELETE /tokens/${earlier}`)
    if (revoked && ![200, 404].includes(revoked.status)) throw new Error(`the old token stays: ${revoked.text}`)
    const { id: tokenId, token } = await this.admin('POST /tokens', {})
    this.#joinTokens.set(machine, tokenId)
    const tokenFile = `${machine.dataDir}.token`
    machine.disk.system.put(tokenFile, token)
    machine.disk.system.syncAll()
    const { secret: _secret, bootstrapExpect: _expected, ...rest } = machine.config.cluster
    const members = this.machines.filter((each) => each !== machine).map(({ id }) => `${id}:6271`)
    // The founders may all have left.
    const join = rest.join?.some((address) => members.includes(address)) ? rest.join : members
    machine.config.cluster = { ...rest, join, tokenFile }
    await machine.start()
    return machine
  }

  /** Starts every node that does not run, and waits until all are ready. */
  async start(): Promise<void> {
    await Promise.all(this.machines.map((machine) => machine.start()))
    for (const machine of this.machines) await this.waitFor(`${machine.id} to be ready`, () => this.isReady(machine))
  }

  isReady(machine: Machine): Promise<boolean> {
    const answer = this.fetch('/readyz', { timeoutMs: 1000 }, machine)
    return answer.then(({ status }) => status === 200).catch(() => false)
  }

  machine(id: string): Machine {
    return this.network.hosts.get(id) as Machine
  }

  /** The running nodes take turns. */
  next(machines = this.machines.filter(({ node, process }) => node !== null && process.state === 'running')): Machine {
    return machines[(this.#turn += 1) % machines.length] ?? this.machines[0]
  }

  fetch(path: string, options: Request = {}, machine = this.next()) {
    return request(this.network, machine.address, path, options)
  }

  /** `route` is like `PUT /kv/name`, below `/v1`. A failed connection has the status 0 and an error like any other. */
  async send(
    key: string | null,
    route: string,
    body?: unknown,
    { machine = this.next(), headers = {}, timeoutMs = 60_000 } = {},
  ) {
    const [method, path] = route.split(' ')
    const all = { 'content-type': 'application/json', ...(key && { authorization: `Bearer ${key}` }), ...headers }
    const text = typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(asWritten(route, body))
    return this.fetch(`/v1${path}`, { method, headers: all, body: text, timeoutMs }, machine).then(
      (response) => ({ ...response, body: response.text.startsWith('{') ? JSON.parse(response.text) : {} }),
      ({ code, message }) => ({ status: 0, text: message, headers: {}, body: { error: { code, message } } }),
    )
  }

  /** Returns the body. It repeats a request that was certainly not applied, and throws for any other failure. */
  async must(key: string | null, route: string, body?: unknown, options?) {
    let last
    const isTaken = async () => {
      last = await this.send(key, route, body, options)
      return last.status !== 503 && last.body.error?.code !== 'refused'
    }
    await this.time.until(isTaken)
    if (last.status < 200 || last.status >= 300) throw new Error(`${route}: ${last.status} ${last.text}`)
    return last.body
  }

  admin(route: string, body?: unknown, options?) {
    return this.must(adminKey, route, body, options)
  }

  /** Resolves with the probe's first truthy result. */
  async waitFor<Value>(what: string | (() => string), probe: () => Value | Promise<Value>, withinMs?: number) {
    const value = await this.time.until(probe, withinMs)
    if (value === undefined) throw new Error(`waited in vain for ${typeof what === 'string' ? what : what()}`)
    return value
  }

  /** Resolves with the server's view once it meets the condition. */
  serverWhen(name: string, condition: (view) => unknown) {
    let view
    return this.waitFor(
      () => `${String(condition)}: ${JSON.stringify(view)}`,
      async () => (view = (await this.send(adminKey, `GET /servers/${name}`)).body).replicas && condition(view) && view,
    )
  }

  /** The running processes of a stdio server on all machines. */
  processesOf(server: string) {
    return [...this.network.hosts.values()].flatMap(({ children }: Machine) =>
      [...children].filter((child) => child.server === server),
    )
  }

  record(line: Omit<Line, 'at'>): void {
    this.lines.push({ at: this.time.elapsed, ...line })
  }

  violate(check: string, detail: string): void {
    this.violations.push({ check, detail, at: this.time.elapsed })
    this.record({ node: '', level: 'error', event: 'violation', fields: { check, detail } })
  }

  onEnding(machine: Machine, why): void {
    if (why !== 'left') this.violate('crash', `${machine.id} stopped by itself: ${describeError(why)}`)
  }

  onLeftovers(machine: Machine, leftovers: string[]): void {
    this.violate('clean-stop', `${machine.id} has stopped, and left ${leftovers.join('; ')}`)
  }
}

/**
 * Starts a cluster and plays the scenario in virtual time. It throws if a node has crashed or has not stopped cleanly.
 */
export async function simulate<Value>(options: ClusterOptions, scenario: (cluster: Cluster) => Promise<Value>) {
  const cluster = new Cluster(options)
  if (options.disks !== undefined) loadDisks(cluster, options.disks)
  for (const machine of cluster.machines) options.configure?.(machine)
  try {
    const value = await cluster.time.run(() => cluster.start().then(() => scenario(cluster)))
    const problems = [...cluster.time.crashes, ...cluster.violations.map(({ detail }) => detail)]
    if (problems.length > 0) throw new Error(problems.join('\n'))
    return value
  } catch (error) {
    if (process.env['SIMULATION_LOG']) console.log(cluster.lines.map(lineText).join('\n'))
    throw error
  } finally {
    for (const machine of cluster.machines) machine.kill()
  }
}

export function lineText({ at, node, level, event, fields }: Line): string {
  return `${(at / 1000).toFixed(3).padStart(8)} ${node.padEnd(3)} ${level.padEnd(5)} ${event} ${JSON.stringify(fields)}`
}
