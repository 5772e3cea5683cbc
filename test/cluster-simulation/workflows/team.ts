/** A simulated cluster with a key for each kind of person around a workflow, and a server that records its calls. */
import { sign } from '@octokit/webhooks-methods'
import { adminKey, simulate } from '../world/cluster.ts'

const people = {
  ana: 'operator',
  bo: 'operator',
  cy: 'client',
  vi: 'viewer',
  fay: 'finance',
  ned: 'narrow',
  gus: 'desk',
}
const roles = {
  finance: { tools: ['s__note'] },
  narrow: { tools: ['workflows__w', 's__note'] },
  desk: { groups: ['desk'] },
}

export const note = (text) => ({ tool: 's__note', arguments: { text } })

export function withTeam({ nodes = 1, config = {}, server = {} }, scenario) {
  const notes = []
  const tools = {
    note: ({ text }) => (notes.push(text), 'noted'),
    guard: (seen) => JSON.stringify({ decision: JSON.stringify(seen).includes('classified') ? 'deny' : 'allow' }),
  }
  const auth = { roles, apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }] }
  const sections = { auth, mcpServers: { s: { command: 's', ...server } }, ...config }
  return simulate({ nodes, config: sections, scripts: { s: () => ({ tools }) } }, async (cluster) => {
    const keys = { admin: adminKey }
    for (const [name, role] of Object.entries(people))
      keys[name] = (await cluster.admin('POST /keys', { name, roles: [role] })).key
    const send = (who, route, body?, options?) => cluster.send(keys[who], route, body, options)
    const must = (who, route, body?, options?) => cluster.must(keys[who], route, body, options)
    const toolsOf = async (who) => (await must(who, 'GET /tools')).tools.map(({ name }) => name)
    const listed = (tool) => cluster.waitFor(tool, async () => (await toolsOf('admin')).includes(tool))
    await listed('s__note')

    async function reach(id, status) {
      let run
      const isReached = async () => (run = await cluster.admin(`GET /runs/${id}`)).status === status
      await cluster.waitFor(() => `${status}: ${JSON.stringify(run)}`, isReached)
      return run
    }
    const runs = async () => (await cluster.admin('GET /runs')).runs
    await scenario({ cluster, keys, notes, send, must, toolsOf, listed, reach, runs })
  })
}

/** The signer works in another thread, which virtual time does not wait for. So sign before the simulation starts. */
export async function signedByGitHub(secret: string, payload: object | string, headers = {}) {
  const body = typeof payload === 'string' ? payload : JSON.stringify(payload)
  return { body, headers: { 'x-github-event': 'push', 'x-hub-signature-256': await sign(secret, body), ...headers } }
}
