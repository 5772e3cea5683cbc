/** A user with a client of the official SDK, who declines every question and records what the server sends. */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'

export type Era = 'legacy' | 'modern'
export const eras: readonly Era[] = ['legacy', 'modern']

export const answersAll = { elicitation: {}, sampling: {}, roots: {} }

export class SdkUser {
  /** The texts of the questions and log messages that it has received. */
  readonly heard: string[] = []
  readonly name: string
  readonly era: Era
  readonly client: Client
  #prefix = ''

  constructor(name: string, era: Era, capabilities: object) {
    this.name = name
    this.era = era
    const mode = era === 'modern' ? { pin: '2026-07-28' } : 'legacy'
    // Without authentication, only the version tells two users' stateless clients apart.
    this.client = new Client({ name: 'editor', version: name }, { capabilities, versionNegotiation: { mode } })
    const handle = (capability: string, method: string, handler) =>
      capability in capabilities && this.client.setRequestHandler(method, ({ params }) => handler(params))
    handle('elicitation', 'elicitation/create', ({ message }) => (this.heard.push(message), { action: 'decline' }))
    handle('sampling', 'sampling/createMessage', ({ messages: [{ content }] }) => {
      this.heard.push(content.text)
      return { model: 'test', role: 'assistant', content: { type: 'text', text: `summary by ${name}` } }
    })
    handle('roots', 'roots/list', () => ({ roots: [{ uri: `file:///${name}` }] }))
    this.client.setNotificationHandler('notifications/message', ({ params }) => void this.heard.push(params.data))
  }

  /** `server` is set for an endpoint that puts the server's name before its tools. */
  async connect(url: string, key?: string, server?: string): Promise<this> {
    this.#prefix = server === undefined ? '' : `${server}__`
    const headers = key === undefined ? {} : { authorization: `Bearer ${key}` }
    await this.client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers } }))
    return this
  }

  async toolNames(): Promise<string[]> {
    const names = (await this.client.listTools()).tools.map(({ name }) => name)
    return names.flatMap((name) => (name.startsWith(this.#prefix) ? name.slice(this.#prefix.length) : [])).sort()
  }

  /** Calls the tool with a file that is named after this user. Returns the text, which begins with `failed` if it did. */
  async call(tool: string): Promise<string> {
    const name = this.#prefix + tool
    const _meta = this.era === 'modern' ? { 'io.modelcontextprotocol/logLevel': 'debug' } : undefined
    try {
      const { content, isError } = await this.client.callTool({ name, arguments: { file: `${this.name}.txt` }, _meta })
      return (isError ? 'failed: ' : '') + content.map(({ text }) => text).join('\n')
    } catch (error) {
      return `failed: ${error.message}`
    }
  }
}
