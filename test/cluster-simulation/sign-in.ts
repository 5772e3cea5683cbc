/** An MCP client's sign-in at the cluster's authorization server, with the user's consent. */
import { createHash } from 'node:crypto'
import type { Stage } from './stage.ts'

export const publicUrl = 'http://127.0.0.1/gw'
const redirect_uri = 'http://127.0.0.1:1/callback'

/** Resolves with the access token, or with undefined if a step has failed. */
export async function grantTo(stage: Stage, key: string, path: string): Promise<string | undefined> {
  const { cluster } = stage
  const send = (url, options) => cluster.fetch(url, { timeoutMs: 10_000, ...options }, stage.entrance())
  const post = (url, fields, headers = {}) =>
    send(url, {
      method: 'POST',
      headers: { 'content-type': 'application/x-www-form-urlencoded', ...headers },
      body: new URLSearchParams(fields).toString(),
    })
  try {
    const metadata = { client_name: 'Simulated', redirect_uris: [redirect_uri], token_endpoint_auth_method: 'none' }
    const { client_id } = JSON.parse(
      (await send('/oauth/register', { method: 'POST', body: JSON.stringify(metadata) })).text,
    )
    const code_verifier = cluster.random.bytes(32).toString('base64url')
    const query = new URLSearchParams({
      response_type: 'code',
      client_id,
      redirect_uri,
      code_challenge: createHash('sha256').update(code_verifier).digest('base64url'),
      code_challenge_method: 'S256',
      resource: `${publicUrl}${path}`,
    })
    const page = await send(`/oauth/authorize?${query.toString()}`, {})
    const [, ticket] = /name="ticket" value="([^"]+)"/.exec(page.text)
    const consent = await post('/oauth/authorize', { ticket, choice: 'key', key }, { cookie: page.cookies.join('; ') })
    const code = new URL(consent.headers['location']).searchParams.get('code')
    const tokens = await post('/oauth/token', { grant_type: 'authorization_code', client_id, code, code_verifier })
    return JSON.parse(tokens.text).access_token
  } catch {
    return undefined
  }
}
