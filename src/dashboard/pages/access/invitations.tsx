/** Invitations: create, list and revoke. */
import type { VNode } from 'preact'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { ActionButton } from '../../components/forms.tsx'
import { Card, Tags } from '../../components/layout.tsx'
import { NewSecret } from '../../components/secret.tsx'
import { Badge, Notice } from '../../components/status.tsx'
import { actionsColumn, Table } from '../../components/table.tsx'
import { formatDate } from '../../core/format.ts'
import { LifetimeField } from './lifetime.tsx'
import { Holdings, PersonFields, personOf } from './person.tsx'

type Invited = Output<'invitation.create'>

export function Invite({ onDone }: { onDone: (invited: Invited) => void }): VNode {
  return (
    <ActionButton
      operation="invitation.create"
      label="Invite"
      variant="primary"
      done="Invitation created"
      onDone={onDone}
      input={(values) => ({ ...personOf(values), expiresInMs: Number(values.lifetime) })}
    >
      You get a link to send. Whoever has it can exchange it for a key, once.
      <PersonFields />
      <LifetimeField options={['7 days', '1 hour', '1 day', '30 days']} />
    </ActionButton>
  )
}

export function NewLink({ invited, onDismiss }: { invited: Invited; onDismiss: () => void }): VNode {
  const { name, link, expiresAt, replaced, takesOver, declines, warnings } = invited
  return (
    <NewSecret title={`Invitation for ${name}`} label="Link" secret={link} onDismiss={onDismiss}>
      <p>
        Send it to {name} alone. It works once, until {formatDate(expiresAt)}.{' '}
        {replaced && 'The earlier link no longer works.'}
      </p>
      <Holdings title="The key will take over" holdings={takesOver} />
      <Holdings title="The key gets nothing of what an earlier one has left" holdings={declines} />
      {warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {warning}
        </Notice>
      ))}
    </NewSecret>
  )
}

/** Shows nothing unless there are invitations that nobody has accepted. The others appear as keys. */
export function Invitations(): VNode | null {
  const { invitations = [], next } = useQuery('invitation.list', { limit: 1000 }, { events: /^access-/ }).data ?? {}
  const open = invitations.filter(({ status }) => status !== 'accepted')
  if (open.length === 0) return null
  return (
    <Card title="Invitations" actions={next !== undefined && <small>"quorate invite --list" shows more</small>}>
      <Table
        rows={open}
        keyOf={({ name }) => name}
        columns={{
          Name: ({ name }) => <span class="name">{name}</span>,
          Status: ({ status }) => <Badge state={status} />,
          Roles: ({ roles }) => <Tags tags={roles} />,
          By: ({ createdBy }) => createdBy,
          Expires: ({ expiresAt }) => formatDate(expiresAt),
          ...actionsColumn<(typeof open)[number]>(['invitation.revoke'], ({ name }) => (
            <ActionButton
              operation="invitation.revoke"
              input={() => ({ name })}
              label="Revoke"
              subject={`the invitation of ${name}`}
              variant="danger"
              done="Invitation revoked"
            >
              Its link stops working at once.
            </ActionButton>
          )),
        }}
      />
    </Card>
  )
}
