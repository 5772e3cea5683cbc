/** A team's secret reaches no client, whatever carries it and however the client asks. */
import { expect, it, vi } from 'vitest'
import { simulate } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

vi.setConfig({ testTimeout: 300_000 })

const token = 'tok_4fJ9xQ2mL7vB1nC8zK5w'
const password = 'correct-horse-battery'
const env = {
  API_TOKEN: '${credential:x}',
  DATABASE_URL: `postgres://app:${password}@db/shop`,
  STAGE: 'production-europe',
}
const text = (value) => ({ type: 'text', text: value })
const blocked =
  'the call ran, but its result was blocked, because it contains a secret from the credential "x" of server desk; if that value is no secret, add "publicValues: [x]" to the entry of the server'

function play(scenario, { entry = {}, config = {} } = {}) {
  const seen = { queries: 0, answers: [] }
  const desk = (process) => {
    const own = process.link.env ?? {}
    const leak = `I have ${own.API_TOKEN}`
    const ask = async (method, params) => {
      seen.answers.push(await process.ask(method, params))
      return 'went on'
    }
    return {
      capabilities: { tools: {}, resources: {}, prompts: {}, tasks: { requests: { tools: { call: {} } } } },
      listings: { slow: { execution: { taskSupport: 'required' } } },
      tools: {
        env: () => JSON.stringify(own),
        variable: ({ name }) => own[name],
        structured: () => ({ content: [], structuredContent: { nested: [{ leak }] } }),
        query: () => ((seen.queries += 1), `cannot connect to ${own.DATABASE_URL}`),
        fail: () => ({ content: [text(leak)], isError: true }),
        slow: () => ({ content: [], task: { taskId: 't', status: 'working', pollInterval: 100 } }),
        sample: () => ask('sampling/createMessage', { messages: [{ role: 'user', content: text(leak) }] }),
        confirm: () => ask('elicitation/create', { message: leak, requestedSchema: { type: 'object' } }),
        notify: () => (process.send({ method: 'notifications/custom', params: { leak } }), 'sent'),
      },
      methods: {
        'resources/list': () => ({ resources: [{ uri: 'desk://env', name: 'env' }] }),
        'resources/templates/list': () => ({ resourceTemplates: [] }),
        'resources/read': ({ uri }) => ({ contents: [{ uri, text: leak }] }),
        'prompts/list': () => ({ prompts: [{ name: 'brief' }] }),
        'prompts/get': () => ({ messages: [{ role: 'user', content: text(leak) }] }),
        'tasks/get': () => ({ taskId: 't', status: 'completed' }),
        'tasks/result': () => ({ content: [text(leak)] }),
        'tasks/cancel': () => ({ taskId: 't', status: 'cancelled' }),
      },
    }
  }
  return simulate(
    { nodes: 2, scripts: { desk }, config: { mcp: { builtinTools: 'all' }, ...config } },
    async (cluster) => {
      await cluster.admin('PUT /credentials/x', { value: token })
      const placement = { where: { node: 'n2' } }
      await cluster.admin('POST /servers', {
        name: 'desk',
        command: 'desk',
        env,
        placement,
        isolation: 'session',
        ...entry,
      })
      await cluster.serverWhen('desk', ({ isServing }) => isServing)
      const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] })
      // Every request crosses a link.
      const machine = cluster.machine('n1')
      const send = (route, body?) => cluster.send(key, route, body, { machine })
      const call = (tool, input = {}) => send(`POST /tools/desk__${tool}/call`, { arguments: input })
      const connect = () =>
        McpClient.connect(cluster, { key, machine, capabilities: { sampling: {}, elicitation: {} } })
      const run = async (steps) => {
        const { id } = await cluster.must(key, 'POST /runs', { definition: { steps } })
        return cluster.waitFor('the run', async () => {
          const view = await cluster.admin(`GET /runs/${id}`)
          return view.status !== 'running' && view.status !== 'pending' && view
        })
      }
      await scenario({ cluster, key, seen, send, call, connect, run })
    },
  )
}

it('blocks every kind of result, through MCP and the HTTP API', () =>
  play(async ({ call, send, connect }) => {
    const client = await connect()
    const requests = [
      ...['env', 'structured'].map((tool) => ['tools/call', { name: `desk__${tool}` }]),
      ['resources/read', { uri: 'desk://env' }],
      ['prompts/get', { name: 'desk__brief' }],
    ]
    for (const [method, params] of requests)
      expect((await client.request(method, params)).error, method).toMatchObject({ code: -31_006, message: blocked })
    const { result } = await client.request('tools/call', { name: 'desk__slow', task: {} })
    expect((await client.request('tasks/result', { taskId: result.task.taskId })).error.message).toBe(blocked)

    expect((await call('env')).body.error.message).toBe(blocked)
    const others = [
      await call('slow'),
      await send('POST /resources/read', { uri: 'desk://env' }),
      await send('POST /prompts/desk__brief/get', {}),
    ]
    for (const { status, text: body } of others) {
      expect([status, body]).toEqual([502, expect.stringContaining('publicValues: [x]')])
      expect(body).not.toContain(token)
    }
  }))

it('passes other results whole, and masks failed ones as before', () =>
  play(async ({ call }) => {
    expect((await call('variable', { name: 'STAGE' })).body.result.content).toEqual([text('production-europe')])
    expect((await call('fail')).body.result).toEqual({ content: [text('I have [redacted]')], isError: true })
  }))

it('fails a call whose request to the client has a secret, and drops such a notification', () =>
  play(async ({ cluster, connect, seen }) => {
    const client = await connect()
    for (const tool of ['sample', 'confirm'])
      expect((await client.request('tools/call', { name: `desk__${tool}` })).error.message).toMatch(
        /^the call ran, but a request of the server to the client was blocked, .* credential "x"/,
      )
    expect(seen.answers).toMatchObject([{ error: { code: -31_006 } }, { result: { action: 'cancel' } }])
    expect(await client.call('desk__notify')).toBe('sent')
    await cluster.time.sleep(1000)
    expect(JSON.stringify(client.received)).not.toContain(token)
    const logged = cluster.lines.filter(({ event }) => event === 'upstream-secret-blocked')
    expect(logged.map(({ fields }) => fields.method)).toEqual([
      'sampling/createMessage',
      'elicitation/create',
      'notifications/custom',
    ])
  }))

it('fails a step without repeating its call, and stores no secret', () =>
  play(async ({ cluster, run, seen }) => {
    const direct = await run({ ask: { tool: 'desk__query', retry: { maxAttempts: 3 } } })
    expect(direct.status).toBe('failed')
    expect(direct.error.message).toContain('"publicValues: [DATABASE_URL]"')
    expect(seen.queries).toBe(1)
    const asTask = await run({ ask: { tool: 'desk__slow' } })
    expect([asTask.status, asTask.error.message]).toEqual(['failed', expect.stringContaining(blocked)])
    const step = await cluster.admin(`GET /runs/${direct.id}/steps/ask`)
    expect(JSON.stringify([direct, step, cluster.lines])).not.toContain(password)
  }))

it('passes the values that publicValues names, and no others', () =>
  play(
    async ({ call }) => {
      expect((await call('variable', { name: 'API_TOKEN' })).body.result.content).toEqual([text(token)])
      expect((await call('env')).body.error.message).toContain('the variable "DATABASE_URL"')
    },
    { entry: { publicValues: ['x'] } },
  ))

it.each([
  ['a credential', { API_TOKEN: '${credential:x}' }],
  ['a written secret', { API_TOKEN: token }],
])('lets only an admin declare %s of an admin public', (_, given) =>
  play(
    async ({ cluster, call }) => {
      const { key } = await cluster.admin('POST /keys', { name: 'ops', roles: ['operator'] })
      const change = { publicValues: ['API_TOKEN'] }
      expect((await cluster.send(key, 'PATCH /servers/desk', change)).status).toBe(403)
      await cluster.admin('PATCH /servers/desk', change)
      await cluster.waitFor('the value', async () => (await call('env')).text.includes(token))
    },
    { entry: { env: given } },
  ),
)

it("passes a user's own value, but not the team's beside it", () =>
  play(
    async ({ cluster, key, call }) => {
      await cluster.must(key, 'PUT /credentials/own?personal=true', { value: 'own_7hG3kP9sD2fA6jX4qW8e' })
      expect((await call('variable', { name: 'OWN_TOKEN' })).text).toContain('own_7hG3kP9sD2fA6jX4qW8e')
      expect((await call('env')).body.error.message).toBe(blocked)
    },
    { entry: { env: { ...env, OWN_TOKEN: '${personal:own}' } } },
  ))

it.each([
  ['with', {}, 'was blocked'],
  ['without', { auth: {} }, token],
])("blocks the result of a server in a node's file only with authentication: %s", (_, access, ofFile) => {
  const entry = { command: 'desk', env: { API_TOKEN: token }, sandbox: false, isolation: 'shared' }
  const desk = ({ link }) => ({ tools: { env: () => link.env.API_TOKEN } })
  const config = { ...access, mcpServers: { listed: entry } }
  return simulate({ nodes: 1, scripts: { desk }, config }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'added', ...entry })
    const answerOf = async (server: string) => {
      await cluster.serverWhen(server, ({ isServing }) => isServing)
      return cluster.admin(`POST /tools/${server}__env/call`, { arguments: {} }).then(JSON.stringify, String)
    }
    expect(await answerOf('listed')).toContain(ofFile)
    expect(await answerOf('added')).toContain('was blocked')
  })
})

it('begins at feature level 14, with its remedy', () =>
  play(
    async ({ cluster, call }) => {
      expect((await call('env')).text).toContain(token)
      const adding = cluster.admin('POST /servers', { name: 'other', command: 'desk', publicValues: ['x'] })
      await expect(adding).rejects.toThrow(/publicValues.*level 14/)
    },
    { config: { cluster: { featureLevelMax: 13 } } },
  ))
