/** Machines with a systemd service and their cluster, as `install` sees them. It records every breach of a safety rule. */
import type { Status } from '../../../src/cli/commands/install/upgrade-checks.ts'
import {
  releaseLeftovers,
  resume,
  upgrade,
  type Ports,
  type Switch,
} from '../../../src/cli/commands/install/upgrade.ts'
import type { Terminal } from '../../../src/cli/printers/terminal.ts'
import { installKeys } from '../../../src/features/cluster/upgrades/install-keys.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'

/** A version is also the text of its unit. All but `old` support level 11. */
export type Version = 'old' | 'new' | 'never-starts' | 'exits' | 'never-ready' | 'breaks-server'

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))
const levelOf = (version: string): number => (version === 'old' ? 10 : 11)

export class FakeNode {
  unit: string = 'old'
  link: string = 'old'
  /** Null while no process has started. */
  running: string | null = 'old'
  pid = 1
  record: Switch | null = null
  isVoter = true
  draining = 'no'
  isServerDown = false
  restartMs = 4000
  /** A job of systemd, which outlasts the command that asked for it. */
  job: Promise<void> = Promise.resolve()
  readonly said: string[] = []

  readonly id: string

  constructor(id: string) {
    this.id = id
  }
}

type Run = {
  readonly acceptsDowntime?: boolean
  /** Called before and after each request to the machine or the cluster. True kills the command. */
  readonly isKilled?: (request: string) => boolean
  readonly interrupted?: AbortSignal
}

export class FakeCluster {
  readonly nodes: FakeNode[]
  readonly keys = new Map<string, { value: unknown; revision: number }>()
  readonly breaches: string[] = []
  readonly restarts: string[] = []
  level = 10
  #revision = 0

  constructor(size = 3) {
    this.nodes = Array.from({ length: size }, (_, at) => new FakeNode(`n${at + 1}`))
  }

  get versions(): (string | null)[] {
    return this.nodes.map(({ running }) => running)
  }

  get #spare(): number {
    const voters = this.nodes.filter(({ isVoter }) => isVoter)
    return voters.filter(({ running }) => running !== null).length - (Math.floor(voters.length / 2) + 1)
  }

  set(key: string, value: unknown): void {
    this.keys.set(key, { value, revision: (this.#revision += 1) })
  }

  /** As service-install.ts does it. Resolves with `killed` if the command was. */
  install(node: FakeNode, version: Version, run: Run = {}): Promise<'done' | 'killed'> {
    return new Promise((resolve, reject) => {
      const ports = this.#portsOf(node, run, () => resolve('killed'))
      const work = async (): Promise<void> => {
        if (node.record !== null) await resume(ports, node.record)
        if (node.running === version) return releaseLeftovers(ports, node.id)
        const { acceptsDowntime = false } = run
        await upgrade(ports, {
          node: node.id,
          to: { version, unit: version },
          previousUnit: node.unit,
          acceptsDowntime,
        })
      }
      work().then(() => resolve('done'), reject)
    })
  }

  async #restart(node: FakeNode): Promise<void> {
    const hadQuorum = this.#spare >= 0
    const overlaps = this.nodes.filter((other) => other !== node && other.record !== null).map(({ id }) => id)
    if (overlaps.length > 0) this.breaches.push(`${node.id} has restarted during the upgrade of ${overlaps.join()}`)
    node.running = null
    if (hadQuorum && this.#spare < 0) this.breaches.push(`stopping ${node.id} has ended the quorum`)
    this.restarts.push(`${node.id} ${node.unit}`)
    await sleep(node.restartMs)
    if (levelOf(node.unit) < this.level) return void this.breaches.push(`${node.id} cannot open its data`)
    if (node.unit === 'never-starts') return
    node.running = node.unit
    const pid = (node.pid += 1)
    this.#raise()
    if (node.running === 'exits') setTimeout(() => node.pid === pid && (node.running = null), 2000)
  }

  #raise(): void {
    const allows = ({ id, running }: FakeNode): boolean =>
      running !== null && levelOf(running) === 11 && !this.keys.has(installKeys.hold(id))
    if (this.nodes.every(allows)) this.level = 11
  }

  #statusOf(node: FakeNode): Status {
    return {
      node: node.id,
      version: node.running,
      leader: this.#spare < 0 ? null : 'n1',
      featureLevel: this.level,
      diskFull: false,
      verdict: { summary: 'Degraded.', failureTolerance: this.#spare < 0 ? null : this.#spare },
      autopilot: null,
      links: [],
      members: this.nodes.map(({ id, isVoter, running, draining }) => ({
        id,
        raft: isVoter ? 'voter' : 'learner',
        status: running === null ? 'dead' : 'alive',
        draining,
      })),
    } as Status
  }

  #portsOf(node: FakeNode, run: Run, killed: () => void): Ports {
    let isDead = false
    const mayDie = async (request: string): Promise<void> => {
      if (!(isDead ||= run.isKilled?.(request) === true)) return
      killed()
      await new Promise(() => undefined)
    }
    const mortal = <Port extends object>(port: Port): Port =>
      Object.fromEntries(
        Object.entries(port).map(([name, work]) => [
          name,
          async (...args: unknown[]) => {
            await mayDie(`before ${name}`)
            const result = Promise.resolve(work(...args))
            result.catch(() => undefined)
            await mayDie(`after ${name}`)
            return result
          },
        ]),
      ) as Port
    const own =
      <Result>(answer: () => Result) =>
      async (): Promise<Result> => {
        if (node.running === null) throw new OperatingError('timeout', 'cannot connect')
        return answer()
      }
    const entryOf = (key: string, ifRevision?: number) => {
      if (this.#spare < 0) throw new OperatingError('no-leader', 'no leader is known')
      const entry = this.keys.get(key) ?? null
      if (ifRevision !== undefined && ifRevision !== (entry?.revision ?? 0))
        throw new OperatingError('revision-mismatch', 'the key has changed')
      return entry
    }
    const store = mortal({
      get: async (key: string) => entryOf(key),
      put: async (key: string, value: unknown, ifRevision?: number) => {
        entryOf(key, ifRevision)
        this.set(key, value)
      },
      delete: async (key: string, ifRevision?: number) => {
        entryOf(key, ifRevision)
        this.keys.delete(key)
        this.#raise()
      },
    })
    const servers = () => {
      const isServing = !node.isServerDown && node.running !== 'breaks-server'
      const replica = { node: node.id, isServing, status: isServing ? 'ready' : 'failed', reason: 'it has crashed' }
      return [{ name: 'files', disabled: false, isServing: true, problem: null, replicas: [replica] }]
    }
    const isUnready = (): boolean => node.running === 'never-ready' || node.draining !== 'no'
    const cluster = mortal({
      status: own(() => this.#statusOf(node)),
      supportedLevel: own(() => levelOf(node.running)),
      whyNotReady: own(() => (isUnready() ? 'it is not ready' : null)),
      servers: own(servers),
      featureLevel: async () => this.level,
    })
    const machine = mortal({
      record: async (change: Switch | null) => void (node.record = change),
      writeUnit: async (text: string) => void (node.unit = text),
      start: (verb: string) =>
        (node.job =
          verb === 'restart'
            ? this.#restart(node)
            : node.job.then(() => (node.running === null ? this.#restart(node) : undefined))),
      process: async () => (node.running === null ? null : String(node.pid)),
      runs: async (version: string) => node.running === version,
      lastErrors: async () => ['error: from the journal'],
      link: async (version: string) => void (node.link = version),
    })
    const terminal = {
      stderr: { write: (text: string) => node.said.push(text.trim()) },
      self: 'quorate',
      interrupted: run.interrupted ?? new AbortController().signal,
      insisted: new AbortController().signal,
    } as unknown as Terminal
    return { terminal, machine, cluster: { ...cluster, store } } as Ports
  }
}
