/**
 * An OAuth client and its user's browser, step by step. Each request goes to the next node, as behind a load balancer.
 */
import { createHash, randomBytes } from 'node:crypto'
import { submitSignIn } from '../sign-in-issuer.ts'

export const publicUrl = 'http://127.0.0.1/gw'
export const redirectUri = 'http://127.0.0.1:1/callback'

export function oauthClient(nodes: () => readonly { url: string }[], base = publicUrl) {
  let turn = 0
  /** `url` is a path, or a URL below the public one. */
  async function request(url: string, init: RequestInit = {}, node = nodes()[turn++ % nodes().length]) {
    const response = await fetch(node.url + url.replace(base, ''), { redirect: 'manual', ...init })
    const { status, headers } = response
    const text = await response.text()
    const cookie = headers
      .getSetCookie()
      .map((each) => each.split(';')[0])
      .join('; ')
    const location = headers.has('location') ? new URL(headers.get('location')) : undefined
    return { status, headers, text, cookie, location, body: text.startsWith('{') ? JSON.parse(text) : null }
  }
  const post = (path, fields, headers = {}, node?) =>
    request(path, { method: 'POST', headers, body: formOf(fields) }, node)
  const register = (metadata = {}) =>
    request('/oauth/register', {
      method: 'POST',
      body: JSON.stringify({
        client_name: 'Test',
        redirect_uris: [redirectUri],
        token_endpoint_auth_method: 'none',
        ...metadata,
      }),
    })

  /** Opens the consent page. */
  async function open(fields = {}) {
    const client_id = fields['client_id'] ?? (await register()).body.client_id
    const code_verifier = randomBytes(32).toString('base64url')
    const query = formOf({
      response_type: 'code',
      client_id,
      redirect_uri: redirectUri,
      state: 'a b&c',
      code_challenge: createHash('sha256').update(code_verifier).digest('base64url'),
      code_challenge_method: 'S256',
      resource: `${base}/mcp`,
      ...fields,
    })
    return { ...(await openUrl(`/oauth/authorize?${query.toString()}`)), proof: { client_id, code_verifier } }
  }

  async function openUrl(url: string) {
    const page = await request(url)
    const ticket = /name="ticket" value="([^"]+)"/.exec(page.text)?.[1]
    return {
      ...page,
      submit: (form, headers = { cookie: page.cookie }) => post('/oauth/authorize', { ticket, ...form }, headers),
    }
  }

  /** Returns the fields of the token request. */
  async function authorize(as: { key: string } | { user: string }, fields = {}) {
    const { submit, proof } = await open(fields)
    let answer = await submit('key' in as ? { choice: 'key', ...as } : { choice: 'issuer' })
    if ('user' in as)
      answer = await request(await submitSignIn(answer.location.href, as.user), { headers: { cookie: answer.cookie } })
    if (answer.location === undefined) throw new Error(answer.text)
    return { grant_type: 'authorization_code', code: answer.location.searchParams.get('code'), ...proof }
  }

  async function connect(as: { key: string } | { user: string }, fields = {}) {
    const { client_id, ...form } = await authorize(as, fields)
    const { body } = await post('/oauth/token', { client_id, ...form })
    const refresh = (refresh_token = body.refresh_token, more = {}) =>
      post('/oauth/token', { grant_type: 'refresh_token', client_id, refresh_token, ...more })
    return { ...body, client_id, refresh }
  }
  return { request, post, register, open, openUrl, authorize, connect }
}

function formOf(fields: object) {
  return new URLSearchParams(Object.entries(fields).filter(([, value]) => value !== undefined))
}
