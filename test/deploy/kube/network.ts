/** The pod network: a bridge in the test's own namespace, a namespace and a new address for each pod, and their names. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'

/** Where pods reach the test's process. */
export const gateway = '10.77.0.1'

const hostsBytes = 4096
let lastHost = 1

export type PodNetwork = { readonly ip: string; readonly enter: readonly string[]; close(): void }

export class Network {
  readonly hostsFile: string
  readonly #names = new Map<string, string>()

  constructor(hostsFile: string) {
    this.hostsFile = hostsFile
    writeFileSync(hostsFile, '')
    this.#writeHosts()
    ip([
      'link add name pods type bridge',
      `address add ${gateway}/24 dev pods`,
      'link set pods address 02:00:00:00:00:01 up',
    ])
  }

  async attach(name: string): Promise<PodNetwork> {
    // Like a pause container, it holds the namespace. It ends with its input, and so with the test's process.
    const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo; exec cat'])
    await once(holder.stdout, 'data')
    const host = (lastHost += 1)
    const address = `10.77.0.${host}`
    const enter = ['nsenter', `--net=/proc/${holder.pid}/ns/net`]
    ip([`link add name pod${host} type veth peer name eth0 netns ${holder.pid}`, `link set pod${host} master pods up`])
    ip([`address add ${address}/24 dev eth0`, 'link set eth0 up', 'link set lo up'], enter)
    this.#names.set(name, address)
    this.#writeHosts()
    const close = (): void => {
      this.#names.delete(name)
      this.#writeHosts()
      ip([`link delete pod${host}`])
      holder.stdin.end()
    }
    return { ip: address, enter, close }
  }

  close(): void {
    ip(['link delete pods'])
  }

  /** Pods have the file mounted, so it is overwritten in place and keeps its size. */
  #writeHosts(): void {
    const lines = [...this.#names].map(([name, address]) => `${address} ${name}\n`)
    writeFileSync(this.hostsFile, `127.0.0.1 localhost\n${lines.join('')}`.padEnd(hostsBytes, '\n'), { flag: 'r+' })
  }
}

/** Refuses to change the machine's own network. */
export function ip(commands: readonly string[], enter: readonly string[] = []): void {
  if (process.env['QUORATE_OWN_NETWORK'] !== '1')
    throw new Error('run this file with "npm run release:check -- deploy"')
  const [program, ...args] = [...enter, 'ip', '-batch', '-']
  execFileSync(program, args, { input: `${commands.join('\n')}\n` })
}
