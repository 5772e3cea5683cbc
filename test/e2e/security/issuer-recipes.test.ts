/** An MCP client that knows only the URL signs in to a node that has one of the manual's blocks for an issuer. */
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { providers, recipeFor, startStandIn } from '../../features/security/sign-in/stand-ins.ts'
import { modernRequest } from '../modern-client.ts'
import { oauthClient } from './oauth-client.ts'

/** Only a name: the client sends every request to the node. */
const publicUrl = 'https://mcp.example.org'

it.each(Object.keys(providers))(
  'signs an MCP client in, and refreshes its token, at a stand-in for %s',
  async (name) => {
    const { auth } = recipeFor(name, await startStandIn(providers[name]))
    const cluster = await startLocalCluster({ nodes: 1, config: { auth, http: { publicUrl } } })
    onTestFinished(async () => void (await cluster.stop()))
    const client = oauthClient(() => cluster.nodes, publicUrl)
    const { submit, proof } = await client.open()
    const { location, cookie } = await submit({ choice: 'issuer' })
    const callback = (await fetch(location, { redirect: 'manual' })).headers.get('location')
    const code = (await client.request(callback, { headers: { cookie } })).location.searchParams.get('code')
    const { body: first } = await client.post('/oauth/token', { grant_type: 'authorization_code', code, ...proof })
    const refresh = { grant_type: 'refresh_token', client_id: proof.client_id, refresh_token: first.refresh_token }
    const { body: second } = await client.post('/oauth/token', refresh)
    const headers = { authorization: `Bearer ${second.access_token}` }
    expect(await modernRequest(cluster.node('n1').mcpUrl, 'tools/list', {}, { headers })).toMatchObject({ status: 200 })
  },
)
