/** Machines on loopback that run `quorate create` and `quorate join`, each with a home and ports of its own. */
import { execFile, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { get } from 'node:https'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { waitFor } from '../wait.ts'
import { spawnCli, tryCli } from './built-cli.ts'
import { roomyAddresses } from './roomy-addresses.ts'

/** Further variables for a machine's commands, and a command through which they run. */
type Setup = { cli?: string; readonly env?: Record<string, string>; readonly via?: readonly string[] }

export class CreatedCluster {
  readonly root = mkdtempSync(path.join(tmpdir(), 'quorate-created-'))
  readonly #children = new Map<string, ChildProcess>()
  readonly #ports = new Map<string, number>()

  readonly #setupOf: (machine: string) => Setup

  constructor(setupOf: (machine: string) => Setup = () => ({})) {
    this.#setupOf = setupOf
  }

  at(machine: string, ...names: string[]): string {
    return path.join(this.root, machine, 'node', ...names)
  }

  read(machine: string, name: string): string {
    return readFileSync(this.at(machine, name), 'utf8')
  }

  async portOf(machine: string): Promise<number> {
    if (!this.#ports.has(machine)) this.#ports.set(machine, await freePorts())
    return this.#ports.get(machine)
  }

  /** Runs a command that ends by itself. The machine `a` has the admin's login. */
  run(args: readonly string[], machine = 'a', env = {}, options = {}) {
    return tryCli(args, { ...this.#options(machine, env), ...options })
  }

  /** Runs a command as in a terminal, where tables have headings. Resolves to both outputs, in their order. */
  async inTerminal(args: readonly string[]): Promise<string> {
    const { cwd, env } = this.#options('a')
    const url = `https://127.0.0.1:${await this.portOf('a')}`
    const asTerminal = 'data:text/javascript,process.stdout.isTTY = true'
    const command = ['-c', '"$@" 2>&1', 'sh', process.execPath, '--import', asTerminal, builtCli, ...args]
    const { stdout } = await promisify(execFile)('sh', command, { cwd, env: { ...env, QUORATE_URL: url } }).catch(
      (error) => {
        throw new Error(`${args.join(' ')} has failed: ${error.stdout}`)
      },
    )
    return stdout
  }

  async json(...args: string[]) {
    const { code, stdout, stderr } = await this.run([...args, '--json'])
    if (stdout === '') throw new Error(`${args.join(' ')} has exited with ${String(code)}: ${stderr}`)
    return JSON.parse(stdout)
  }

  /**
   * Waits until the answer to a GET below `/v1` meets the condition, and returns it. It asks one node with the login of
   * the machine `a`, which takes far less CPU than a command does.
   */
  async until(route: string, condition: (answer) => unknown, machine = 'a') {
    const url = `https://127.0.0.1:${await this.portOf(machine)}/v1${route}`
    let answer
    const ask = async () => {
      const [{ token }] = JSON.parse(this.read('a', '../.config/quorate/logins.json')).logins
      const options = { ca: this.read(machine, 'data/tls/node.pem'), headers: { authorization: `Bearer ${token}` } }
      const [response] = await once(get(url, { ...options, agent: false }), 'response')
      answer = await json(response)
      return response.statusCode === 200
    }
    const isMet = async () =>
      (await ask().catch((error) => void (answer = String(error)))) && Boolean(condition(answer))
    await waitFor(() => `${route}: ${String(condition)}: ${JSON.stringify(answer)}`, isMet, 90_000, 200)
    return answer
  }

  /** Resolves to what the command has printed when it says that the node runs, or when it exits. */
  async launch(machine: string, args: readonly string[], input = '') {
    const child = spawnCli(args, this.#options(machine))
    this.#children.set(machine, child)
    child.stdin.end(input)
    const said = { stdout: '', stderr: '', code: null }
    child.stdout.on('data', (data) => (said.stdout += data))
    child.stderr.on('data', (data) => (said.stderr += data))
    child.on('close', (code, signal) => (said.code = code ?? signal))
    const isOver = () => said.code !== null || /until you press Ctrl-C|^next: .* status --url/m.test(said.stderr)
    await waitFor(() => `${args[0]} on ${machine}: ${said.stderr}`, isOver, 120_000)
    return said
  }

  async create(machine: string, ...flags: string[]) {
    const port = String(await this.portOf(machine))
    const said = await this.launch(machine, [
      'create',
      this.at(machine),
      '--host',
      '127.0.0.1',
      '--port',
      port,
      ...flags,
    ])
    return { ...said, link: /quorate:\/\/\S+/.exec(said.stdout)?.[0] }
  }

  async join(machine: string, link: string, ...flags: string[]) {
    return this.launch(machine, [
      'join',
      link,
      this.at(machine),
      '--port',
      String(await this.portOf(machine)),
      ...flags,
    ])
  }

  start(machine: string) {
    return this.launch(machine, ['start', '--config', this.at(machine, 'cluster.yaml')])
  }

  async stop(machine: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const child = this.#children.get(machine)
    this.#children.delete(machine)
    if (child?.exitCode === null && child.kill(signal)) await once(child, 'exit')
  }

  async close(): Promise<void> {
    await Promise.all([...this.#children.keys()].map((machine) => this.stop(machine)))
    rmSync(this.root, { recursive: true, force: true })
  }

  #options(machine: string, extra = {}) {
    const home = path.join(this.root, machine)
    mkdirSync(home, { recursive: true })
    const { env, via, cli } = this.#setupOf(machine)
    return { cwd: home, via, cli, env: { PATH: process.env['PATH'], HOME: home, ...env, ...extra } }
  }
}

async function freePorts(): Promise<number> {
  return Number((await roomyAddresses(1)).http.split(':').at(-1))
}
