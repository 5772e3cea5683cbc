/** API keys: list, create and revoke. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { route } from '../../client/router.ts'
import { identity } from '../../client/session.ts'
import { ActionButton, Field } from '../../components/forms.tsx'
import { Card, Page, Tags } from '../../components/layout.tsx'
import { NewSecret } from '../../components/secret.tsx'
import { Badge, Empty, Loaded } from '../../components/status.tsx'
import { actionsColumn, CursorPager, pageSize, Table } from '../../components/table.tsx'
import { formatDate, missing, optional } from '../../core/format.ts'
import { LifetimeField } from './lifetime.tsx'

export function KeysPage(): VNode {
  const query = useQuery('key.list', { limit: pageSize, after: route.value.parameters.after }, { events: /^access-/ })
  const [created, setCreated] = useState<Output<'key.create'> | null>(null)
  const isOn = identity.value?.authentication === true
  const empty = (
    <Empty title={isOn ? 'No API keys' : 'Authentication is off'}>
      {!isOn && (
        <>
          To turn it on, add an admin key under <code>auth.apiKeys</code> in the configuration.
        </>
      )}
    </Empty>
  )
  return (
    <Page
      title="API keys"
      summary="Keys for people and programs. A change takes effect on all nodes."
      actions={isOn && created === null && <CreateKey onDone={setCreated} />}
    >
      {created && (
        <NewSecret title={`New key ${created.name}`} secret={created.key} onDismiss={() => setCreated(null)} />
      )}
      <Card title="Keys">
        <Loaded query={query}>
          {({ keys }) => (
            <Table
              rows={keys}
              keyOf={({ name, source, createdAt, status }) => `${name} ${source} ${createdAt} ${status}`}
              empty={empty}
              columns={{
                Key: ({ name }) => <span class="name">{name}</span>,
                Status: ({ status }) => <Badge state={status} />,
                Roles: ({ roles }) => <Tags tags={roles} />,
                Created: ({ source, createdAt }) => (source === 'file' ? 'in a file' : optional(createdAt, formatDate)),
                By: ({ createdBy }) => createdBy || missing,
                Expires: ({ expiresAt }) => (expiresAt === null ? 'never' : formatDate(expiresAt)),
                ...actionsColumn<(typeof keys)[number]>(
                  ['key.revoke'],
                  ({ name, status }) => status !== 'revoked' && <RevokeKey name={name} />,
                ),
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
    </Page>
  )
}

function CreateKey({ onDone }: { onDone: (created: Output<'key.create'>) => void }): VNode {
  return (
    <ActionButton
      operation="key.create"
      label="Create key"
      variant="primary"
      done="Key created"
      onDone={onDone}
      input={({ name = '', roles = '', lifetime }) => ({
        name: name.trim(),
        roles: roles.split(',').flatMap((role) => role.trim() || []),
        expiresInMs: lifetime ? Number(lifetime) : undefined,
      })}
    >
      <Field label="Name" hint="Identifies the caller in the audit log.">
        <input name="name" required />
      </Field>
      <Field label="Roles" hint="client, viewer, operator, admin or your own roles, separated by commas.">
        <input name="roles" required placeholder="client" />
      </Field>
      <LifetimeField options={['Never', '1 day', '7 days', '30 days', '90 days', '1 year']} />
    </ActionButton>
  )
}

function RevokeKey({ name }: { name: string }): VNode {
  return (
    <ActionButton
      operation="key.revoke"
      input={() => ({ name })}
      label="Revoke"
      subject={name}
      variant="danger"
      done={({ unconfirmed }) =>
        unconfirmed.length === 0
          ? 'Key revoked'
          : `Key revoked. ${unconfirmed.join(', ')} may accept it until they reach the leader again.`
      }
    >
      Whoever uses this key loses access at once. This cannot be undone.
      {`key:${name}` === identity.value?.principal && <strong>You are signed in with this key.</strong>}
    </ActionButton>
  )
}
