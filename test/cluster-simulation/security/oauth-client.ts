/** An MCP client at the authorization server of a simulated cluster, whose `http.publicUrl` is `publicUrl`. */
import { createHash } from 'node:crypto'

export const publicUrl = 'http://127.0.0.1'
const redirect_uri = 'http://127.0.0.1:1/callback'
const verifier = 'v'.repeat(43)

export function authorize(cluster, client_id: string, more = {}) {
  const code_challenge = createHash('sha256').update(verifier).digest('base64url')
  const query = {
    response_type: 'code',
    client_id,
    redirect_uri,
    code_challenge,
    code_challenge_method: 'S256',
    ...more,
  }
  return cluster.fetch(`/oauth/authorize?${new URLSearchParams(query).toString()}`)
}

export async function signIn(cluster, key: string, more = {}) {
  const post = (path, fields, headers = {}) =>
    cluster.fetch(path, {
      method: 'POST',
      headers: { 'content-type': 'application/x-www-form-urlencoded', ...headers },
      body: new URLSearchParams(fields).toString(),
    })
  const body = JSON.stringify({
    client_name: 'Editor',
    redirect_uris: [redirect_uri],
    token_endpoint_auth_method: 'none',
  })
  const { client_id } = JSON.parse((await cluster.fetch('/oauth/register', { method: 'POST', body })).text)
  await cluster.time.sleep(500)
  const page = await authorize(cluster, client_id, more)
  const [, ticket] = /name="ticket" value="([^"]+)"/.exec(page.text)
  const { headers } = await post(
    '/oauth/authorize',
    { ticket, choice: 'key', key },
    { cookie: page.cookies.join('; ') },
  )
  const exchange = async (fields) => JSON.parse((await post('/oauth/token', { client_id, ...fields })).text)
  const code = new URL(headers['location']).searchParams.get('code')
  return {
    clientId: client_id,
    tokens: await exchange({ grant_type: 'authorization_code', code, code_verifier: verifier }),
    refresh: ({ refresh_token }) => exchange({ grant_type: 'refresh_token', refresh_token }),
  }
}

export async function isAccepted(cluster, { access_token }): Promise<boolean> {
  return (
    (await cluster.fetch('/mcp', { method: 'DELETE', headers: { authorization: `Bearer ${access_token}` } })).status !==
    401
  )
}
