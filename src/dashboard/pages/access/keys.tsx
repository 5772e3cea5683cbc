/** API keys: list, create, change, rotate and revoke. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { call, rotateOwnKey } from '../../client/api.ts'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { route } from '../../client/router.ts'
import { identity, may, ownKeyName } from '../../client/session.ts'
import { ActionButton, Dialog, DialogButton, Field, toast, type FormValues } from '../../components/forms.tsx'
import { Card, Page, Tags } from '../../components/layout.tsx'
import { NewSecret } from '../../components/secret.tsx'
import { Badge, Empty, Loaded, Notice } from '../../components/status.tsx'
import { actionsColumn, CursorPager, pageSize, Table } from '../../components/table.tsx'
import { formatDate, missing, optional } from '../../core/format.ts'
import { Invitations, Invite, NewLink } from './invitations.tsx'
import { LifetimeField } from './lifetime.tsx'
import { ChangeRoles, Holdings, lagging, PersonFields, personOf } from './person.tsx'
import { ChangePreview } from '../../components/consequences.tsx'

export function KeysPage(): VNode {
  const query = useQuery('key.list', { limit: pageSize, after: route.value.parameters.after }, { events: /^access-/ })
  const [created, setCreated] = useState<Output<'key.create'> | Output<'key.rotate'> | null>(null)
  const [invited, setInvited] = useState<Output<'invitation.create'> | null>(null)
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
      actions={
        isOn &&
        created === null &&
        invited === null && (
          <>
            <Invite onDone={setInvited} />
            <CreateKey onDone={setCreated} />
          </>
        )
      }
    >
      {created && (
        <NewSecret title={`New key ${created.name}`} secret={created.key} onDismiss={() => setCreated(null)} />
      )}
      {created && 'overlapEndsAt' in created && <Remedy rotated={created} />}
      {created &&
        'takesOver' in created &&
        created.warnings?.map((warning) => (
          <Notice key={warning} tone="warn">
            {warning}
          </Notice>
        ))}
      {invited && <NewLink invited={invited} onDismiss={() => setInvited(null)} />}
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
                  ['key.rotate', 'key.revoke'],
                  ({ name, roles, status, source }) => (
                    <>
                      {status === 'active' && source === 'api' && <ChangeRoles name={name} roles={roles} />}
                      {status === 'active' && source === 'api' && (may('key.create') || name === ownKeyName()) && (
                        <RotateKey name={name} onDone={setCreated} />
                      )}
                      {status !== 'revoked' && <RevokeKey name={name} />}
                    </>
                  ),
                ),
              }}
            />
          )}
        </Loaded>
        <CursorPager next={query.data?.next} />
      </Card>
      {isOn && <Invitations />}
    </Page>
  )
}

function CreateKey({ onDone }: { onDone: (created: Output<'key.create'>) => void }): VNode {
  return (
    <ActionButton
      operation="key.create"
      label="Create key"
      done="Key created"
      onDone={onDone}
      input={(values) => ({ ...personOf(values), expiresInMs: values.lifetime ? Number(values.lifetime) : undefined })}
    >
      <PersonFields />
      <LifetimeField options={['Never', '1 day', '7 days', '30 days', '90 days', '1 year']} />
    </ActionButton>
  )
}

export function RotateKey(props: {
  name: string
  label?: string
  onDone: (rotated: Output<'key.rotate'>) => void
}): VNode {
  const { name, label = 'Rotate', onDone } = props
  const rotate = async ({ overlap, endGrants }: FormValues): Promise<void> => {
    const input = { name, overlapMs: Number(overlap), endGrants: endGrants !== undefined }
    const rotated = await (name === ownKeyName() ? rotateOwnKey(input) : call('key.rotate', input))
    toast.value = `Key rotated${lagging(rotated.unconfirmed)}`
    onDone(rotated)
  }
  return (
    <DialogButton needs="key.rotate" label={label}>
      <Dialog title={`Rotate ${name}`} label="Rotate" onSubmit={rotate}>
        The key gets a new secret. Its processes, files, accounts and runs stay.
        <Field label="The old secret ends">
          <select name="overlap">
            <option value={0}>at once</option>
            <option value={3_600_000}>in an hour</option>
            <option value={86_400_000}>in a day</option>
          </select>
        </Field>
        <label>
          <input type="checkbox" name="endGrants" /> The key has leaked: also end what it has left pending
        </label>
      </Dialog>
    </DialogButton>
  )
}

export function Remedy({ rotated }: { rotated: Output<'key.rotate'> }): VNode {
  return (
    <>
      <Holdings title="Ended" holdings={rotated.ended} />
      <Holdings title="These stay, so check them" holdings={rotated.stays} />
      <Holdings title="Only the audit log shows whether it made these" holdings={rotated.unattributed} />
      {rotated.warnings?.map((warning) => (
        <p key={warning}>Warning: {warning}.</p>
      ))}
    </>
  )
}

function RevokeKey({ name }: { name: string }): VNode {
  return (
    <ActionButton
      operation="key.revoke"
      input={({ force }) => ({ name, force: force === undefined ? undefined : true })}
      label="Revoke"
      subject={name}
      variant="danger"
      done={({ unconfirmed }) => `Key revoked${lagging(unconfirmed)}`}
    >
      Whoever uses this key loses access at once. This cannot be undone.
      <Consequences name={name} />
      <ChangePreview change={{ keys: { [name]: null } }} />
      {name === ownKeyName() && <strong>You are signed in with this key.</strong>}
    </ActionButton>
  )
}

function Consequences({ name }: { name: string }): VNode {
  const { deletes, leaves = [], made = [], isLastAdmin } = useQuery('key.holdings', { name }).data ?? {}
  return (
    <>
      <Holdings title="This deletes" holdings={deletes} />
      <Holdings title="It leaves behind" holdings={[...leaves, ...made]} />
      {isLastAdmin && (
        <label>
          <input type="checkbox" name="force" required /> This is the last admin key. Revoke it anyway.
        </label>
      )}
    </>
  )
}
