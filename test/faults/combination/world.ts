/** Three real nodes with the scenario's server, an admin, an operator and two users. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, existsSync, mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { asWritten } from '../../as-written.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { oauthClient, publicUrl } from '../../e2e/security/oauth-client.ts'
import { Code } from './code.ts'

export const staffKeys = { admin: 'key-of-the-admin-0123456789', operator: 'key-of-the-operator-0123456789' }

/** Each policy binds half of the writes. */
export function policiesOf(kind: string) {
  const policy = { name: 'risky', tools: ['boxes__put'], when: 'arguments.isRisky' }
  return { none: [], deny: [{ ...policy, deny: 'Too risky' }], approval: [{ ...policy, approval: {} }] }[kind]
}

export class World {
  readonly folder = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-combination-')))
  /** The current person behind each name. A new key of an old name is a new person, with a mark of their own. */
  readonly people = {}
  /** The node that an event is taking away. Clients avoid it, as they would behind a load balancer. */
  away = null
  options
  policy
  cluster
  url
  args
  code
  #remote
  #turn = 0
  #hired = 0

  async start(options, cli) {
    this.options = options
    this.policy = options.policy
    const apiKeys = Object.entries(staffKeys).map(([name, key]) => ({ name, key, roles: [name] }))
    const hasGrants = options.signIn === 'grant'
    this.code = new Code(options.code, this.folder)
    this.cluster = await startLocalCluster({
      env: await this.code.start(),
      nodes: 3,
      joiners: 8,
      cli,
      envOf: (id) => ({ MACHINE: `machine-of-${id}` }),
      config: {
        auth: { apiKeys, ...(hasGrants && { authorizationServer: true }) },
        ...(hasGrants && { http: { publicUrl } }),
        registry: { allowCommands: true, allowEnv: ['MACHINE'], allowPaths: [this.folder] },
        node: { drainTimeoutMs: 4000, ...(options.device && { capacity: { gpu: ['first'] } }) },
        policies: policiesOf(options.policy),
      },
    })
    if (options.credential === 'named') await this.admin('PUT /credentials/token', { value: 'named-secret-~admin~' })
    await this.code.during(() => this.#addServers())
    await this.admin('PUT /groups/desk', { tools: { put: { tool: 'boxes__put' }, get: { tool: 'boxes__get' } } })
    for (const tool of ['put', 'get']) {
      const steps = { call: { tool: `boxes__${tool}`, arguments: '${{ inputs.arguments }}' } }
      await this.admin(`PUT /workflows/${tool}`, { steps, outputs: { text: '${{ steps.call.output }}' } })
    }
    for (const name of ['ann', 'bob']) await this.hire(name)
    await this.serverWhen(({ status }) => status === 'ready' || status === 'sleeping')
  }

  async #addServers() {
    const entry = await this.#entry()
    const { fallback, code } = this.options
    const entries = {
      ...(fallback && { spare: { ...entry, placement: { replicas: 1 } } }),
      boxes: { ...entry, ...(fallback && { fallback: ['spare'] }) },
    }
    for (const [name, each] of Object.entries(entries)) {
      await this.admin('POST /servers', asWritten('POST /servers', { name, ...each }))
      if (code === 'package') await this.serverWhen((view) => view.package, name)
    }
  }

  async #entry() {
    const { transport, isolation, volume, sandbox, sleep, credential, start, device } = this.options
    const token = { none: 'none', named: '${credential:token}', personal: '${personal:token}' }[credential]
    const common = {
      placement: {
        replicas: 1,
        ...(volume && { leaseMs: 4000 }),
        ...(sleep && { idleMs: 1000 }),
        ...(device && { resources: { gpu: 1 } }),
      },
      rollout: { healthyMs: 200, drainMs: 1000 },
    }
    if (transport === 'stdio') {
      const env = { FOLDER: this.folder, MACHINE: '${MACHINE}', START: start, VERSION: '1', CREDENTIAL: token }
      const confined = sandbox && { write: [this.folder] }
      const kept = volume === 'home' ? { home: true } : volume
      const program = await this.code.keys(this.node(), staffKeys.admin)
      this.args = volume === 'home' ? [...program.args, 'home'] : program.args
      return { ...common, ...program, args: this.args, env, isolation, volume: kept, sandbox: confined }
    }
    const [port] = await freePorts(1)
    this.#remote = spawn(process.execPath, [this.code.program], { env: { FOLDER: this.folder, PORT: String(port) } })
    await once(this.#remote.stdout, 'data')
    this.url = `http://127.0.0.1:${port}`
    return { ...common, url: `${this.url}/1`, headers: { 'x-credential': token } }
  }

  async hire(name: string) {
    const { key } = await this.admin('POST /keys', { name, roles: ['client'], fresh: false })
    const person = { name, key, mark: `~${name}${(this.#hired += 1)}~` }
    for (const node of this.cluster.nodes)
      await waitFor('the new key', async () => (await this.send(key, 'GET /whoami', undefined, node)).status === 200)
    if (this.options.credential === 'personal')
      await this.#sendUntilTaken(key, 'PUT /credentials/token?personal=true', { value: `secret-of-${person.mark}` })
    const token = this.options.signIn === 'grant' ? await this.#grantTo(key) : key
    this.people[name] = { ...person, token }
  }

  async #grantTo(key: string) {
    const resource = `${publicUrl}/mcp${this.options.group ? '/group/desk' : ''}`
    return (await oauthClient(() => this.cluster.nodes).connect({ key }, { resource })).access_token
  }

  /** The nodes take turns. */
  node() {
    const nodes = this.cluster.nodes.filter((node) => node !== this.away)
    return nodes[(this.#turn += 1) % nodes.length]
  }

  async send(key: string, route: string, body?: object, node = this.node()) {
    const [method, url] = route.split(' ')
    const headers = { 'content-type': 'application/json', authorization: `Bearer ${key}` }
    const response = await fetch(`${node.url}/v1${url}`, { method, headers, body: JSON.stringify(body) })
    const text = await response.text()
    return { status: response.status, text, body: text.startsWith('{') ? JSON.parse(text) : {} }
  }

  admin(route: string, body?: object, node?) {
    return this.#sendUntilTaken(staffKeys.admin, route, body, node)
  }

  /** Repeats a request that was certainly not applied, as during an election. */
  async #sendUntilTaken(key, route, body, node?) {
    let last
    const isTaken = async () => (last = await this.send(key, route, body, node)).status !== 503
    await waitFor(() => `${route}: ${last.text}`, isTaken, 60_000, 200)
    if (last.status >= 300) throw new Error(`${route}: ${last.status} ${last.text}`)
    return last.body
  }

  /** Resolves with the server's view once it meets the condition. */
  serverWhen(condition, name = 'boxes') {
    let view
    const probe = async () => {
      view = (await this.send(staffKeys.admin, `GET /servers/${name}`)).body
      return view.replicas !== undefined && condition(view) && view
    }
    return waitFor(() => `${String(condition)}: ${JSON.stringify(view)}`, probe, 120_000, 200)
  }

  /** What the server has written to one of its files. */
  linesOf(name: string): string[] {
    const file = path.join(this.folder, name)
    return existsSync(file) ? readFileSync(file, 'utf8').split('\n').filter(Boolean) : []
  }

  /** Copies the nodes' logs to a folder that outlives the test, and returns a line that names it. */
  keepLogs(): string {
    const kept = mkdtempSync(path.join(tmpdir(), 'quorate-combination-logs-'))
    for (const { id, logFile } of [...(this.cluster?.nodes ?? []), ...(this.cluster?.joiners ?? [])])
      if (existsSync(logFile)) copyFileSync(logFile, path.join(kept, `${id}.log`))
    return `the nodes' logs are in ${kept}`
  }

  async stop() {
    await this.cluster?.stop()
    this.#remote?.kill()
    await this.code?.stop()
    rmSync(this.folder, { recursive: true, force: true })
  }
}
