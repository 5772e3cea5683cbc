/** Shared credentials: list, set and delete. The node never returns a value. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { ApiError, call } from '../../client/api.ts'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { link, route } from '../../client/router.ts'
import { identity, may } from '../../client/session.ts'
import { ActionButton, Dialog, DialogButton, Field, toast, type FormValues } from '../../components/forms.tsx'
import { Card, Page } from '../../components/layout.tsx'
import { Badge, Empty, Loaded } from '../../components/status.tsx'
import { actionsColumn, CursorPager, pageSize, Table } from '../../components/table.tsx'
import { formatTime, missing, optional } from '../../core/format.ts'
import { listOf, stringOf } from '../../core/json.ts'

type Credential = Output<'credential.list'>['credentials'][number]

const referenceTo = (name: string): string => `\${credential:${name}}`

/** Only an admin may change what another principal has set. */
const mayChange = ({ owner, status }: Credential): boolean =>
  status === 'missing' || owner === identity.value?.principal || may('key.create')

export function CredentialsPage(): VNode {
  const query = useQuery('credential.list', { limit: pageSize, after: route.value.parameters.after })
  const add = (
    <DialogButton needs="credential.set" label="Add credential" variant="primary">
      <ValueDialog />
    </DialogButton>
  )
  const empty = (
    <Empty title="No credentials">
      A server's definition refers to one as <code>{referenceTo('NAME')}</code>.
    </Empty>
  )
  return (
    <Page title="Credentials" summary="Secrets for servers. They are stored encrypted, and never shown." actions={add}>
      <Card title="Shared credentials">
        <Loaded query={query}>
          {({ credentials }) => (
            <Table
              rows={credentials.filter(({ personal }) => !personal)}
              keyOf={({ name }) => name}
              empty={empty}
              columns={{
                Credential: ({ name }) => <span class="name">{name}</span>,
                Status: ({ status }) => <Badge state={status} tone={status === 'set' ? 'good' : 'bad'} />,
                'Used by': ({ servers }) => (servers.length > 0 ? <ServerLinks servers={servers} /> : missing),
                'Set by': ({ owner }) => owner ?? missing,
                'Set at': ({ setAt }) => optional(setAt, formatTime),
                ...actionsColumn<Credential>(
                  ['credential.set', 'credential.delete'],
                  (credential) => mayChange(credential) && <Actions credential={credential} />,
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

function ServerLinks({ servers }: { servers: readonly string[] }): VNode {
  return (
    <span class="chips">
      {servers.map((server) => (
        <a key={server} class="chip" href={link('servers', server)}>
          {server}
        </a>
      ))}
    </span>
  )
}

function Actions({ credential }: { credential: Credential }): VNode {
  const { name, status, servers } = credential
  return (
    <>
      <DialogButton needs="credential.set" label={status === 'set' ? 'Replace' : 'Set'}>
        <ValueDialog credential={credential} />
      </DialogButton>
      {status === 'set' && (
        <ActionButton
          operation="credential.delete"
          input={() => ({ name })}
          label="Delete"
          subject={name}
          variant="danger"
          done="Credential deleted"
        >
          {servers.length > 0 && `These servers stop until it is set again: ${servers.join(', ')}. `}
          The value cannot be recovered.
        </ActionButton>
      )}
    </>
  )
}

function ValueDialog({ credential }: { credential?: Credential }): VNode {
  const [ifSetAt] = useState(credential?.setAt ?? 0)
  // Not null while the value is entered in a text area, which starts with this text.
  const [lines, setLines] = useState<string | null>(null)
  // Servers that another principal defined get the value only if the user names them.
  const [unconfirmed, setUnconfirmed] = useState<readonly string[]>([])
  const save = async ({ name = credential?.name ?? '', value = '', confirmed }: FormValues): Promise<void> => {
    const servers = confirmed ? [...unconfirmed] : undefined
    await call('credential.set', { name: name.trim(), value, servers, ifSetAt }).catch((cause: unknown) => {
      if (!(cause instanceof ApiError) || cause.details.servers === undefined) throw cause
      setUnconfirmed(listOf(cause.details.servers).map(stringOf))
      throw new Error('Someone else gave this credential to servers. Check their definitions, then confirm.', { cause })
    })
    toast.value = 'Credential saved'
  }
  const toggle = (
    <button type="button" class="link" onClick={() => setLines(lines === null ? '' : null)}>
      <small>{lines === null ? 'Several lines' : 'One line'}</small>
    </button>
  )
  // A password field would join the lines of a pasted key file.
  const keepLines = (event: ClipboardEvent): void => {
    const text = event.clipboardData?.getData('text') ?? ''
    if (text.trim().includes('\n')) setLines(text)
  }
  const users = credential?.servers ?? []
  return (
    <Dialog title={credential ? `Set ${credential.name}` : 'Add credential'} label="Save" onSubmit={save}>
      {credential === undefined && (
        <Field label="Name" hint={`A server's definition refers to it as ${referenceTo('NAME')}.`}>
          <input name="name" required />
        </Field>
      )}
      <Field
        label="Value"
        action={toggle}
        hint={users.length > 0 ? `These servers restart with it: ${users.join(', ')}.` : undefined}
      >
        {lines !== null ? (
          <textarea name="value" rows={10} required defaultValue={lines} />
        ) : (
          <input name="value" type="password" autocomplete="new-password" required onPaste={keepLines} />
        )}
      </Field>
      {unconfirmed.length > 0 && (
        <label>
          <input type="checkbox" name="confirmed" required /> Send the value to {unconfirmed.join(', ')}
        </label>
      )}
    </Dialog>
  )
}
