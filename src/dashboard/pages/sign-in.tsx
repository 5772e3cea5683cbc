/** Offers sign-in at the issuer, if the cluster has one, and asks for an API key or a token. */
import type { VNode } from 'preact'
import { Field, Form } from '../components/forms.tsx'
import { Icon } from '../components/icon.tsx'
import { ErrorNotice, Notice } from '../components/status.tsx'
import { call } from '../client/api.ts'
import { useAction, useQuery } from '../client/query.ts'
import { apiKey, identity, signInReason } from '../client/session.ts'
import { beginSignIn } from '../client/sign-in.ts'

export function SignIn(): VNode {
  const action = useAction()
  const issuer = useQuery('login.show', {}).data?.issuer
  const signInAtIssuer = (): Promise<void> => {
    signInReason.value = ''
    return beginSignIn()
  }
  return (
    <main class="centered">
      <div class="brand">
        <Icon name="cluster" />
        Quorate
      </div>
      <div class="card">
        <Form onSubmit={({ key = '' }) => action.run(() => signIn(key))}>
          <h1>Sign in</h1>
          {issuer && (
            <button
              type="button"
              class="primary"
              aria-disabled={action.isBusy}
              onClick={() => action.run(signInAtIssuer)}
            >
              Sign in with {/^https?:\/\/([^/]+)/.exec(issuer)?.[1] ?? issuer}
            </button>
          )}
          <Field label="API key or token" hint="It is kept in this tab until you sign out or close the tab.">
            <input name="key" type="password" autocomplete="current-password" required autofocus />
          </Field>
          {!isSecureContext && (
            <Notice tone="warn">This connection is not encrypted. Others on the network can read the key.</Notice>
          )}
          {signInReason.value ? <Notice tone="bad">{signInReason.value}</Notice> : <ErrorNotice error={action.error} />}
          <button class={issuer ? undefined : 'primary'} aria-disabled={action.isBusy}>
            Sign in
          </button>
          <small>
            Ask an administrator for an invitation. After <code>quorate connect</code>, get your key with{' '}
            <code>quorate key print</code>.
          </small>
        </Form>
      </div>
    </main>
  )
}

async function signIn(pasted: string): Promise<void> {
  const key = pasted.trim().replace(/^Bearer\s+/i, '')
  signInReason.value = ''
  if (!/^[ -~]+$/.test(key)) throw new Error('A key has only printable ASCII characters. Copy it again.')
  apiKey.value = key
  identity.value = await call('auth.whoami', {})
  signInReason.value = null
}
