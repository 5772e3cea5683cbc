/** The ways in which a person's rights are used. Each call names its person and its way, for the ledger. */
import { news, waits, type Office } from './office.ts'

/** `secret` is an API key, an issuer's token, or the token of a grant, which only MCP accepts. */
export type Person = { readonly who: string; readonly secret: string; readonly holds: 'key' | 'token' | 'grant' }

const patienceMs = 15_000
const clientInfo = { name: 'office', version: '1' }

function post({ cluster }: Office, { secret }: Person, method: string, params: object, options) {
  const accept = 'application/json, text/event-stream'
  const headers = { authorization: `Bearer ${secret}`, 'content-type': 'application/json', accept, ...options.headers }
  const body = JSON.stringify({ jsonrpc: '2.0', id: cluster.random.uint32(), method, params })
  const request = { method: 'POST', body, timeoutMs: patienceMs, ...options, headers }
  return cluster.fetch('/mcp', request, options.machine).catch(() => undefined)
}

export function stateless(office: Office, person: Person, method: string, params, options = {}) {
  const _meta = {
    'io.modelcontextprotocol/protocolVersion': '2026-07-28',
    'io.modelcontextprotocol/clientCapabilities': {},
    'io.modelcontextprotocol/clientInfo': clientInfo,
  }
  const headers = { 'mcp-protocol-version': '2026-07-28', 'mcp-method': method, 'mcp-name': params.name }
  return post(office, person, method, { ...params, _meta }, { ...options, headers })
}

const callsOf = (who: string, way: string, more = {}) =>
  Object.keys(waits).map((server) => ({ name: `${server}__post`, arguments: { body: { who, way, ...more } } }))

/** One step for each wait. */
function stepsOf(who: string, way: string) {
  const calls = callsOf(who, way, { startedAt: '${{ run.createdAt }}' })
  return Object.fromEntries(calls.map(({ name, ...call }) => [name, { tool: name, ...call, continueOnError: true }]))
}

export async function defineWorkflows({ cluster }: Office): Promise<void> {
  const who = '${{ inputs.who }}'
  const undo = { tool: 'nothing__post', arguments: { body: { who, way: 'compensation' } } }
  const definitions = {
    step: { steps: stepsOf(who, 'step') },
    exposed: { expose: true, steps: stepsOf(who, 'exposed') },
    inner: { steps: stepsOf(who, 'child') },
    child: { steps: { inner: { workflow: 'inner', inputs: { who } } } },
    compensation: {
      steps: {
        first: { tool: 'nothing__quote', compensate: undo },
        wait: { tool: 'scanner__scan', dependsOn: ['first'], failWhen: 'true' },
      },
    },
  }
  for (const [name, definition] of Object.entries(definitions))
    await cluster.admin(`PUT /workflows/${name}`, definition)
}

const start =
  (workflow: string) =>
  ({ cluster }: Office, { who, secret }: Person) =>
    cluster.send(secret, `POST /workflows/${workflow}/runs`, { inputs: { who } })

/** Opens a stream on every node. */
function listen(office: Office, { who }: Person, way: string, open: (options) => Promise<unknown>) {
  const streams = office.cluster.machines.map((machine) => {
    const onWritten = (chunk: Buffer) => chunk.includes(news) && office.record(machine, { who, way, to: 'client' })
    return open({ machine, onWritten, timeoutMs: patienceMs })
  })
  return Promise.allSettled(streams)
}

const events = (name: string) => (office: Office, person: Person) =>
  listen(office, person, `${name}-events`, (options) =>
    stateless(office, person, 'events/stream', { name: `feed__${name}` }, options),
  )

export const ways: Record<string, (office: Office, person: Person) => Promise<unknown>> = {
  http: ({ cluster }, { who, secret }) =>
    Promise.all(
      callsOf(who, 'http').map(({ name, ...call }) => cluster.send(secret, `POST /tools/${name}/call`, call)),
    ),
  stateless: (office, person) =>
    Promise.all(callsOf(person.who, 'stateless').map((call) => stateless(office, person, 'tools/call', call))),
  /** A call that asks for progress outlives its connection. */
  async session(office, person) {
    const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo }
    const opened = await post(office, person, 'initialize', hello, {})
    const headers = { 'mcp-session-id': opened?.headers['mcp-session-id'] }
    const calls = callsOf(person.who, 'session').map((call) => ({ ...call, _meta: { progressToken: call.name } }))
    await Promise.all(calls.map((call) => post(office, person, 'tools/call', call, { headers })))
  },
  'one-off': ({ cluster }, { who, secret }) =>
    cluster.send(secret, 'POST /runs', { definition: { name: 'once', steps: stepsOf(who, 'one-off') } }),
  step: start('step'),
  child: start('child'),
  compensation: start('compensation'),
  exposed: (office, person) =>
    stateless(office, person, 'tools/call', { name: 'workflows__exposed', arguments: { who: person.who } }),
  schedule({ cluster }, { who, secret }) {
    const steps = { tick: stepsOf(who, 'schedule')['nothing__post'] }
    return cluster.send(secret, `PUT /workflows/schedule-${who}`, { steps, schedule: { cron: '*/2 * * * * *' } })
  },
  async webhook({ cluster }, { who, secret }) {
    const steps = { tick: stepsOf(who, 'webhook')['nothing__post'] }
    await cluster.send(secret, `PUT /workflows/webhook-${who}`, { steps, webhook: { verify: 'token' } })
    const { body } = await cluster.send(secret, `POST /workflows/webhook-${who}/webhook-secret`, {})
    for (let delivery = 0; delivery < 6 && body.secret !== undefined; delivery += 1) {
      await cluster.send(body.secret, `POST /hooks/webhook-${who}`, { delivery })
      await cluster.time.sleep(2500)
    }
  },
  'early-events': events('early'),
  'late-events': events('late'),
  watch: (office, person) =>
    listen(office, person, 'watch', (options) => {
      const headers = { authorization: `Bearer ${person.secret}` }
      return office.cluster.fetch('/v1/kv?watch=news', { ...options, headers }, options.machine)
    }),
}

export const streams = ['early-events', 'late-events', 'watch']
export const storedRuns = ['step', 'child', 'compensation', 'exposed', 'schedule', 'webhook']
/** These make a call for each wait. */
export const waitingWays = ['http', 'stateless', 'session', 'one-off', 'step', 'child', 'exposed']
