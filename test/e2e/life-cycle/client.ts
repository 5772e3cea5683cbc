/** A client that writes keys and a volume through every machine that has ever run a node, and records each success. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { request } from 'node:http'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

export type Writes = { keys: string[]; lines: string[] }

export class Client {
  acknowledged: Writes = { keys: [], lines: [] }
  /** The keys and lines whose write got a 503, which promises that it had no effect. */
  readonly refused = new Set<string>()
  /** The last failure, by address and route. */
  readonly failures = new Map<string, string>()
  readonly #socketPath: string
  readonly #key: string
  #relay: ChildProcess
  #count = 0
  #loops: Promise<void>[] = []
  readonly #stopped = new AbortController()

  constructor(folder: string, key: string) {
    this.#socketPath = path.join(folder, 'relay')
    this.#key = key
  }

  async start(via: readonly string[], addresses: () => string[]): Promise<void> {
    const program = [process.execPath, path.join(import.meta.dirname, 'relay.mjs'), this.#socketPath]
    this.#relay = spawn('env', [...via, ...program], { stdio: ['pipe', 'pipe', 'inherit'] })
    await once(this.#relay.stdout, 'data')
    const loop = async (write: (address: string) => Promise<boolean>) => {
      for (let turn = 0; !this.#stopped.signal.aborted; turn += 1) {
        const all = addresses()
        if (all.length > 0) await write(all[turn % all.length])
        await sleep(250)
      }
    }
    this.#loops = [loop((address) => this.put(address)), loop((address) => this.append(address))]
  }

  async stop(): Promise<void> {
    this.#stopped.abort()
    this.#relay?.stdin.end()
    await Promise.all(this.#loops)
  }

  async put(address: string): Promise<boolean> {
    // A late answer from before a restore must not count afterwards.
    const { keys } = this.acknowledged
    const key = `k${(this.#count += 1)}`
    const isDone = (await this.send(address, 'PUT', `/v1/kv/${key}`, 1, key)) !== null
    if (isDone) keys.push(key)
    return isDone
  }

  async append(address: string): Promise<boolean> {
    const { lines } = this.acknowledged
    const line = `l${(this.#count += 1)}`
    const code = `fs.appendFileSync(dir + '/lines', '${line}\\n')`
    const isDone = (await this.#call(address, 'write', code, line)) !== undefined
    if (isDone) lines.push(line)
    return isDone
  }

  /** Everything that the cluster holds, or null if it does not answer. */
  async stored(address: string): Promise<Writes | null> {
    const keys: string[] = []
    for (let after = ''; after !== null;) {
      const page = await this.send(address, 'GET', `/v1/kv?prefix=k${after && `&after=${after}`}`)
      if (page === null) return null
      keys.push(...page.entries.map(({ key }) => key))
      after = page.next ?? null
    }
    const code = `return fs.existsSync(dir + '/lines') ? fs.readFileSync(dir + '/lines', 'utf8') : ''`
    const text = await this.#call(address, 'read', code)
    return text === undefined ? null : { keys, lines: text.split('\n').filter(Boolean) }
  }

  /** Resolves to the body of a successful answer, and otherwise to null. `written` is the key or line of a write. */
  async send(address: string, method: string, route: string, body?: unknown, written?: string) {
    const headers = {
      host: `${address}:6270`,
      authorization: `Bearer ${this.#key}`,
      'content-type': 'application/json',
      'x-request-timeout-ms': '5000',
    }
    try {
      const sent = request({ socketPath: this.#socketPath, method, path: route, headers, agent: false })
      const [answer] = await once(sent.end(JSON.stringify(body)), 'response')
      const parsed = await json(answer)
      if (answer.statusCode === 200) return parsed
      if (answer.statusCode === 503 && written !== undefined) this.refused.add(written)
      this.failures.set(`${address}${route}`, JSON.stringify(parsed))
    } catch (error) {
      this.failures.set(`${address}${route}`, String(error))
    }
    return null
  }

  async #call(address: string, tool: string, code: string, written?: string) {
    const answer = await this.send(address, 'POST', `/v1/tools/notes__${tool}/call`, { arguments: { code } }, written)
    return answer?.result.structuredContent?.value
  }
}
