/** Three nodes with keys and sandboxes, as a team has them, and the means to use them through each interface. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { buildSync } from 'esbuild'
import { waitFor } from '../../../test/wait.ts'
import { startLocalCluster, type LocalCluster } from '../../lib/local-cluster.ts'
import { RawStdio, type StdioCommand } from '../../lib/raw-stdio.ts'

type Action = () => Promise<unknown>

export type Wait = {
  readonly name: string
  /** What the direct action is. */
  readonly beside: string
  /** How often it is measured in one round. */
  readonly turns?: number
  /** The last release cannot do it. */
  readonly isNew?: boolean
  /** Only the two actions are timed. */
  prepare(bed: Bed): Promise<{ through: Action; directly: Action }>
}

export const run = promisify(execFile)
export const keyOf = (name: string): string => `key-of-${name}-0123456789`
const usersMax = 40
/** Work that one wait leaves behind, such as copying a package, must not count for the next. */
const settleMs = 1500

export class Bed {
  readonly cluster: LocalCluster
  readonly cli: string
  readonly #cleanups = new AsyncDisposableStack()
  readonly #made = new Map<string, Promise<unknown>>()
  #users = 0

  private constructor(cluster: LocalCluster, cli: string) {
    this.cluster = cluster
    this.cli = cli
    this.defer(() => cluster.stop())
  }

  static async start(cli: string, dir?: string): Promise<Bed> {
    const names = ['admin', ...Array.from({ length: usersMax }, (_, index) => `user${index}`)]
    const apiKeys = names.map((name) => ({ name, key: keyOf(name), roles: [name === 'admin' ? 'admin' : 'client'] }))
    const config = { auth: { apiKeys }, registry: { allowCommands: 'sandboxed' } }
    const bed = new Bed(await startLocalCluster({ nodes: 3, cli, config, ...(dir && { dir }) }), cli)
    for (const { id, url } of bed.cluster.nodes)
      await waitFor(`${id} to be ready`, async () => (await fetch(`${url}/readyz`)).ok)
    return bed
  }

  get url(): string {
    return this.cluster.nodes.find(({ isRunning }) => isRunning)?.url ?? ''
  }

  get env(): Record<string, string> {
    return { QUORATE_URL: this.url, QUORATE_API_KEY: keyOf('admin') }
  }

  defer(cleanup: () => unknown): void {
    this.#cleanups.defer(async () => {
      await cleanup()
    })
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanups.disposeAsync()
  }

  /** Makes something that several waits or turns need. */
  once<Made>(name: string, make: () => Promise<Made>): Promise<Made> {
    return this.#made.getOrInsertComputed(name, () => make().finally(() => this.settle())) as Promise<Made>
  }

  settle(): Promise<void> {
    return sleep(settleMs)
  }

  newUser(): string {
    return `user${this.#users++}`
  }

  folder(): string {
    const folder = mkdtempSync(path.join(tmpdir(), 'quorate-waits-'))
    this.defer(() => rmSync(folder, { recursive: true, force: true }))
    return folder
  }

  /** A folder with a small server, whose tool is `echo`. */
  project(): { folder: string; command: StdioCommand } {
    const folder = path.join(this.folder(), 'project')
    const outfile = path.join(folder, 'server.mjs')
    const entryPoints = [path.join(import.meta.dirname, '../../lib/raw-server.ts')]
    buildSync({ entryPoints, outfile, bundle: true, format: 'esm', platform: 'node' })
    return { folder, command: { command: process.execPath, args: [outfile, 'stdio'] } }
  }

  /** The flag is the default now, and makes the last release do the same work. */
  upload(name: string, folder: string): Promise<unknown> {
    return this.quorate(
      'server',
      'add',
      name,
      '--user-volumes',
      '--upload',
      folder,
      '--',
      'node',
      'server.mjs',
      'stdio',
    )
  }

  /** The project that runs as the server `small`. */
  small(): Promise<{ folder: string; command: StdioCommand }> {
    return this.once('small', async () => {
      const project = this.project()
      await this.upload('small', project.folder)
      await this.call('admin', 'small')
      return project
    })
  }

  quorate(...args: string[]): Promise<unknown> {
    return run(process.execPath, [this.cli, ...args], { env: { ...process.env, ...this.env }, maxBuffer: 2 ** 28 })
  }

  async send<Body>(who: string, route: string, body?: object): Promise<Body> {
    const [method = '', resource] = route.split(' ')
    const headers = { 'content-type': 'application/json', authorization: `Bearer ${keyOf(who)}` }
    const response = await fetch(`${this.url}/v1${resource}`, {
      method,
      headers,
      ...(body && { body: JSON.stringify(body) }),
    })
    if (!response.ok) throw new Error(`${route}: ${response.status} ${await response.text()}`)
    return (await response.json()) as Body
  }

  async call(who: string, server: string, input: object = { text: 'x' }): Promise<object> {
    const route = `POST /tools/${server}__echo/call`
    const answer = await this.send<{ result: { isError?: boolean } }>(who, route, { arguments: input })
    if (answer.result.isError) throw new Error(JSON.stringify(answer))
    return answer
  }

  /** Starts a stdio server, and resolves once it has answered `initialize`. */
  async open(command: StdioCommand): Promise<RawStdio> {
    const client = await RawStdio.open(command)
    this.defer(() => client.close())
    return client
  }

  async startAndCall(command: StdioCommand, tool = 'echo'): Promise<void> {
    succeeded(await (await this.open(command)).call(tool, { text: 'x' }))
  }
}

export function succeeded(failure: string | null): void {
  if (failure !== null) throw new Error(failure)
}
