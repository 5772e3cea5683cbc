/** Sign-in at the cluster's issuer. The node is the OAuth client; this page only sends the browser there and back. */
import { signal } from '@preact/signals'
import { call } from './api.ts'
import { keepTokens, renewal, signInReason, signOut } from './session.ts'
import { basePath, storedSignal } from './storage.ts'

type Pending = { readonly ticket: string; readonly state: string; readonly hash: string }

const pending = storedSignal('sessionStorage', 'sign-in')
export const isCompletingSignIn = signal(false)

export async function beginSignIn(): Promise<void> {
  const { authorizationUrl, ticket } = await call('login.begin', { redirectUri: `${location.origin}${basePath}/` })
  const state = new URL(authorizationUrl).searchParams.get('state') ?? ''
  pending.value = JSON.stringify({ ticket, state, hash: location.hash } satisfies Pending)
  location.assign(authorizationUrl)
}

/** Does nothing unless the issuer has just returned from a sign-in that this tab began. */
export async function completeSignIn(): Promise<void> {
  const begun = JSON.parse(pending.peek() || 'null') as Pending | null
  if (begun === null || new URLSearchParams(location.search).get('state') !== begun.state) return
  const callbackUrl = location.href
  pending.value = ''
  history.replaceState(null, '', location.pathname + begun.hash)
  dispatchEvent(new HashChangeEvent('hashchange'))
  isCompletingSignIn.value = true
  try {
    keepTokens(await call('login.finish', { ticket: begun.ticket, callbackUrl }))
  } catch (error) {
    signInReason.value = `The sign-in failed: ${(error as Error).message}`
  }
  isCompletingSignIn.value = false
}

/** Signs out at once, and then asks the issuer to revoke the refresh token. */
export function endSession(): void {
  const session = renewal()?.session
  signOut()
  if (session) void call('login.end', { session }).catch(() => undefined)
}
