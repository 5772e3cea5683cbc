/**
 * Machines with addresses of their own, on one private network that has no way out. Each is a network namespace with its
 * own /etc/hosts. A namespace lasts as long as the process that holds it, which ends with the test's process.
 */
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'

const env = { PATH: `${process.env['PATH']}:/usr/sbin:/sbin` }
const newNamespaces = ['unshare', '--map-root-user', '--net', '--mount']

export const hasNamespaces =
  process.platform === 'linux' &&
  spawnSync('env', [...newNamespaces, 'ip', 'link', 'add', 'hub', 'type', 'bridge'], { env }).status === 0

export class MachineNetwork {
  readonly #holders = new Map<string, ChildProcess>()

  async add(machine: string, address: string): Promise<void> {
    if (!this.#holders.has('hub')) {
      await this.#hold('hub', newNamespaces)
      this.sh('hub', 'ip link add hub type bridge && ip link set hub up')
    }
    await this.#hold(machine, [...this.via('hub'), 'unshare', '--net', '--mount'])
    const { pid } = this.#holders.get(machine)
    this.sh('hub', `ip link add to-${machine} type veth peer name eth0 netns ${pid}`)
    this.sh('hub', `ip link set to-${machine} master hub up`)
    this.sh(machine, 'ip link set lo up && ip link set eth0 up')
    this.setAddress(machine, address)
  }

  setAddress(machine: string, address: string): void {
    const added = address.includes(':') ? `${address}/64 nodad` : `${address}/24`
    this.sh(machine, `ip addr flush dev eth0 scope global && ip addr add ${added} dev eth0`)
  }

  /** The words that run a command on the machine. */
  via(machine: string): string[] {
    const { pid } = this.#holders.get(machine)
    return ['nsenter', `--target=${pid}`, '--user', '--net', '--mount', '--preserve-credentials', '--wd=.']
  }

  sh(machine: string, script: string): void {
    execFileSync('env', [...this.via(machine), 'sh', '-c', script], { env })
  }

  close(): void {
    for (const holder of this.#holders.values()) holder.stdin.end()
  }

  async #hold(machine: string, via: readonly string[]): Promise<void> {
    const holder = spawn('env', [...via, 'sh', '-c', 'echo; read _'], { env, stdio: ['pipe', 'pipe', 'inherit'] })
    this.#holders.set(machine, holder)
    await once(holder.stdout, 'data')
  }
}
