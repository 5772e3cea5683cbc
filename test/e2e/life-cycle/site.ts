/**
 * The machines of one life-cycle test, and what the operator knows about them. Each has an address and a disk of its own.
 * The operator and the client work on a further machine, `desk`. Every step is recorded as a command.
 */
import { mkdirSync } from 'node:fs'
import path from 'node:path'
import { waitFor } from '../../wait.ts'
import { CreatedCluster } from '../created-cluster.ts'
import { MachineNetwork } from '../machine-network.ts'
import type { Client, Writes } from './client.ts'

export type Machine = { readonly name: string; address: string; id?: string }
export type Backup = { readonly file: string; readonly secretFile: string; readonly writes: Writes }

const diskSize = '8g'

export class Site {
  readonly network = new MachineNetwork()
  readonly commands: string[] = []
  members: Machine[] = []
  /** Machines that have left or were replaced, with their files. */
  readonly retired: Machine[] = []
  readonly backups: Backup[] = []
  secretFile: string
  /** The files of the secrets that a former member has known. */
  readonly leaked = new Set<string>()
  client: Client
  readonly #cluster: CreatedCluster
  readonly #outputs = new Map<string, { stdout: string; stderr: string; code: unknown }>()
  #count = 1

  /** `cli` names another build. */
  constructor(cli?: string) {
    this.#cluster = new CreatedCluster((name) => ({
      cli,
      via: this.network.via(name),
      // The operator has the same login on every machine.
      env: { XDG_CONFIG_HOME: path.join(this.root, 'config') },
    }))
  }

  get root(): string {
    return this.#cluster.root
  }

  newAddress(): string {
    return `192.0.2.${(this.#count += 1)}`
  }

  newFile(kind: string): string {
    return path.join(this.root, `${kind}-${(this.#count += 1)}`)
  }

  async addMachine(): Promise<Machine> {
    const address = this.newAddress()
    const machine = { name: `m${this.#count}`, address }
    await this.network.add(machine.name, address)
    mkdirSync(this.dirOf(machine), { recursive: true })
    this.network.sh(machine.name, `mount -t tmpfs -o size=${diskSize},mode=700 none ${this.dirOf(machine)}`)
    this.commands.push(`# ${machine.name} is a new machine at ${address}`)
    return machine
  }

  dirOf({ name }: Machine): string {
    return this.#cluster.at(name)
  }

  fileOf(machine: Machine): string {
    return path.join(this.dirOf(machine), 'cluster.yaml')
  }

  sh({ name }: Machine, script: string): void {
    this.commands.push(`${name}$ ${script}`)
    this.network.sh(name, script)
  }

  /** Runs a command that ends by itself. */
  async try(args: string[], name = 'desk') {
    this.#record(name, args)
    return this.#noteFailure(await this.#cluster.run(args, name))
  }

  /** Fails unless the command succeeds. */
  async run(args: string[], name = 'desk') {
    const result = await this.try(args, name)
    if (result.code !== 0) throw new Error(`"${args.join(' ')}" has exited with ${String(result.code)}`)
    return result
  }

  async interrupt(args: string[], afterMs: number, name = 'desk'): Promise<void> {
    this.#record(name, args, `timeout -s KILL ${afterMs / 1000} `)
    await this.#cluster.run(args, name, {}, { timeout: afterMs, killSignal: 'SIGKILL' })
  }

  /** Runs a command that goes on to run a node. Resolves when the node is ready, or the command has ended. */
  async launch(machine: Machine, args: string[]) {
    this.#record(machine.name, [...args, '&'])
    this.#outputs.set(machine.name, { stdout: '', stderr: '', code: null })
    const said = await this.#cluster.launch(machine.name, args)
    this.#outputs.set(machine.name, said)
    return this.#noteFailure(said)
  }

  readonly isOn = ({ name }: Machine): boolean => this.#outputs.get(name)?.code === null

  /** What the machine's last node has printed. */
  errorsOf({ name }: Machine): string {
    return this.#outputs.get(name).stderr
  }

  start(machine: Machine) {
    return this.launch(machine, ['start', '--config', this.fileOf(machine)])
  }

  async stop(machine: Machine, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.commands.push(`${machine.name}$ kill -${signal.slice(3)} %quorate`)
    await this.#cluster.stop(machine.name, signal)
    await waitFor(`the end of the node on ${machine.name}`, () => !this.isOn(machine))
  }

  retire(machine: Machine): void {
    this.members = this.members.filter((each) => each !== machine)
    this.retired.push(machine)
    this.leaked.add(this.secretFile)
  }

  /** Shrinks the disk until less than the node's reserve is free, or nothing. Returns the step that makes room again. */
  fillDisk(machine: Machine, toLastByte: boolean): () => void {
    const dir = this.dirOf(machine)
    const size = `$(($(df -k --output=used ${dir} | tail -1) + 8192))k`
    this.sh(machine, `mount -o remount,size=${size} ${dir}`)
    if (toLastByte) this.sh(machine, `! cat /dev/zero 2>/dev/null >${dir}/filler`)
    return () => this.sh(machine, `mount -o remount,size=${diskSize} ${dir} && rm -f ${dir}/filler`)
  }

  /** The end of what each machine's last node has printed. */
  logs(): string {
    const end = (text: string) => text.trim().split('\n').slice(-12).join('\n')
    return [...this.#outputs]
      .map(([name, { code, stdout, stderr }]) => `${name} (exit ${JSON.stringify(code)}):\n${end(stdout + stderr)}`)
      .join('\n')
  }

  async close(): Promise<void> {
    await this.client?.stop()
    await this.#cluster.close()
    this.network.close()
  }

  #record(name: string, args: readonly string[], prefix = ''): void {
    this.commands.push(`${name}$ ${prefix}quorate ${args.join(' ')}`)
  }

  #noteFailure<T extends { code: unknown; stderr: string }>(result: T): T {
    if (result.code !== 0 && result.code !== null)
      this.commands.push(
        `# exit ${JSON.stringify(result.code)}: ${result.stderr.trim().split('\n').slice(-2).join(' ')}`,
      )
    return result
  }
}
