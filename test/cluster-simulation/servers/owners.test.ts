/**
 * Records which process each kind of caller reaches, for every combination of the keys that decide it. The record is
 * `owners.txt`. After an intended change, `npx vitest run -u` on this file writes it again.
 */
import { expect, it } from 'vitest'
import { simulate, type Cluster } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

const legend = `Equal letters in a row are the same process, or the same connection to a URL.
A capital letter means that the call may ask its client a question. "!" is a refused call.

The callers, in the order of their calls:
  h    Ann through the HTTP API
  w    a workflow run of Ann
  o o  two runs of Ann with ownSession
  s s  two sessions of Ann whose client cannot answer questions
  q q  two sessions of Ann whose client can
  m    a stateless client of Ann that cannot
  n    a stateless client of Ann that can
  h w s q m n  the same for Bob
`
const columns = 'h w o o s s q q m n   h w s q m n'

const command = (kind: string, keys = {}) => ({ command: 'who', args: [kind], ...keys })
const url = (kind: string) => ({ url: `http://who.test/${kind}` })
const isolations = ['auto', 'shared', 'session', 'principal']
/** Each kind of entry, with the values of `isolation` that it allows. */
const kinds: Record<string, [entry: object, isolations: string[]]> = {
  command: [command('plain'), isolations],
  'command with tasks': [command('tasks'), isolations],
  'modern command': [command('modern'), isolations],
  'exclusive command': [command('plain', { placement: { exclusive: true } }), isolations],
  'questions: true': [command('plain', { questions: true }), isolations],
  'questions: false': [command('plain', { questions: false }), isolations],
  'users: spread': [command('plain', { placement: { users: 'spread' } }), ['principal']],
  'one volume': [command('plain', { volume: true }), ['auto', 'shared']],
  'user volumes': [command('plain', { volume: { per: 'principal' } }), ['principal']],
  URL: [url('plain'), isolations],
  'URL with sessions': [url('sessions'), isolations],
  'modern URL': [url('modern'), isolations],
  'two endpoints': [{ endpoints: [url('sessions'), { ...url('sessions-2'), tier: 'secondary' }] }, isolations],
}

let processes = 0

/** Its tool says which process has answered, whether that may ask a question, and whose credential it has. */
function who(process) {
  const { args, url: address, env, headers } = process.link
  const kind = args?.[0] ?? address
  const id = (processes += 1)
  const capabilities = { tools: {}, ...(kind.includes('tasks') && { tasks: {} }) }
  const modern = {
    initialize: () => ({ rpcError: { code: -32601, message: 'Method not found' } }),
    'server/discover': () => ({ supportedVersions: ['2026-07-28'], capabilities }),
  }
  process.hasSession = kind.includes('sessions')
  function answer(_input, { _meta }): string {
    const told = _meta?.['io.modelcontextprotocol/clientCapabilities'] ?? process.clientCapabilities
    return JSON.stringify({ id, mayAsk: 'elicitation' in told, token: env?.TOKEN ?? headers?.['x-token'] })
  }
  return { tools: { who: answer }, capabilities, methods: kind.includes('modern') ? modern : {} }
}

type Caller = (cluster: Cluster, key: string | null, server: string) => Promise<string | undefined>

const http: Caller = async (cluster, key, server) =>
  (await cluster.send(key, `POST /tools/${server}__who/call`, { arguments: {} })).body.result?.content[0].text

const run =
  (ownSession: boolean): Caller =>
  async (cluster, key, server) => {
    const steps = { s: { tool: `${server}__who` } }
    await cluster.admin('PUT /workflows/who', { ownSession, steps, outputs: { who: '${{ steps.s.output }}' } })
    const { id } = await cluster.must(key, 'POST /workflows/who/runs', {})
    const { outputs } = await cluster.waitFor('the run', async () => {
      const shown = await cluster.must(key, `GET /runs/${id}`)
      return ['succeeded', 'failed', 'paused'].includes(shown.status) && shown
    })
    return typeof outputs?.who === 'string' ? outputs.who : JSON.stringify(outputs?.who)
  }

const client =
  (era: 'legacy' | 'modern', capabilities: object): Caller =>
  async (cluster, key, server) =>
    (await McpClient.connect(cluster, { key, era, capabilities, path: `/mcp/${server}` })).call('who')

const [workflow, ownRun] = [run(false), run(true)]
const [session, asking] = [client('legacy', {}), client('legacy', { elicitation: {} })]
const stateless = [client('modern', {}), client('modern', { elicitation: {} })]
const callers = {
  ann: [http, workflow, ownRun, ownRun, session, session, asking, asking, ...stateless],
  bob: [http, workflow, session, asking, ...stateless],
}

async function rowOf(cluster: Cluster, keys: Record<string, string | null>, server: string): Promise<string> {
  const seen: number[] = []
  const cells: string[] = []
  for (const [name, ways] of Object.entries(callers)) {
    for (const way of ways) {
      const text = await way(cluster, keys[name], server)
      const { id, mayAsk, token } = text?.startsWith('{') ? JSON.parse(text) : {}
      if (token !== undefined) expect(token).toBe(`token-of-${name}`)
      if (id !== undefined && !seen.includes(id)) seen.push(id)
      const letter = id === undefined ? '!' : String.fromCodePoint(97 + seen.indexOf(id))
      cells.push(mayAsk ? letter.toUpperCase() : letter)
    }
    cells.push(' ')
  }
  return cells.join(' ').trimEnd()
}

function withAccount(entry: object): object {
  const token = '${personal:token}'
  return { ...entry, ...('command' in entry ? { env: { TOKEN: token } } : { headers: { 'x-token': token } }) }
}

function tableOf(config: object, complete: (entry: object) => object, only?: RegExp): Promise<string> {
  return simulate({ nodes: 1, config, scripts: { who, 'who.test': who } }, async (cluster) => {
    const keys = { ann: null, bob: null }
    for (const name of 'auth' in config ? [] : Object.keys(keys)) {
      keys[name] = (await cluster.admin('POST /keys', { name, roles: ['client'] })).key
      await cluster.must(keys[name], 'PUT /credentials/token?personal=true', { value: `token-of-${name}` })
    }
    const rows = [`${''.padEnd(31)}${columns}`]
    for (const [kind, [entry, allowed]] of Object.entries(kinds)) {
      for (const isolation of only === undefined || only.test(kind) ? allowed : []) {
        const name = `s${rows.length}`
        await cluster.admin('POST /servers', { name, isolation, ...complete(entry) })
        await cluster.serverWhen(name, ({ isServing }) => isServing)
        rows.push(`${kind.padEnd(20)}${isolation.padEnd(11)}${await rowOf(cluster, keys, name)}`)
        await cluster.admin(`DELETE /servers/${name}`)
      }
    }
    return rows.join('\n')
  })
}

it('sends each kind of caller to the recorded process', { timeout: 240_000 }, async () => {
  const asWritten = (entry: object): object => entry
  const tables = {
    'With authentication': await tableOf({}, asWritten),
    'With personal credentials': await tableOf({}, withAccount, /^(?!one volume)/),
    'Without authentication': await tableOf({ auth: {} }, asWritten),
  }
  const text = Object.entries(tables).map(([title, table]) => `\n${title}\n\n${table}\n`)
  await expect(legend + text.join('')).toMatchFileSnapshot('owners.txt')
})
