/**
 * The smallest MCP client of a stdio server: one process, raw lines, calls matched by id. What a bridge is measured
 * against.
 */
import { spawn, type ChildProcessByStdio } from 'node:child_process'
import { once } from 'node:events'
import { onLines } from './lines.ts'
import type { Readable, Writable } from 'node:stream'

export type StdioCommand = {
  readonly command: string
  readonly args: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  readonly cwd?: string
}

export class RawStdio {
  readonly #child: ChildProcessByStdio<Writable, Readable, Readable>
  readonly #waiting = new Map<number, (line: string) => void>()
  #nextId = 0
  /** Set when the process has ended. It is then the answer to every request. */
  #failure: string | null = null
  readonly #ended: Promise<void>

  private constructor(command: StdioCommand) {
    this.#child = spawn(command.command, command.args, { cwd: command.cwd, env: { ...process.env, ...command.env } })
    let said = ''
    this.#child.stderr.on('data', (chunk: Buffer) => (said = (said + chunk.toString()).slice(-2000)))
    this.#child.stdin.on('error', () => undefined)
    this.#ended = once(this.#child, 'close').then(() => {
      this.#failure = `${command.args.join(' ')} ended: ${said}`
      for (const settle of this.#waiting.values()) settle(this.#failure)
    })
    onLines(this.#child.stdout, (line) => {
      const { id } = JSON.parse(line) as { id?: number }
      if (id === undefined) return
      this.#waiting.get(id)?.(line)
      this.#waiting.delete(id)
    })
  }

  static async open(command: StdioCommand): Promise<RawStdio> {
    const client = new RawStdio(command)
    const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'load', version: '1.0.0' } }
    const line = await client.#request('initialize', params)
    if (!line.includes('"result"')) {
      await client.close()
      throw new Error(`initialize failed: ${line}`)
    }
    client.#write({ method: 'notifications/initialized' })
    return client
  }

  get pid(): number {
    return this.#child.pid ?? 0
  }

  /** Returns null on success, or else the failure. */
  async call(name: string, input: object): Promise<string | null> {
    const line = await this.#request('tools/call', { name, arguments: input })
    return line.includes('"result"') && !line.includes('"isError":true') ? null : line.slice(0, 300)
  }

  async close(): Promise<void> {
    this.#child.stdin.end()
    await this.#ended
  }

  #request(method: string, params: object): Promise<string> {
    if (this.#failure !== null) return Promise.resolve(this.#failure)
    this.#nextId += 1
    const id = this.#nextId
    return new Promise((resolve) => {
      this.#waiting.set(id, resolve)
      this.#write({ id, method, params })
    })
  }

  #write(message: object): void {
    this.#child.stdin.write(`${JSON.stringify({ jsonrpc: '2.0', ...message })}\n`)
  }
}
