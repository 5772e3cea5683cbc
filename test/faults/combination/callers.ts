/**
 * The ways in which a user calls the server. Each gives `{ text }` or `{ error }`, and throws if the connection fails.
 */
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../../e2e/modern-client.ts'

export function connect(world, { key, token }, kind: string, index: number) {
  const headers = { authorization: `Bearer ${token}` }
  const endpoint = () => world.node().mcpUrl + (world.options.group ? '/group/desk' : '')
  const params = (tool, input) => ({ name: world.options.group ? tool : `boxes__${tool}`, arguments: input })
  // Stateless requests of one principal with the same client info are one client, with one state.
  const meta = { 'io.modelcontextprotocol/clientInfo': { name: `caller-${index}`, version: '1' } }
  let session
  let calls = 0

  async function post(method, params) {
    const response = await fetch(endpoint(), {
      method: 'POST',
      headers: {
        ...headers,
        ...(session && { 'mcp-session-id': session }),
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
      },
      body: JSON.stringify({ jsonrpc: '2.0', id: (calls += 1), method, params }),
    })
    session ??= response.headers.get('mcp-session-id') ?? undefined
    const text = await response.text()
    if (text.startsWith('id:') && !/^data: \{/m.test(text)) throw new Error('the stream ended before its response')
    return JSON.parse(text.match(/(?<=^data: )\{.*$/gm)?.at(-1) ?? text)
  }

  async function inSession(tool, input, capabilities) {
    if (session === undefined) {
      const clientInfo = { name: kind, version: '1' }
      const answer = await post('initialize', { protocolVersion: '2025-11-25', capabilities, clientInfo })
      if (answer.error) return outcomeOf(answer)
    }
    return outcomeOf(await post('tools/call', params(tool, input)))
  }

  return {
    session: (tool, input) => inSession(tool, input, {}),
    editor: (tool, input) => inSession(tool, input, { roots: {}, elicitation: {} }),
    stateless: async (tool, input) =>
      outcomeOf(await modernRequest(endpoint(), 'tools/call', params(tool, input), { headers, meta })),
    async http(tool, input, idempotencyKey) {
      const { body } = await world.send(key, `POST /tools/boxes__${tool}/call`, { arguments: input, idempotencyKey })
      return outcomeOf(body)
    },
    async workflow(tool, input) {
      const { body } = await world.send(key, `POST /workflows/${tool}/runs`, { inputs: { arguments: input } })
      if (body.error) return outcomeOf(body)
      const ended = async () => {
        const { status, body: run } = await world.send(key, `GET /runs/${body.id}`)
        if (status === 401) throw new Error('the key was revoked while its run went on')
        return Boolean(run.finishedAt) && run
      }
      const run = await waitFor('the run', ended, 60_000, 100)
      return run.error ? outcomeOf(run) : { text: run.outputs.text }
    },
  }[kind]
}

function outcomeOf({ result, error }) {
  // Over MCP, `retry` has the outcome and `code` the cause.
  const code = error?.data?.retry === 'outcome-unknown' ? 'outcome-unknown' : (error?.data?.code ?? error?.code)
  if (error) return { error: { code, message: error.message } }
  const text = result.content.map((block) => block.text).join('')
  return result.isError ? { error: { code: 'tool-error', message: text } } : { text }
}
