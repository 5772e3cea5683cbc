/** Join tokens: list, create and revoke. */
import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { useCluster } from '../../client/cluster.ts'
import type { Output } from '../../client/operations.ts'
import { useQuery } from '../../client/query.ts'
import { ActionButton, Field } from '../../components/forms.tsx'
import { Card, Code, Page } from '../../components/layout.tsx'
import { NewSecret } from '../../components/secret.tsx'
import { Badge, Empty, Loaded } from '../../components/status.tsx'
import { actionsColumn, PagedTable } from '../../components/table.tsx'
import { formatTime, missing } from '../../core/format.ts'
import { LifetimeField } from './lifetime.tsx'

export function TokensPage(): VNode {
  const query = useQuery('token.list', {})
  const [created, setCreated] = useState<Output<'token.create'> | null>(null)
  return (
    <Page
      title="Join tokens"
      summary="A token admits new nodes to the cluster, and gives them its secret."
      actions={created === null && <CreateToken onDone={setCreated} />}
    >
      {created && <NewToken token={created} onDismiss={() => setCreated(null)} />}
      <Card title="Tokens">
        <Loaded query={query}>
          {({ tokens }) => (
            <PagedTable
              rows={tokens.toSorted((a, b) => b.createdAt - a.createdAt)}
              keyOf={({ id }) => id}
              empty={<Empty title="No join tokens">Create one to add a node.</Empty>}
              columns={{
                Token: ({ id }) => <code>{id}</code>,
                Status: ({ status }) => <Badge state={status} />,
                Note: ({ note }) => <span class="clamp">{note || missing}</span>,
                Uses: ({ uses, usesMax }) => `${uses} / ${usesMax}`,
                'Used by': ({ usedBy }) => usedBy.join(', ') || missing,
                Expires: ({ expiresAt }) => formatTime(expiresAt),
                ...actionsColumn<(typeof tokens)[number]>(
                  ['token.revoke'],
                  ({ id, status }) => status === 'usable' && <RevokeToken id={id} />,
                ),
              }}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  )
}

function NewToken({ token, onDismiss }: { token: Output<'token.create'>; onDismiss: () => void }): VNode {
  const { id, link } = token
  // Its addresses come from other nodes, and this text is pasted into a shell.
  const command = link !== undefined && /^[\w.:/,[\]-]+$/.test(link) && `sudo quorate join '${link}' --service`
  return command ? (
    <NewSecret title={`New token ${id}`} label="Run this on the new machine" secret={command} onDismiss={onDismiss}>
      <p class="muted">The link gives the whole cluster, so keep it secret.</p>
    </NewSecret>
  ) : (
    <NewSecret title={`New token ${id}`} secret={token.token} onDismiss={onDismiss}>
      <JoinCommand />
    </NewSecret>
  )
}

function CreateToken({ onDone }: { onDone: (created: Output<'token.create'>) => void }): VNode {
  return (
    <ActionButton
      operation="token.create"
      label="Create token"
      variant="primary"
      done="Token created"
      onDone={onDone}
      input={({ note, uses, lifetime }) => ({ note, uses: Number(uses), expiresInMs: Number(lifetime) })}
    >
      <Field label="Note" note="optional">
        <input name="note" />
      </Field>
      <Field label="Uses" hint="How many nodes may join with it.">
        <input name="uses" type="number" min={1} defaultValue="1" required />
      </Field>
      <LifetimeField options={['1 hour', '1 day', '7 days']} />
    </ActionButton>
  )
}

function RevokeToken({ id }: { id: string }): VNode {
  return (
    <ActionButton
      operation="token.revoke"
      input={() => ({ id })}
      label="Revoke"
      subject={id}
      variant="danger"
      done="Token revoked"
    >
      No further node can join with this token. Nodes that used it remain members.
    </ActionButton>
  )
}

function JoinCommand(): VNode {
  const members = useCluster().status.data?.members ?? []
  const peers = members.filter(({ status, raft }) => status === 'alive' && raft !== 'none').slice(0, 3)
  // An address comes from another node, and this text is pasted into a shell.
  const join =
    peers
      .map(({ addresses }) => addresses.peer)
      .filter((peer) => /^[\w.:[\]-]+$/.test(peer))
      .join(',') || 'HOST:PORT'
  return (
    <>
      <p>
        For a cluster from <code>quorate init</code>, add a node with <code>quorate init DIR --add-node HOST</code>. For
        one from <code>quorate dev</code>, use <code>quorate dev --join</code>. A node with only a token has no
        certificate and none of the cluster's settings.
      </p>
      <Code
        label="To use the token, save it as join.token on the new machine, and run this with an ADDRESS that the other nodes can reach:"
        value={`quorate start --join '${join}' --token-file join.token --listen-peer ADDRESS:6271 --listen-raft ADDRESS:6272`}
      />
    </>
  )
}
