/** An MCP client of either era that records what servers send it, and answers their questions. */
import type { Cluster } from './cluster.ts'
import type { Machine } from './machine.ts'

export type ClientOptions = {
  readonly key: string | null
  readonly capabilities?: object
  readonly era?: 'legacy' | 'modern'
  /** The log level of a modern client's requests. */
  readonly logLevel?: string
  readonly path?: string
  /** The node that it talks to. Without it, the running nodes take turns. */
  readonly machine?: Machine
  /** The result for a request of a server. */
  readonly answer?: (request) => object
  /** How long a session's client takes to answer. */
  readonly answerMs?: number
}

/** Returns a listener for the bytes of an event stream, which passes on each of its messages. */
export function eventReader(onMessage: (message) => void): (chunk: Buffer) => void {
  let rest = ''
  return (chunk) => {
    const lines = (rest + chunk.toString()).split('\n')
    rest = lines.pop()
    for (const line of lines) if (/^data: \{.*\}$/.test(line)) onMessage(JSON.parse(line.slice('data: '.length)))
  }
}

export class McpClient {
  /** The requests and notifications that it has received. */
  readonly received = []
  readonly #cluster: Cluster
  readonly #options: ClientOptions
  #session: string | undefined
  #requests = 0

  private constructor(cluster: Cluster, options: ClientOptions) {
    this.#cluster = cluster
    this.#options = { capabilities: {}, path: '/mcp', answer: () => ({ action: 'decline' }), ...options }
  }

  /** A legacy client also opens its stream for messages outside calls. */
  static async connect(cluster: Cluster, options: ClientOptions): Promise<McpClient> {
    const client = new McpClient(cluster, options)
    if (options.era === 'modern') return client
    const { capabilities } = client.#options
    await client.request('initialize', { protocolVersion: '2025-11-25', capabilities, clientInfo })
    await client.notify('notifications/initialized')
    void client.#send('GET', undefined, {}, 86_400_000).catch(() => undefined)
    await cluster.time.sleep(50)
    return client
  }

  /** The id of its latest request. */
  get lastId(): number {
    return this.#requests
  }

  /** The `message` of each question, or the `data` of each log message. */
  texts(method: string): string[] {
    return this.received.filter((each) => each.method === method).map(({ params }) => params?.message ?? params?.data)
  }

  /** The text of the result or of the error. A failure begins with `failed: `. */
  async call(name: string, input: object = {}): Promise<string> {
    const { result, error } = await this.request('tools/call', { name, arguments: input })
    const text = error?.message ?? result?.content.map((block) => block.text).join('\n')
    return error || result?.isError ? `failed: ${text}` : text
  }

  async toolNames(): Promise<string[]> {
    return (await this.request('tools/list')).result.tools.map(({ name }) => name)
  }

  async request(method: string, params: object = {}) {
    const id = (this.#requests += 1)
    if (this.#options.era !== 'modern') return this.#exchange({ id, method, params })
    const _meta = {
      'io.modelcontextprotocol/protocolVersion': '2026-07-28',
      'io.modelcontextprotocol/clientCapabilities': this.#options.capabilities,
      'io.modelcontextprotocol/clientInfo': clientInfo,
      'io.modelcontextprotocol/logLevel': this.#options.logLevel,
    }
    const name = params['name'] && { 'mcp-name': params['name'] }
    const headers = { 'mcp-protocol-version': '2026-07-28', 'mcp-method': method, ...name }
    const response = await this.#exchange({ id, method, params: { ...params, _meta } }, headers)
    if (response.result?.resultType !== 'input_required') return response
    const { inputRequests, requestState } = response.result
    this.received.push(...Object.values(inputRequests))
    const answers = Object.entries(inputRequests).map(([key, request]) => [key, this.#options.answer(request)])
    return this.request(method, { ...params, requestState, inputResponses: Object.fromEntries(answers) })
  }

  async notify(method: string, params?: object): Promise<void> {
    await this.#send('POST', { method, params })
  }

  async end(): Promise<void> {
    await this.#send('DELETE')
  }

  async #exchange(request: { id: number; method: string; params: object }, headers = {}) {
    const response = await this.#send('POST', request, headers)
    this.#session ??= response.headers['mcp-session-id']
    const texts = response.text.startsWith('{') ? [response.text] : response.text.match(/(?<=^data: )\{.*$/gm)
    return JSON.parse(texts?.at(-1) ?? '{}')
  }

  #send(method: string, message?: object, extra = {}, timeoutMs?: number) {
    const { key, path, machine } = this.#options
    const headers = {
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      ...(key && { authorization: `Bearer ${key}` }),
      ...(this.#session && { 'mcp-session-id': this.#session }),
      ...extra,
    }
    const body = message && JSON.stringify({ jsonrpc: '2.0', ...message })
    const onWritten = eventReader((event) => this.#receive(event))
    return this.#cluster.fetch(path, { method, headers, body, onWritten, timeoutMs }, machine)
  }

  #receive(message): void {
    if (message.method === undefined) return
    this.received.push(message)
    if (message.id === undefined) return
    const response = { id: message.id, result: this.#options.answer(message) }
    this.#cluster.time.after(
      this.#options.answerMs ?? 10,
      () => void this.#send('POST', response).catch(() => undefined),
    )
  }
}

const clientInfo = { name: 'editor', version: '1' }
