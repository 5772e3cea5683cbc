/** Finds out who the user is, then shows the sign-in form or the dashboard. */
import type { VNode } from 'preact'
import { useEffect } from 'preact/hooks'
import { Loaded } from './components/status.tsx'
import { useQuery } from './client/query.ts'
import { identity, signInReason } from './client/session.ts'
import { isCompletingSignIn } from './client/sign-in.ts'
import { route } from './client/router.ts'
import { InvitationPage } from './pages/access/invitation.tsx'
import { SignIn } from './pages/sign-in.tsx'
import { Shell } from './shell.tsx'

export function App(): VNode {
  if (isCompletingSignIn.value)
    return (
      <main class="centered">
        <h1>Signing in…</h1>
      </main>
    )
  if (route.value.section === 'invite') return <InvitationPage />
  return signInReason.value === null ? <Session /> : <SignIn />
}

function Session(): VNode {
  const whoami = useQuery('auth.whoami', {}, { everyMs: 15_000, events: /^access-/ })
  useEffect(() => void (identity.value = whoami.data ?? identity.value), [whoami.data])
  if (identity.value !== null) return <Shell />
  return (
    <main class="centered">
      <h1>Quorate</h1>
      <Loaded query={whoami}>{() => null}</Loaded>
    </main>
  )
}
