/**
 * Raw transports for the scripted client: Streamable HTTP, HTTP+SSE and stdio. They preserve every byte. Like a real
 * client, they resume streams that have event ids.
 */
import { spawn } from 'node:child_process'
import { createParser } from 'eventsource-parser'
import { Agent, request, type Dispatcher } from 'undici'
import { memberOf } from '../fixtures/json-members.mjs'
import { linesOf } from '../fixtures/lines.mjs'

export type WireEvents = {
  /** `stream` is a request label, `standalone`, or `wire` on a single-channel transport. */
  message(stream: string, text: string): void
  /** The request's stream ended without a response and cannot be resumed. */
  unanswered(stream: string): void
  /** The server rejected a message. `label` is set for requests. */
  refused(status: number, text: string, label?: string): void
  /** Whether the request with this label still awaits its response. */
  isWaiting(label: string): boolean
}

export type Wire = {
  /** For a request, `label` names the stream on which its messages are reported. */
  send(text: string, label?: string): Promise<void>
  /** Opens the standalone stream, if the transport has one. */
  listen(): Promise<void>
  close(): Promise<void>
}

const accept = 'application/json, text/event-stream'
const reconnectMs = 50

export class HttpWire implements Wire {
  readonly #url: string
  readonly #events: WireEvents
  readonly #agent = new Agent({ headersTimeout: 0, bodyTimeout: 0 })
  readonly #stop = new AbortController()
  #version: string | null = null
  #session: string | null = null
  readonly #key: string | undefined

  constructor(url: string, events: WireEvents, key?: string) {
    this.#key = key
    this.#url = url
    this.#events = events
  }

  async send(text: string, label?: string): Promise<void> {
    const response = await this.#request({
      method: 'POST',
      body: text,
      headers: { 'content-type': 'application/json' },
    })
    const session = response.headers['mcp-session-id']
    if (typeof session === 'string') this.#session = session
    if (response.statusCode === 202) await response.body.dump()
    else if (response.statusCode !== 200) this.#events.refused(response.statusCode, await response.body.text(), label)
    else if (label === undefined) this.#events.refused(200, await response.body.text())
    else if (String(response.headers['content-type']).startsWith('text/event-stream'))
      await this.#follow(response, label)
    else this.#arrived(label, await response.body.text())
  }

  async listen(): Promise<void> {
    const response = await this.#request({ method: 'GET' })
    if (response.statusCode !== 200) this.#events.refused(response.statusCode, await response.body.text())
    else
      void this.#follow(response, 'standalone').catch((error: unknown) => {
        // Closing the transport aborts any resumption request.
        if (!this.#stop.signal.aborted) throw error
      })
  }

  async close(): Promise<void> {
    if (this.#session !== null) {
      const response = await this.#request({ method: 'DELETE' })
      await response.body.dump()
    }
    this.#stop.abort()
    await this.#agent.destroy()
  }

  #request(options: {
    method: 'POST' | 'GET' | 'DELETE'
    body?: string
    headers?: Readonly<Record<string, string>>
  }): Promise<Dispatcher.ResponseData> {
    return request(this.#url, {
      ...options,
      dispatcher: this.#agent,
      signal: this.#stop.signal,
      headers: {
        accept: options.method === 'GET' ? 'text/event-stream' : accept,
        ...options.headers,
        ...(this.#key === undefined ? {} : { authorization: `Bearer ${this.#key}` }),
        ...(this.#version === null ? {} : { 'mcp-protocol-version': this.#version }),
        ...(this.#session === null ? {} : { 'mcp-session-id': this.#session }),
      },
    })
  }

  /** Reads and resumes the stream until the response arrives, or indefinitely for the standalone stream. */
  async #follow(first: Dispatcher.ResponseData, stream: string): Promise<void> {
    let lastId: string | undefined
    let retryMs = reconnectMs
    const parser = createParser({
      onRetry: (ms) => (retryMs = ms),
      onEvent: ({ event, id, data }) => {
        lastId = id ?? lastId
        if (data !== '' && (event ?? 'message') === 'message') this.#arrived(stream, data)
      },
    })
    for (let response = first; ;) {
      try {
        const decoder = new TextDecoder()
        for await (const chunk of response.body as AsyncIterable<Buffer>)
          parser.feed(decoder.decode(chunk, { stream: true }))
      } catch {
        // A broken stream is treated as ended.
      }
      parser.reset()
      const isNeeded = stream === 'standalone' || this.#events.isWaiting(stream)
      if (!isNeeded || this.#stop.signal.aborted) return
      if (lastId === undefined) return this.#events.unanswered(stream)
      await new Promise((resolve) => setTimeout(resolve, retryMs))
      response = await this.#request({ method: 'GET', headers: { 'last-event-id': lastId } })
      if (response.statusCode !== 200) {
        this.#events.refused(response.statusCode, await response.body.text(), stream)
        return
      }
    }
  }

  #arrived(stream: string, text: string): void {
    this.#version ??= versionIn(text)
    this.#events.message(stream, text)
  }
}

/** The HTTP+SSE transport of 2024-11-05, with one stream for all server messages. */
export class SseWire implements Wire {
  readonly #url: string
  readonly #events: WireEvents
  readonly #agent = new Agent({ headersTimeout: 0, bodyTimeout: 0 })
  readonly #stop = new AbortController()
  #endpoint: Promise<URL> | null = null

  constructor(url: string, events: WireEvents) {
    this.#url = url
    this.#events = events
  }

  /** `close` may cut off a message whose effect the scenario has already seen. */
  send(text: string): Promise<void> {
    return this.#post(text).catch((error) => (this.#stop.signal.aborted ? undefined : Promise.reject(error)))
  }

  async #post(text: string): Promise<void> {
    this.#endpoint ??= this.#open()
    const headers = { 'content-type': 'application/json' }
    const response = await request(await this.#endpoint, {
      method: 'POST',
      body: text,
      headers,
      dispatcher: this.#agent,
    })
    if (response.statusCode === 202) await response.body.dump()
    else this.#events.refused(response.statusCode, await response.body.text())
  }

  listen(): Promise<void> {
    return Promise.resolve()
  }

  async close(): Promise<void> {
    this.#stop.abort()
    await this.#agent.destroy()
  }

  async #open(): Promise<URL> {
    const headers = { accept: 'text/event-stream' }
    const response = await request(this.#url, { dispatcher: this.#agent, signal: this.#stop.signal, headers })
    return new Promise((resolve) => {
      const parser = createParser({
        onEvent: ({ event, data }) => {
          if (event === 'endpoint') resolve(new URL(data, this.#url))
          else this.#events.message('wire', data)
        },
      })
      const decoder = new TextDecoder()
      response.body.on('data', (chunk: Buffer) => parser.feed(decoder.decode(chunk, { stream: true })))
      response.body.on('error', () => undefined)
    })
  }
}

export class StdioWire implements Wire {
  readonly #child
  readonly #ended: Promise<void>
  #closing = false

  constructor(command: readonly [string, ...string[]], events: WireEvents) {
    const [executable, ...args] = command
    this.#child = spawn(executable, args, { stdio: ['pipe', 'pipe', 'ignore'] })
    this.#child.stdin.on('error', () => undefined)
    this.#ended = new Promise((resolve) => {
      this.#child.once('close', () => {
        if (!this.#closing) events.unanswered('wire')
        resolve()
      })
    })
    linesOf(this.#child.stdout).on('line', (line) => events.message('wire', line))
  }

  send(text: string): Promise<void> {
    this.#child.stdin.write(`${text}\n`)
    return Promise.resolve()
  }

  listen(): Promise<void> {
    return Promise.resolve()
  }

  async close(): Promise<void> {
    this.#closing = true
    this.#child.stdin.end()
    await this.#ended
  }
}

function versionIn(answer: string): string | null {
  const result = memberOf(answer, 'result')
  const version = result === undefined ? undefined : memberOf(result, 'protocolVersion')
  return version === undefined ? null : (JSON.parse(version) as string)
}
