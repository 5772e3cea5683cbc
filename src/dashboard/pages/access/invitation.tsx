/** Where an invitation's link leads. Opening it uses nothing up, so the preview of a chat program does no harm. */
import type { VNode } from 'preact'
import { useMemo } from 'preact/hooks'
import { call } from '../../client/api.ts'
import { useAction, useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { apiKey, drawKey, issuedKey, signInReason, signOut } from '../../client/session.ts'
import { Icon } from '../../components/icon.tsx'
import { Code } from '../../components/layout.tsx'
import { ErrorNotice, Loaded, Notice } from '../../components/status.tsx'
import { formatDate } from '../../core/format.ts'

export function InvitationPage(): VNode {
  const token = route.value.id.split('.', 2).join('.')
  const query = useQuery('invitation.preview', { token })
  const action = useAction()
  const newKey = useMemo(drawKey, [token])
  const accept = async (): Promise<void> => {
    const { key } = await call('invitation.accept', { token, newKey })
    signOut()
    apiKey.value = issuedKey.value = key
    signInReason.value = null
    location.replace(link('setup'))
  }
  return (
    <main class="centered">
      <div class="brand">
        <Icon name="cluster" />
        Quorate
      </div>
      <div class="card stack padded">
        <h1>Your invitation</h1>
        <Loaded query={query}>
          {({ name, roles, createdBy, expiresAt }) => (
            <>
              <p>
                {createdBy} invites you as <strong>{name}</strong> ({roles.join(', ')}). The link works once, until{' '}
                {formatDate(expiresAt)}.
              </p>
              <p>Set up all your clients with one command:</p>
              <Code value={`quorate connect ${location.href}`} />
              <p>Or get your key here, with the steps for each client.</p>
              {!isSecureContext && (
                <Notice tone="warn">This connection is not encrypted. Others on the network can read the key.</Notice>
              )}
              <ErrorNotice error={action.error} />
              <button type="button" class="primary" aria-disabled={action.isBusy} onClick={() => action.run(accept)}>
                Get my key
              </button>
            </>
          )}
        </Loaded>
        {query.error && <a href={link('')}>Sign in with a key</a>}
      </div>
    </main>
  )
}
