/** One seed's cluster with its servers, staff and users, and the record of what happens to them. */
import { EventEmitter } from 'node:events'
import { History } from './history.ts'
import { drainTimeoutMs, idleMs, tightRoom } from './options.ts'
import type { Plan } from './plan.ts'
import { boxes, ledger, unwantedRelease } from './scripts.ts'
import { grantTo, publicUrl } from './sign-in.ts'
import { writeValue } from './stores.ts'
import { outages } from './troubles.ts'
import { adminKey, archiveOf, Cluster } from './world/cluster.ts'
import type { Machine } from './world/machine.ts'

export const operatorKey = 'key-of-the-operator-0123456789'
/** Its role may start workflows, but has none of the servers' tools. */
export const outsiderKey = 'key-of-the-outsider-0123456789'

export class Stage extends History {
  readonly cluster: Cluster
  /** Emits each moment of `moments.ts` with its machine. */
  readonly moments = new EventEmitter().setMaxListeners(0)
  /** The current person behind each name. A new key of an old name is a new person, with a mark of their own. */
  readonly people = {}
  readonly clients = []
  /** By server: the version that it must run, or null while overlapping events leave that open. */
  readonly versions = new Map<string, string | null>()
  /** The sessions that were open when their keys were revoked. */
  readonly revokedSessions: string[] = []
  /** The nodes that a load balancer would avoid. */
  readonly away = new Map<Machine, number>()
  /** How many events keep each node down. */
  readonly down = new Map<Machine, number>()
  /** The nodes that are joining or leaving. */
  readonly inTransit = new Set<Machine>()
  /** The pairs of an option and an event that have met. */
  readonly pairs = new Set<string>()
  /** By server: its policy, and the version in the nodes' files. */
  readonly policies = new Map<string, string>()
  readonly fileVersions = new Map<string, string>()
  /** Resolves when the operator has finished the drains and changes of members so far. */
  maintenance = Promise.resolve()
  /** The holder of the greedy key, once an event has needed one. */
  glutton = null
  hasApprovals = false
  valueCount = 0
  lastTickAt = -Infinity
  areFlawsOn = false
  hasDismissedQuestion = false
  isIdle = false
  #hired = 0
  #digest = ''
  #releases = 1
  #installs = 0

  constructor(plan: Plan) {
    super(plan, () => this.cluster.time.elapsed)
    for (const { name, policy } of plan.servers) {
      this.policies.set(name, policy)
      this.versions.set(name, '1')
    }
    const apiKeys = [
      { name: 'admin', key: adminKey, roles: ['admin'] },
      { name: 'operator', key: operatorKey, roles: ['operator'] },
      { name: 'outsider', key: outsiderKey, roles: ['outsider'] },
    ]
    const roles = { outsider: { tools: ['ledger__*'], operations: ['workflow.run', 'run.execute', 'run.show'] } }
    const config = {
      cluster: plan.heldAt === null ? {} : { featureLevelMax: plan.heldAt },
      auth: { apiKeys, roles, authorizationServer: plan.users.some(({ signIn }) => signIn === 'grant') },
      ...(this.plays('greed') && { mcp: { sessionsMax: this.sessionsMax } }),
      http: { publicUrl },
      registry: { allowCommands: true },
      node: { drainTimeoutMs, capacity: { gpu: Array.from({ length: 16 }, (_, index) => `gpu${index}`) } },
      // Heartbeats are a large part of a seed's cost.
      consensus: { snapshotEntries: 500, heartbeatMs: 200 },
      ...this.fileSections(),
    }
    this.cluster = new Cluster({ seed: plan.seed, nodes: plan.nodes, config, ...plan.distance })
    Object.assign(this.cluster.scripts, { boxes: boxes(this), 'ledger.test': ledger(this) })
    this.cluster.scripts['boxes.test'] = this.cluster.scripts['boxes']
    this.#watchMachines()
    this.cluster.registry.onResolve = ({ release, ...attempt }) =>
      void this.installs.push({ ...attempt, isUnwanted: release === unwantedRelease, at: this.cluster.time.elapsed })
    this.cluster.onEnding = (machine, why) =>
      (this.inTransit.has(machine) && ['removed', 'clock-skew', 'token-refused'].includes(why.code)) ||
      Cluster.prototype.onEnding.call(this.cluster, machine, why)
  }

  /** Few, so that a greedy key takes the rest at little cost. */
  get sessionsMax(): number {
    return this.plan.users.flatMap(({ clients }) => clients).length + 10
  }

  get hasHadFaults(): boolean {
    return this.faultsBeganAt < Infinity
  }

  /** Records the change, and finds out at once which nodes still reach a majority. */
  networkChanged(): void {
    const { time, machines } = this.cluster
    if (this.networkChanges.at(-1) === time.elapsed) return
    this.networkChanges.push(time.elapsed)
    if (this.areFlawsOn) time.after(1, () => machines.forEach((machine) => void writeValue(this, machine)))
  }

  #watchMachines(): void {
    const { network, machines, time } = this.cluster
    const watched = new WeakSet()
    network.watchers.add(() => {
      this.networkChanged()
      for (const { id, process } of machines) {
        if (process === null || watched.has(process)) continue
        watched.add(process)
        process.onEnd(() => {
          this.stops.push({ node: id, at: time.elapsed })
          this.networkChanged()
        })
      }
    })
  }

  plays(event: string): boolean {
    return [...this.plan.planned, ...this.plan.mixed].some(({ name }) => name === event)
  }

  /** The parts of the nodes' files that events change. Each policy binds half of the writes. */
  fileSections() {
    const verdicts = { deny: { deny: 'Too risky' }, approval: { approval: {} } }
    const policies = [...this.policies].flatMap(([name, kind]) =>
      kind === 'none' ? [] : { name, tools: [`${name}__put`], when: 'arguments.isRisky', ...verdicts[kind] },
    )
    this.hasApprovals ||= policies.some((policy) => policy.approval)
    const declared = this.plan.servers.filter(({ source }) => source === 'file')
    return { policies, mcpServers: Object.fromEntries(declared.flatMap((server) => this.#entries(server))) }
  }

  async setUp(): Promise<void> {
    const { cluster, plan } = this
    await cluster.start()
    if (plan.servers.some(({ credential }) => credential === 'named'))
      await cluster.admin('PUT /credentials/token', { value: 'named-secret-~admin~' })
    const headers = { 'content-type': 'application/octet-stream' }
    if (plan.servers.some(({ code }) => code === 'upload'))
      this.#digest = (await cluster.admin('POST /packages', archiveOf({ release: '1' }), { headers })).digest
    const hasWorkflows = plan.users.some(({ clients }) => clients.some(({ kind }) => kind === 'workflow'))
    for (const server of plan.servers) {
      const { name, source, group } = server
      if (source === 'api')
        for (const [each, entry] of this.#entries(server))
          await cluster.admin('POST /servers', { name: each, ...entry })
      const tools = { put: { tool: `${name}__put` }, get: { tool: `${name}__get` } }
      if (group) await cluster.admin(`PUT /groups/${name}`, { tools })
      for (const tool of hasWorkflows ? ['put', 'get'] : [])
        await cluster.admin(`PUT /workflows/${name}-${tool}`, definitionOf(name, tool))
    }
    await Promise.all(plan.users.map((user) => this.hire(user)))
    for (const [name] of plan.servers.flatMap((server) => this.#entries(server)))
      await cluster.serverWhen(
        name,
        ({ isServing, problem }) => isServing || (name.endsWith('-spare') && /lacks/.test(problem)),
      )
    cluster.registry.latest = unwantedRelease
  }

  /** The registry has a new, good release while the work runs. */
  async withNewRelease<Value>(work: () => Promise<Value>): Promise<Value> {
    const { registry } = this.cluster
    this.#installs += 1
    registry.latest = this.#releases += 1
    return work().finally(() => (this.#installs -= 1) === 0 && (registry.latest = unwantedRelease))
  }

  async hire({ name, signIn, clients }, { isSuccessor = false } = {}) {
    const { cluster, plan } = this
    const key = await cluster.waitFor(`a key for ${name}`, () => this.#newKey(name), 300_000)
    const person = { name, key, mark: `~u${(this.#hired += 1)}~`, tokens: {}, isSuccessor }
    const knows = async (machine) => (await cluster.send(key, 'GET /whoami', undefined, { machine })).status === 200
    for (const machine of cluster.machines) await cluster.time.until(() => knows(machine), 2000)
    if (plan.servers.some(({ credential }) => credential === 'personal'))
      await this.insist(key, 'PUT /credentials/token?personal=true', { value: `secret-of-${person.mark}` })
    for (const { server } of clients) {
      const path = this.mcpPath(server)
      person.tokens[path] ??=
        signIn === 'grant' ? await cluster.waitFor('a grant', () => grantTo(this, key, path)) : key
    }
    return (this.people[name] = person)
  }

  mcpPath(server: string): string {
    return this.server(server).group ? `/mcp/group/${server}` : '/mcp'
  }

  /** The node that a load balancer would choose. */
  entrance(): Machine {
    const { cluster, away, inTransit } = this
    const open = cluster.machines.filter((each) => each.node !== null && !away.get(each) && !inTransit.has(each))
    return cluster.next(open.length > 0 ? open : cluster.machines)
  }

  send(key: string, route: string, body?: unknown, options = {}) {
    return this.cluster.send(key, route, body, { machine: this.entrance(), timeoutMs: 10_000, ...options })
  }

  /** Repeats a request that is safe to repeat until a node gives a verdict, as a person would during an outage. */
  insist(key: string, route: string, body?: unknown) {
    let last
    const isAnswered = async () => {
      const machine = this.entrance()
      last = { ...(await this.send(key, route, body, { machine })), machine }
      return ![0, 401, 503, 504].includes(last.status) && last
    }
    return this.cluster.waitFor(() => `an answer to ${route}: ${last.text}`, isAnswered, 300_000)
  }

  /** A key whose answer was lost is of no use, so it is revoked. A node with a wrong clock gives a key a wrong life. */
  async #newKey(name: string): Promise<string | undefined> {
    const life = this.troubles.hasBegun([...outages, 'clock']) ? {} : { expiresInMs: 45 * 60_000 }
    const { status, body } = await this.send(adminKey, 'POST /keys', { name, roles: ['client'], fresh: false, ...life })
    if (status === 409) await this.send(adminKey, `DELETE /keys/${name}`)
    return body.key
  }

  #entries(server) {
    const { name, fallback } = server
    const entry = entryOf(server, this.fileVersions.get(name) ?? '1', this.#digest)
    const spare = [`${name}-spare`, { ...entry, placement: { replicas: 1 } }]
    return fallback ? [spare, [name, { ...entry, fallback: [`${name}-spare`] }]] : [[name, entry]]
  }
}

const programOf = (code: string, digest: string) =>
  ({
    path: { command: 'boxes' },
    package: { command: 'npx', args: ['-y', 'boxes'], package: true },
    upload: { command: 'boxes', package: { upload: digest } },
  })[code]

function entryOf(options, version: string, digest: string) {
  const { transport, isolation, lostState, users, replicas, exclusive, volume, sandbox, sleep, credential, device } =
    options
  const token = { none: 'none', named: '${credential:token}', personal: '${personal:token}' }[credential]
  const placement = {
    ...(replicas !== 'all' && { replicas }),
    ...(users === 'spread' && { users }),
    ...(exclusive && { exclusive }),
    ...(exclusive && { leaseMs: 4000 }),
    ...(sleep && { idleMs }),
    ...(device && { resources: { gpu: 1 } }),
  }
  const tools = options.retry && { tools: { get: { idempotent: true } } }
  // A server with a device stops before it starts. Its calls get only this long, also those that wait for their own
  // process.
  const drainMs = device ? 8000 : 2000
  const common = { placement, ...tools, rollout: { healthyMs: 1000, drainMs }, timeoutMs: 15_000 }
  if (transport === 'http')
    return { ...common, url: `http://boxes.test/${version}`, headers: { 'x-credential': token } }
  return {
    ...common,
    ...programOf(options.code, digest),
    env: { VERSION: version, CREDENTIAL: token },
    isolation,
    ...(options.questions && { questions: true }),
    ...(lostState !== 'unset' && { lostState }),
    ...(options.room === 'tight' && { isolatedMax: tightRoom }),
    volume: options.userVolumes ? { home: true, per: 'principal' } : volume === 'home' ? { home: true } : volume,
    sandbox,
  }
}

/** A run looks into the box before it calls the tool, so that its steps must stay together. */
export function definitionOf(server: string, tool: string) {
  const look = { tool: `${server}__get`, arguments: '${{ inputs.arguments }}' }
  const call = { tool: `${server}__${tool}`, arguments: '${{ inputs.arguments }}', dependsOn: ['look'] }
  return { steps: { look, call }, outputs: { text: '${{ steps.call.output }}' } }
}
