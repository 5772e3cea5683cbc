/** A login to a server with the user's own account. The browser visits the server's issuer and returns to this page. */
import { signal } from '@preact/signals'
import { call } from './api.ts'
import { announceChange } from './live.ts'
import { basePath, storedSignal } from './storage.ts'

type Pending = { readonly name: string; readonly ticket: string; readonly state: string; readonly hash: string }

const pending = storedSignal('sessionStorage', 'connect')

/** The login that the browser has just returned from. */
export const returnedLogin = signal<{ readonly server: string; readonly error?: Error; readonly isDone?: true } | null>(
  null,
)

export async function beginConnect(name: string): Promise<void> {
  const { authorizationUrl, ticket } = await call('server.login', {
    name,
    redirectUri: `${location.origin}${basePath}/`,
  })
  const { protocol, searchParams } = new URL(authorizationUrl)
  // The address comes from the server's metadata, and a `javascript:` URL would run in this page.
  if (protocol !== 'https:' && protocol !== 'http:')
    throw new Error('The server named a login page that is not a web address.')
  pending.value = JSON.stringify({
    name,
    ticket,
    state: searchParams.get('state') ?? '',
    hash: location.hash,
  } satisfies Pending)
  location.assign(authorizationUrl)
}

/** Does nothing unless the issuer has just returned from a login that this tab began. */
export async function completeConnect(): Promise<void> {
  const begun = JSON.parse(pending.peek() || 'null') as Pending | null
  if (begun === null || new URLSearchParams(location.search).get('state') !== begun.state) return
  const { name, ticket, hash } = begun
  const callbackUrl = location.href
  pending.value = ''
  history.replaceState(null, '', location.pathname + hash)
  dispatchEvent(new HashChangeEvent('hashchange'))
  returnedLogin.value = { server: name }
  returnedLogin.value = await call('server.authorize', { name, ticket, callbackUrl }).then(
    () => ({ server: name, isDone: true }),
    (error: Error) => ({ server: name, error }),
  )
  announceChange()
}
