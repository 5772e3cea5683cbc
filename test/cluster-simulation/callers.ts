/**
 * The ways in which a user calls a server. Each gives `{ text }` or `{ error }`, and `isNotice` if it tells of lost
 * state.
 */
import { definitionOf, type Stage } from './stage.ts'
import { eventReader } from './world/mcp-client.ts'

/** A client stops waiting after this long. */
const patienceMs = 20_000

/**
 * Returns a function that calls a tool, perhaps with an idempotency key. The client is given the ids of its `session`
 * and last `run`, and the node `via` which it last called.
 */
export function connect(stage: Stage, client) {
  const { person, server, kind, index } = client
  const { cluster } = stage
  const path = stage.mcpPath(server)
  const paramsOf = (tool, input) => ({ name: path === '/mcp' ? `${server}__${tool}` : tool, arguments: input })
  // The requests of one principal with the same client info are one client.
  const clientInfo = { name: `caller-${index}`, version: '1' }
  const isAsked = stage.server(server).questions === 'asks'
  let requests = 0
  let listening: Promise<unknown> | undefined

  function enter() {
    const machine = stage.entrance()
    client.via = machine.id
    return machine
  }

  function send(method: string, message: object | null, extra: object, machine = stage.entrance()) {
    const headers = {
      authorization: `Bearer ${person.tokens[path]}`,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      ...extra,
    }
    const body = message === null ? '' : JSON.stringify({ jsonrpc: '2.0', ...message })
    const onWritten = isAsked ? eventReader(receive) : undefined
    return cluster.fetch(path, { method, headers, body, timeoutMs: patienceMs, onWritten }, machine)
  }

  /** Records a question or a log message, and declines the question. */
  function receive({ id, method, params }): void {
    if (method !== 'elicitation/create' && method !== 'notifications/message') return
    stage.messages.push({ mark: person.mark, text: params.message ?? params.data })
    if (id === undefined) return
    const response = { id, result: { action: 'decline' } }
    cluster.time.after(10, () => void send('POST', response, { 'mcp-session-id': client.session }).catch(() => null))
  }

  /** Keeps a stream open for the messages that belong to no call. */
  function listen(): void {
    listening ??= send('GET', null, { 'mcp-session-id': client.session })
      .catch(() => null)
      .finally(() => (listening = undefined))
  }

  async function post(method: string, params: object, extra: object) {
    try {
      const response = await send('POST', { id: (requests += 1), method, params }, extra, enter())
      const last = response.text.startsWith('{') ? response.text : response.text.match(/(?<=^data: )\{.*$/gm)?.at(-1)
      const message = JSON.parse(last ?? '{}')
      if (message.result === undefined && message.error === undefined) throw new Error('the stream has ended early')
      return { ...response, ...message }
    } catch ({ code = 'connection-lost', message }) {
      return { error: { code, message } }
    }
  }

  async function inSession(tool, input, key, capabilities) {
    if (client.session === undefined) {
      const answer = await post('initialize', { protocolVersion: '2025-11-25', capabilities, clientInfo }, {})
      if (answer.error) return outcomeOf(answer)
      client.session = answer.headers['mcp-session-id']
    }
    if (isAsked) listen()
    // A call that asks for progress gets a stream, and outlives its connection.
    const _meta = { progressToken: kind === 'editor' ? requests : undefined, 'quorate/idempotencyKey': key }
    const answer = await post('tools/call', { ...paramsOf(tool, input), _meta }, { 'mcp-session-id': client.session })
    if (answer.status !== 404) return outcomeOf(answer)
    client.session = undefined
    return { ...outcomeOf(answer), isNotice: true, hasLostSession: true }
  }

  async function stateless(tool, input, key) {
    const params = paramsOf(tool, input)
    const _meta = {
      'io.modelcontextprotocol/protocolVersion': '2026-07-28',
      'io.modelcontextprotocol/clientCapabilities': {},
      'io.modelcontextprotocol/clientInfo': clientInfo,
      'quorate/idempotencyKey': key,
    }
    const headers = { 'mcp-protocol-version': '2026-07-28', 'mcp-method': 'tools/call', 'mcp-name': params.name }
    return outcomeOf(await post('tools/call', { ...params, _meta }, headers))
  }

  async function run(route: string, request: object, key?: string) {
    const { body } = await stage.send(person.key, route, request, {
      machine: enter(),
      headers: key ? { 'idempotency-key': key } : {},
    })
    if (body.id === undefined) return outcomeOf(body)
    client.run = body.id
    let last
    const ended = async () => {
      await cluster.time.sleep(100)
      last = (await stage.send(person.key, `GET /runs/${body.id}`)).body
      return Boolean(last.finishedAt) && last
    }
    const shown = await cluster.time.until(ended, patienceMs, 300)
    if (shown === undefined) {
      const pausedBy = Object.values(last.steps ?? {}).find(({ status }) => status === 'unknown')?.error?.message
      return { error: { code: 'abandoned', message: `run ${body.id} has not ended${pausedBy ? `: ${pausedBy}` : ''}` } }
    }
    // The removal of a person cancels their runs, whatever those have done by then.
    if (shown.status === 'cancelled') return { error: { code: 'abandoned', message: `run ${body.id} was cancelled` } }
    // The key was revoked while the run was read.
    if (typeof shown.outputs === 'string') return { error: { code: 'abandoned', message: shown.outputs } }
    return shown.error ? outcomeOf(shown) : { text: shown.outputs.text }
  }

  return {
    session: (tool, input, key) => inSession(tool, input, key, {}),
    editor: (tool, input, key) => inSession(tool, input, key, { roots: {}, elicitation: {} }),
    stateless,
    async http(tool, input, idempotencyKey) {
      const request = { arguments: input, idempotencyKey }
      return outcomeOf(
        (
          await stage.send(person.key, `POST /tools/${server}__${tool}/call`, request, {
            machine: enter(),
            timeoutMs: patienceMs,
          })
        ).body,
      )
    },
    workflow: (tool, input, key) =>
      run(`POST /workflows/${server}-${tool}/runs`, { inputs: { arguments: input } }, key),
    'one-off': (tool, input, key) =>
      run('POST /runs', { definition: definitionOf(server, tool), inputs: { arguments: input } }, key),
  }[kind]
}

export function outcomeOf({ result, error }) {
  // Over MCP, `retry` has the outcome and `code` the cause.
  const code = error?.data?.retry === 'outcome-unknown' ? 'outcome-unknown' : (error?.data?.code ?? error?.code)
  if (error) return { error: { code, message: error.message ?? String(error) } }
  const isNotice = result._meta?.['quorate/stateLost'] === true
  const isDismissed = result._meta?.['quorate/questionRefused'] === true
  const blocks = result.content.map((block) => block.text).filter((text) => !/^Note: .* asked a question/.test(text))
  const text = blocks.join(' ')
  if (isDismissed && text.startsWith('dismissed')) return { error: { code: 'dismissed', message: text }, isNotice }
  return result.isError ? { error: { code: 'tool-error', message: text }, isNotice } : { text, isNotice }
}
